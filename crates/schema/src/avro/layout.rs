//! Checks that two schemas never read the same bytes as different values.
//!
//! Without the writer's schema, Avro data is read by position. A change is safe if each version either reads the other's
//! data as it was written, or fails because that data ends too early or too late. The verdict is the same in both directions.

use std::collections::{BTreeMap, HashSet, VecDeque};

use super::compare::{MAX_STEPS, is_match};
use super::model::{Field, Member, Parsed, Type, TypeId};
use crate::finding::Findings;

const APPEND: &str = "keep the order, and add or remove fields only at the end of the outermost record";
const KEEP_TYPE: &str = "keep the type, and add a field at the end for the new one";

pub(crate) fn compare_layout(new: &Parsed, old: &Parsed, findings: &mut Findings) {
    let mut check = Check { new, old, findings, queue: VecDeque::new(), seen: HashSet::new(), steps: 0 };
    let root = Path(new.get(new.root).name().map_or("schema", |name| &name.full), None);
    check.push(Pair { new: new.root, old: old.root, ends_new: true, ends_old: true }, root);
    while let Some((pair, path)) = check.queue.pop_front() {
        if check.steps > MAX_STEPS {
            let message = format!("the comparison needs more than {MAX_STEPS} steps");
            return check.report(root, &message, "use fewer types");
        }
        check.types(pair, path);
    }
}

/// The innermost record and its field.
#[derive(Clone, Copy)]
struct Path<'a>(&'a str, Option<&'a str>);

/// Two types at the same position, and whether each version's data ends after them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pair {
    new: TypeId,
    old: TypeId,
    ends_new: bool,
    ends_old: bool,
}

/// A record's fields by position and by name.
type Fields<'a> = (&'a [Member], &'a BTreeMap<String, Field>);

struct Check<'a> {
    new: &'a Parsed,
    old: &'a Parsed,
    findings: &'a mut Findings,
    queue: VecDeque<(Pair, Path<'a>)>,
    seen: HashSet<Pair>,
    steps: usize,
}

impl<'a> Check<'a> {
    fn push(&mut self, pair: Pair, path: Path<'a>) {
        self.steps += 1;
        if self.seen.insert(pair) {
            self.queue.push_back((pair, path));
        }
    }

    fn report(&mut self, Path(record, field): Path<'_>, message: &str, fix: &str) {
        let path = field.map_or_else(|| record.to_owned(), |field| format!("{record}.{field}"));
        self.findings.add(path, message, fix);
    }

    fn types(&mut self, pair: Pair, path: Path<'a>) {
        let (new, old) = (self.new.get(pair.new), self.old.get(pair.old));
        let times = self.new.times.get(&pair.new).zip(self.old.times.get(&pair.old));
        if times.is_some_and(|(new, old)| new != old)
            || new.decimal().zip(old.decimal()).is_some_and(|(new, old)| new.scale != old.scale)
        {
            self.report(path, "the logical type or its scale changed", KEEP_TYPE);
        }
        match (new, old) {
            (Type::Primitive(new, _), Type::Primitive(old, _)) if encoding(new) == encoding(old) => {}
            (Type::Fixed { size, .. }, Type::Fixed { size: old, .. }) => {
                if size != old {
                    self.report(path, &format!("the size changed from {old} to {size}"), KEEP_TYPE);
                }
            }
            (&Type::Array(new), &Type::Array(old)) | (&Type::Map(new), &Type::Map(old)) => {
                self.push(Pair { new, old, ends_new: false, ends_old: false }, path);
            }
            (Type::Union(new), Type::Union(old)) => self.branches(new, old, pair, path),
            (Type::Enum { order, .. }, Type::Enum { order: old, .. }) => {
                self.steps += order.len();
                if let Some((new, old)) = order.iter().zip(old).find(|(new, old)| new != old) {
                    let message = format!("the symbol `{new}` took the position of `{old}`");
                    self.report(path, &message, "keep the order, and add symbols at the end");
                }
            }
            (Type::Record { name, fields, members }, Type::Record { fields: named, members: old, .. }) => {
                self.fields(&name.full, (members, fields), (old, named), pair);
            }
            _ => self.report(path, &format!("the encoding changed from {old} to {new}"), KEEP_TYPE),
        }
    }

    fn branches(&mut self, new: &[TypeId], old: &[TypeId], pair: Pair, path: Path<'a>) {
        self.steps += new.len() + old.len();
        let keys = |schema: &'a Parsed, ids: &[TypeId]| -> HashSet<_> {
            ids.iter().map(|id| schema.get(*id).key()).collect()
        };
        let (new_keys, old_keys) = (keys(self.new, new), keys(self.old, old));
        for (&new, &old) in new.iter().zip(old) {
            let (now, before) = (self.new.get(new), self.old.get(old));
            let has_moved = old_keys.contains(&now.key()) || new_keys.contains(&before.key());
            let is_successor = !has_moved && (is_match(now, before) || is_match(before, now));
            if now.key() != before.key() && !is_successor {
                let message = format!("the branch {now} took the position of {before}");
                return self.report(path, &message, "keep the order, and add branches at the end");
            }
            self.push(Pair { new, old, ..pair }, path);
        }
    }

    fn fields(&mut self, record: &'a str, new: Fields<'a>, old: Fields<'a>, pair: Pair) {
        let ((new, new_names), (old, old_names)) = (new, old);
        for (index, (now, before)) in new.iter().zip(old).enumerate() {
            let path = Path(record, Some(&now.name));
            let has_moved = old_names.contains_key(&now.name) || new_names.contains_key(&before.name);
            let is_renamed =
                !has_moved && (has_alias(new_names, now, before) || has_alias(old_names, before, now));
            if now.name != before.name && !is_renamed {
                let fix = if has_moved {
                    APPEND
                } else {
                    "keep that field, or list it in `aliases` if this is its new name"
                };
                return self.report(path, &format!("the field took the position of `{}`", before.name), fix);
            }
            let ends_new = pair.ends_new && index + 1 == new.len();
            let ends_old = pair.ends_old && index + 1 == old.len();
            self.push(Pair { new: now.value, old: before.value, ends_new, ends_old }, path);
        }
        if let Some(added) = new.get(old.len()).filter(|_| !pair.ends_old) {
            self.report(Path(record, Some(&added.name)), "the field was added before other data", APPEND);
        }
        if let Some(removed) = old.get(new.len()).filter(|_| !pair.ends_new) {
            self.report(Path(record, Some(&removed.name)), "the field was removed before other data", APPEND);
        }
    }
}

fn has_alias(fields: &BTreeMap<String, Field>, own: &Member, other: &Member) -> bool {
    fields.get(&own.name).is_some_and(|field| field.aliases.contains(&other.name))
}

fn encoding(primitive: &str) -> &str {
    match primitive {
        "int" => "long",
        "string" => "bytes",
        other => other,
    }
}
