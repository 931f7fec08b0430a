//! Checks that Avro's schema resolution can read every record of one schema with another.
//!
//! Each pair of types is visited once, from a queue, so recursive and shared types need neither stack nor repetition.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use super::model::{Field, Parsed, Type, TypeId, split};
use crate::Direction;
use crate::finding::Findings;

/// The fields, aliases, symbols and branches that one comparison looks at. Aliases can pair each type with many others.
pub(super) const MAX_STEPS: usize = 500_000;

pub(crate) fn compare(new: &Parsed, earlier: &Parsed, direction: Direction, findings: &mut Findings) {
    let is_backward = direction == Direction::Backward;
    let (reader, writer) = if is_backward { (new, earlier) } else { (earlier, new) };
    let (queue, seen) = (VecDeque::new(), HashSet::new());
    let mut check = Check { reader, writer, is_backward, findings, queue, seen, steps: 0 };
    let root = Path(new.get(new.root).name().map_or("schema", |name| &name.full), None);
    check.resolve(reader.root, writer.root, root);
    while check.spend(1)
        && let Some((read, written, path)) = check.queue.pop_front()
    {
        check.contents(reader.get(read), writer.get(written), path);
    }
    if check.steps > MAX_STEPS {
        let message = format!("the comparison needs more than {MAX_STEPS} steps");
        check.report(root, &message, "use fewer aliases and smaller unions");
    }
}

/// The innermost record and its field.
#[derive(Clone, Copy)]
struct Path<'a>(&'a str, Option<&'a str>);

struct Check<'a> {
    reader: &'a Parsed,
    writer: &'a Parsed,
    is_backward: bool,
    findings: &'a mut Findings,
    queue: VecDeque<(TypeId, TypeId, Path<'a>)>,
    seen: HashSet<(TypeId, TypeId)>,
    steps: usize,
}

