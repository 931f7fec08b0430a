//! Builds the description of a change from text that may come from a client.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use tidemill_runtime::audit;
use tidemill_types::{Claim, Settings};

use super::text::{cleaned, label, value, word};

/// The settings of a resource by name, for comparing two of its states.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(crate) fn with(mut self, key: &str, value: impl Display) -> Self {
        self.0.insert(key.to_owned(), value.to_string());
        self
    }

    pub(crate) fn with_some(self, key: &str, value: Option<impl Display>) -> Self {
        value.into_iter().fold(self, |fields, value| fields.with(key, value))
    }

    pub(crate) fn with_settings(self, settings: &Settings) -> Self {
        settings.iter().fold(self, |fields, (key, value)| fields.with(key, value))
    }

    /// Adds the owner and the UID of the claim, if there is one.
    pub fn with_claim(self, claim: Option<&Claim>) -> Self {
        self.with_some("claim", claim.map(|claim| &claim.owner))
            .with_some("claim uid", claim.map(|claim| &claim.uid))
    }
}

/// A change of one resource. Secrets are removed from everything that is added to it.
#[derive(Clone, Debug)]
pub struct Change(pub(super) audit::Change);

impl Change {
    /// A change of the resource `kind:name`.
    pub fn new(action: &'static str, kind: &str, name: impl Display) -> Self {
        Self(audit::Change::new(action, format!("{kind}:{}", cleaned(&name.to_string()))))
    }

    /// A change of the cluster as a whole.
    pub fn cluster(action: &'static str) -> Self {
        Self(audit::Change::new(action, "cluster".to_owned()))
    }

    /// A change of a topic.
    pub fn topic(action: &'static str, name: impl Display) -> Self {
        Self::new(action, "topic", name)
    }

    /// A change of a consumer group or a queue.
    pub fn group(action: &'static str, name: impl Display) -> Self {
        Self::new(action, "group", name)
    }

    /// Adds `key: value`.
    pub fn with(self, key: &'static str, text: impl Display) -> Self {
        Self(self.0.with(key, value(key, &text.to_string())))
    }

    /// Adds a detail if there is a `text`.
    pub fn with_some(self, key: &'static str, text: Option<impl Display>) -> Self {
        self.with_each(key, text)
    }

    /// Adds `key: item` for each item, so that no limit on the length of a value can leave one out.
    pub fn with_each(self, key: &'static str, items: impl IntoIterator<Item = impl Display>) -> Self {
        items.into_iter().fold(self, |change, item| change.with(key, item))
    }

    /// Says what happens to a secret.
    pub(crate) fn with_note(self, key: &'static str, note: &'static str) -> Self {
        Self(self.0.with(key, note))
    }

    /// Adds `key: old -> new`. The key is the name of something, such as a partition.
    pub fn with_move(self, key: &str, old: Option<i64>, new: Option<i64>) -> Self {
        let shown = |number: Option<i64>| number.map_or_else(|| NONE.to_owned(), |number| number.to_string());
        Self(self.0.with(&label(key), format_args!("{} -> {}", shown(old), shown(new))))
    }

    /// Adds `key: old -> new` for each field that differs. Without `old`, it lists the fields of `new`.
    pub fn with_fields(mut self, old: Option<&Fields>, new: &Fields) -> Self {
        let keys: BTreeSet<&String> =
            old.into_iter().chain([new]).flat_map(|fields| fields.0.keys()).collect();
        for key in keys {
            let shown =
                |fields: &Fields| fields.0.get(key).map_or_else(|| NONE.to_owned(), |text| value(key, text));
            let key_text = label(key);
            self.0 = match old {
                None => self.0.with(&key_text, shown(new)),
                Some(old) if old.0.get(key) == new.0.get(key) => self.0,
                Some(old) => self.0.with(&key_text, format_args!("{} -> {}", shown(old), shown(new))),
            };
        }
        self
    }

    /// Adds `NOUN added: item` or `NOUN removed: item` for each item that is in only one of the lists.
    pub fn with_set<T: Display>(mut self, noun: &'static str, old: &[T], new: &[T]) -> Self {
        let [old, new] = [old, new].map(|items| items.iter().map(T::to_string).collect::<BTreeSet<_>>());
        for (verb, items) in [("added", new.difference(&old)), ("removed", old.difference(&new))] {
            for item in items {
                self.0 = self.0.with(&format!("{noun} {verb}"), word(item));
            }
        }
        self
    }

    /// Whether any detail was added.
    pub fn has_details(&self) -> bool {
        !self.0.details.is_empty()
    }

    /// With `false`, it is logged only if it turns out to have an effect, or may have.
    pub fn expected(mut self, is_expected: bool) -> Self {
        self.0.is_expected = is_expected;
        self
    }

    /// [`Self::expected`] if a comparison has found a difference.
    pub fn expected_if_different(self) -> Self {
        let is_different = self.has_details();
        self.expected(is_different)
    }
}

const NONE: &str = "(none)";
