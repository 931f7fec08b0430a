//! The declared effect of every field of every kind. A test walks the schemas, and fails for a field that has none.
//!
//! A declaration either names the effect that the rules of its kind report, or is a small rule itself.

mod cluster;
mod edit;
mod others;

use serde_json::Value;
use tidemill_types::setting::Setting;

use self::edit::Edit;
use super::{
    fields::{difference, keys, name_of, named},
    finding::{Effect, Findings, Origin},
    tree::lists,
};

/// What a change of a field does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Declared {
    /// No change of it deletes anything or stops a client.
    Harmless,
    /// Every change of it is refused.
    Immutable,
    /// It sets a key of a topic or queue, whose row in the table of settings says which changes delete records.
    FromTable,
    /// The rules of its kind evaluate it together with other fields. This is the most serious effect that they report.
    Rule(#[cfg_attr(not(test), expect(dead_code, reason = "the tests compare it with the rules"))] Effect),
    /// A change for which the function holds has this effect and message.
    When(fn(&Edit<'_>) -> bool, Effect, &'static str),
}

/// The paths of some objects, the fields that each of them has, and the effect of those. Both lists are separated by spaces, and
/// `[]` stands for the items of a list.
pub(super) type Row = (&'static str, &'static str, Declared);

pub(super) fn rows(kind: &str) -> &'static [Row] {
    match kind {
        "Cluster" => cluster::ROWS,
        "ConsumerGroup" => others::GROUP,
        "Exchange" => others::EXCHANGE,
        "Mirror" => others::MIRROR,
        "Schema" => others::SCHEMA,
        "Topic" => others::TOPIC,
        "User" => others::USER,
        _ => &[],
    }
}

/// The effect of the field at `path`, such as `spec.listeners[].port`. It includes everything inside that field.
pub(super) fn of(kind: &str, path: &str) -> Option<Declared> {
    let has_path = |(parents, fields, _): &&Row| {
        let inside = |parent: &str| path.strip_prefix(parent)?.strip_prefix('.');
        let mut names = parents.split_whitespace().filter_map(inside);
        names.any(|name| lists(fields, name))
    };
    if let Some((_, _, declared)) = rows(kind).iter().find(has_path) {
        return Some(*declared);
    }
    let field = path.strip_prefix("spec.")?;
    let has_field = |setting: &Setting| setting.field == Some(field);
    let is_setting = match kind {
        "Topic" => tidemill_topic_config::TABLE.iter().any(|row| has_field(&row.setting)),
        "ConsumerGroup" => tidemill_queue::TABLE.iter().any(|row| has_field(&row.setting)),
        _ => false,
    };
    is_setting.then_some(Declared::FromTable)
}

/// Reports the effects that the declarations state themselves. A field without a declaration never passes.
pub(super) fn report(origin: &Origin, old: &Value, new: &Value, findings: &mut Findings) {
    let mut walk = Walk { kind: &origin.id.kind, found: Vec::new() };
    for key in keys(old, new) {
        let (old, new) = (&old[key], &new[key]);
        let path = format!("spec.{key}");
        walk.visit(&path, &path, Edit { old, new, has_section: !old.is_null() && !new.is_null() });
    }
    for (effect, message, lines) in walk.found {
        findings.add(origin, effect, message).detail(lines);
    }
}

struct Walk<'a> {
    kind: &'a str,
    /// Each effect with its message, and with the changes that have it.
    found: Vec<(Effect, &'static str, Vec<String>)>,
}

impl Walk<'_> {
    /// `field` is `path` with the names of the items in its brackets.
    fn visit(&mut self, path: &str, field: &str, edit: Edit<'_>) {
        let Edit { old, new, .. } = edit;
        if old == new {
            return;
        }
        match of(self.kind, path) {
            Some(Declared::When(holds, effect, message)) if holds(&edit) => {
                self.add(effect, message, field, edit);
            }
            Some(_) => {}
            None if new.is_object() || (new.is_null() && old.is_object()) => {
                for key in keys(old, new) {
                    let inner = Edit { old: &old[key], new: &new[key], ..edit };
                    self.visit(&format!("{path}.{key}"), &format!("{field}.{key}"), inner);
                }
            }
            // The rules of the kind evaluate the items that are added or removed, and those without a name.
            None if new.as_array().is_some_and(|items| items.iter().all(Value::is_object)) => {
                for item in new.as_array().into_iter().flatten() {
                    let Some(name) = name_of(item).filter(|name| !named(old, name).is_null()) else {
                        continue;
                    };
                    let inner = Edit { old: named(old, name), new: item, ..edit };
                    self.visit(&format!("{path}[]"), &format!("{field}[{name}]"), inner);
                }
            }
            // Only the base can have a field that the schema lacks, and there it has no effect.
            None if new.is_null() => {}
            None => self.add(Effect::UnknownDeletion, "the effect of this change is not known", field, edit),
        }
    }

    fn add(&mut self, effect: Effect, message: &'static str, field: &str, edit: Edit<'_>) {
        let line = difference(field, edit.old, edit.new);
        match self.found.iter_mut().find(|(_, known, _)| *known == message) {
            Some((_, _, lines)) => lines.push(line),
            None => self.found.push((effect, message, vec![line])),
        }
    }
}