impl<'a> Check<'a> {
    /// Counts work, and returns whether to continue.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        self.steps <= MAX_STEPS && !self.findings.is_full()
    }

    fn report(&mut self, Path(record, field): Path<'_>, message: &str, fix: &str) {
        self.findings.add(
            field.map_or_else(|| record.to_owned(), |field| format!("{record}.{field}")),
            message,
            fix,
        );
    }

    fn earlier_and_new<T>(&self, read: T, written: T) -> (T, T) {
        if self.is_backward { (written, read) } else { (read, written) }
    }

    /// Finds the reader's branch for each of the writer's. Like a decoder, it prefers the branch with the same name.
    fn resolve(&mut self, read: TypeId, written: TypeId, path: Path<'a>) {
        let (reader, writer) = (self.reader, self.writer);
        let (offered, needed) = (reader.branches(&read), writer.branches(&written));
        if !self.spend(offered.len() + needed.len()) {
            return;
        }
        let exact: HashMap<_, _> = offered.iter().map(|id| (reader.get(*id).key(), id)).collect();
        for &id in needed {
            let branch = writer.get(id);
            let found = match exact.get(&branch.key()) {
                Some(found) => Some(*found),
                None if self.spend(offered.len()) => {
                    offered.iter().find(|id| is_match(reader.get(**id), branch))
                }
                None => return,
            };
            match found {
                Some(&found) if self.seen.insert((found, id)) => self.queue.push_back((found, id, path)),
                Some(_) => {}
                None => self.mismatch(reader.get(read), writer.get(written), branch, path),
            }
        }
    }

    fn mismatch(&mut self, read: &Type, written: &Type, branch: &Type, path: Path<'_>) {
        if matches!(read, Type::Union(_)) || matches!(written, Type::Union(_)) {
            let (change, fix) = if self.is_backward {
                ("is no longer allowed", "keep it as a branch of a union")
            } else {
                ("was not allowed before", "put the new type in a new field")
            };
            return self.report(path, &format!("the type {branch} {change}"), fix);
        }
        let (earlier, new) = self.earlier_and_new(read, written);
        let fix = match earlier.name().filter(|_| earlier.kind() == new.kind()) {
            Some(name) if self.is_backward => &format!("keep the name, or add `{}` to `aliases`", name.full),
            Some(_) => "keep the name",
            None => "keep the type, and add a field with a default for the new one",
        };
        self.report(path, &format!("the type changed from {earlier} to {new}"), fix);
    }

    fn contents(&mut self, read: &'a Type, written: &'a Type, path: Path<'a>) {
        // Another scale would silently multiply every value by a power of ten.
        if let (Some(read), Some(written)) = (read.decimal(), written.decimal())
            && (read.scale != written.scale || read.precision < written.precision)
        {
            let (earlier, new) = self.earlier_and_new(read, written);
            let message = format!("the type changed from {earlier} to {new}");
            self.report(path, &message, "keep the precision and scale, or add a new field");
        }
        match (read, written) {
            (Type::Array(read), Type::Array(written)) | (Type::Map(read), Type::Map(written)) => {
                self.resolve(*read, *written, path);
            }
            (Type::Record { name, fields, .. }, Type::Record { name: written_name, fields: written, .. }) => {
                let (_, name) = self.earlier_and_new(name, written_name);
                self.fields(&name.full, fields, written);
            }
            (Type::Enum { symbols, has_default: false, .. }, Type::Enum { symbols: written, .. }) => {
                self.steps += symbols.len() + written.len();
                let (change, fix) = if self.is_backward {
                    ("removed from", "keep the symbol, or give the enum a `default`")
                } else {
                    ("added to", "first register a version in which the enum has a `default`")
                };
                for symbol in written.keys().filter(|symbol| !symbols.contains_key(*symbol)) {
                    self.report(path, &format!("the symbol `{symbol}` was {change} {read}"), fix);
                }
            }
            (Type::Fixed { size, .. }, Type::Fixed { size: written, .. }) if size != written => {
                let (earlier, new) = self.earlier_and_new(size, written);
                let message = format!("the size of {read} changed from {earlier} to {new}");
                self.report(path, &message, "keep the size, or add a new field");
            }
            _ => {}
        }
    }

    fn fields(
        &mut self,
        record: &'a str,
        read: &'a BTreeMap<String, Field>,
        written: &BTreeMap<String, Field>,
    ) {
        for (name, field) in read {
            if !self.spend(1 + field.aliases.len()) {
                return;
            }
            let path = Path(record, Some(name));
            let aliases = field.aliases.iter().filter(|alias| *alias != name);
            let mut sources = std::iter::once(name).chain(aliases).filter_map(|name| written.get(name));
            match (sources.next(), sources.next()) {
                // An unchanged field is exempt, so that every schema is compatible with itself.
                (Some(source), Some(_)) if source.aliases != field.aliases => self.report(
                    path,
                    "the field's name and aliases match several fields of the other version",
                    "do not use the name of another field as an alias",
                ),
                (Some(source), _) => self.resolve(field.value, source.value, path),
                (None, _) if field.has_default => {}
                (None, _) if self.is_backward => self.report(
                    path,
                    "the field was added without a default of its type",
                    "give it a `default`, or list its earlier name in `aliases`",
                ),
                (None, _) => self.report(
                    path,
                    "the field was removed, and had no default of its type",
                    "keep it, or first register a version that gives it a `default`",
                ),
            }
        }
    }
}

/// Whether a reader takes a type of another name or kind for its own.
pub(super) fn is_match(read: &Type, written: &Type) -> bool {
    match (read.name(), written.name()) {
        (Some(own), Some(other)) => {
            read.kind() == written.kind()
                && (split(&own.full).1 == split(&other.full).1 || own.aliases.contains(&other.full))
        }
        _ => matches!(
            (written.kind(), read.kind()),
            ("int", "long" | "float" | "double")
                | ("long", "float" | "double")
                | ("float", "double")
                | ("string", "bytes")
                | ("bytes", "string")
        ),
    }
}
