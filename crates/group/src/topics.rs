//! The topics of the cluster, as subscriptions need them.

use std::collections::{BTreeMap, BTreeSet};

use regex::bytes::{Regex, RegexBuilder};
use tidemill_types::{TopicId, TopicName};

use crate::{GroupError, Subscription, shared_map::SharedMap};

/// Partitions of one subscription: one member may have them all, and tells so in each heartbeat.
pub const MAX_PARTITIONS: u32 = 100_000;
/// Longest pattern, bytes.
const MAX_PATTERN: usize = 1_024;
/// Longest scope of a pattern, bytes.
const MAX_SCOPE: usize = 16 << 10;
/// Memory of a compiled pattern, bytes.
const MAX_COMPILED: usize = 1 << 20;

/// A topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicEntry {
    /// Its id.
    pub id: TopicId,
    /// Its partition count.
    pub partitions: u32,
}

/// Live topics by name, as one view of the metadata had them. Clones share most of their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topics {
    by_name: SharedMap<TopicName, TopicEntry>,
    names: SharedMap<TopicId, TopicName>,
    /// Topics that are being deleted: they can come back, so nothing of theirs is forgotten.
    kept: SharedMap<TopicId, ()>,
    /// The mirror topics that are not promoted, each with whether it follows its source.
    mirrored: SharedMap<TopicId, bool>,
    /// The topics that a restore holds.
    held: SharedMap<TopicId, ()>,
    highest: TopicId,
}

impl Topics {
    /// From the live topics, and those that are being deleted.
    #[must_use]
    pub fn new(
        live: impl IntoIterator<Item = (TopicName, TopicEntry)>,
        deleting: impl IntoIterator<Item = TopicId>,
    ) -> Self {
        let mut t = Self::default();
        deleting.into_iter().for_each(|id| t.keep(id));
        live.into_iter().for_each(|(name, entry)| t.insert(name, entry));
        t
    }

    /// Adds or changes a live topic.
    pub fn insert(&mut self, name: TopicName, entry: TopicEntry) {
        self.highest = self.highest.max(entry.id);
        self.kept.remove(&entry.id);
        self.names.insert(entry.id, name.clone());
        self.by_name.insert(name, entry);
    }

    /// Notes that a topic is being deleted and can come back.
    pub fn keep(&mut self, id: TopicId) {
        self.remove(id);
        self.kept.insert(id, ());
    }

    /// Removes a topic permanently. A later topic with its name stays.
    pub fn remove(&mut self, id: TopicId) {
        self.highest = self.highest.max(id);
        self.kept.remove(&id);
        self.mirrored.remove(&id);
        self.held.remove(&id);
        if let Some(name) = self.names.remove(&id)
            && self.by_name.get(&name).is_some_and(|entry| entry.id == id)
        {
            self.by_name.remove(&name);
        }
    }

    /// Notes whether a mirror topic follows its source. `None` is an ordinary or promoted topic. Call it after [`Self::keep`].
    pub fn set_mirror(&mut self, id: TopicId, is_mirroring: Option<bool>) {
        if let Some(is_mirroring) = is_mirroring {
            self.mirrored.insert(id, is_mirroring);
        } else {
            self.mirrored.remove(&id);
        }
    }

    /// Notes whether a restore holds a topic. Call it after [`Self::keep`].
    pub fn set_held(&mut self, id: TopicId, is_held: bool) {
        if is_held {
            self.held.insert(id, ());
        } else {
            self.held.remove(&id);
        }
    }

    pub(crate) fn is_held(&self, id: TopicId) -> bool {
        self.held.get(&id).is_some()
    }

    pub(crate) fn is_mirrored(&self, id: TopicId) -> bool {
        self.mirrored.get(&id).is_some()
    }

    pub(crate) fn is_mirroring(&self, id: TopicId) -> bool {
        self.mirrored.get(&id) == Some(&true)
    }

    /// The highest id that it has seen. Any topic that is created later has a higher one.
    pub(crate) fn newest(&self) -> TopicId {
        self.highest
    }

    /// A topic by name.
    #[must_use]
    pub fn get(&self, name: &TopicName) -> Option<TopicEntry> {
        self.by_name.get(name).copied()
    }

    /// The name of a live topic.
    #[must_use]
    pub fn name(&self, id: TopicId) -> Option<&TopicName> {
        self.names.get(&id)
    }

    /// Whether a topic is surely gone for good. Ids ascend and are never used again, so a view that knows a later topic
    /// has seen this one come and go; a view that knows no later one may just be old.
    #[must_use]
    pub fn is_gone(&self, id: TopicId) -> bool {
        id < self.highest && self.names.get(&id).is_none() && self.kept.get(&id).is_none()
    }

    /// The topics of a subscription with their partition counts. Patterns never take internal topics.
    pub(crate) fn resolve(&self, s: &Subscription, patterns: &mut Patterns) -> BTreeMap<TopicId, u32> {
        let mut out = BTreeMap::new();
        for name in &s.topics {
            if let Some(t) = self.by_name.get(name) {
                out.insert(t.id, t.partitions);
            }
        }
        if let Some(text) = s.pattern.as_deref()
            && let Some(pattern) = patterns.get(text)
        {
            for (name, t) in self.by_name.iter().filter(|(n, _)| is_matchable(n)) {
                if pattern.is_match(name.as_str().as_bytes()) && is_in_scope(text, name.as_str()) {
                    out.insert(t.id, t.partitions);
                }
            }
        }
        out
    }
}

/// Limits `pattern` to the topics in `scope`. Each entry is a name, or a prefix that ends in `*`. An entry that starts with `!`
/// excludes its topics. The scope follows a NUL.
///
/// # Errors
/// The scope is too large to store with a member.
pub fn scoped_pattern(pattern: &str, scope: &[String]) -> Result<String, GroupError> {
    let scope = scope.join(" ");
    if scope.len() > MAX_SCOPE {
        return Err(GroupError::invalid(
            "subscription",
            format!("topic names, or a user whose readable topics take at most {MAX_SCOPE} bytes to list"),
        ));
    }
    Ok(format!("{pattern}\0{scope}"))
}

/// The pattern as its member wrote it.
#[must_use]
pub fn unscoped_pattern(pattern: &str) -> &str {
    pattern.rsplit_once('\0').map_or(pattern, |(pattern, _)| pattern)
}

fn is_in_scope(pattern: &str, topic: &str) -> bool {
    let covers =
        |entry: &str| entry.strip_suffix('*').map_or(entry == topic, |prefix| topic.starts_with(prefix));
    let excludes = |entry: &str| entry.strip_prefix('!').is_some_and(covers);
    pattern
        .rsplit_once('\0')
        .is_none_or(|(_, scope)| scope.split(' ').any(covers) && !scope.split(' ').any(excludes))
}

/// The pattern of a subscription, for a consumer that finds its topics without a group.
#[derive(Clone, Debug)]
pub struct TopicPattern(Regex);

impl TopicPattern {
    /// Compiles a pattern that has no scope.
    ///
    /// # Errors
    /// `Invalid` if a group would refuse the pattern, or read a part of it as a scope.
    pub fn new(pattern: &str) -> Result<Self, GroupError> {
        if unscoped_pattern(pattern) != pattern {
            return Err(GroupError::invalid("pattern", "it contains a NUL character"));
        }
        compile(pattern).map(Self)
    }

    /// Whether the whole name matches. An internal topic never does.
    #[must_use]
    pub fn matches(&self, name: &TopicName) -> bool {
        is_matchable(name) && self.0.is_match(name.as_str().as_bytes())
    }
}

/// Compiled patterns of one pass.
#[derive(Debug, Default)]
pub(crate) struct Patterns(BTreeMap<String, Option<Regex>>);

impl Patterns {
    /// Whether the subscription may include one of these topics.
    pub(crate) fn may_include(&mut self, s: &Subscription, names: &BTreeSet<TopicName>) -> bool {
        !s.topics.is_disjoint(names)
            || s.pattern
                .as_deref()
                .and_then(|text| self.get(text))
                .is_some_and(|pattern| names.iter().any(|name| pattern.is_match(name.as_str().as_bytes())))
    }

    fn get(&mut self, pattern: &str) -> Option<&Regex> {
        // One that does not compile was refused at the join; from a log of another version it takes nothing.
        self.0.entry(pattern.to_owned()).or_insert_with(|| compile(pattern).ok()).as_ref()
    }
}

/// The whole name has to match.
pub(crate) fn compile(pattern: &str) -> Result<Regex, GroupError> {
    let pattern = unscoped_pattern(pattern);
    if pattern.is_empty() || pattern.len() > MAX_PATTERN {
        return Err(GroupError::invalid(
            "pattern",
            format!("a regular expression of 1 to {MAX_PATTERN} bytes"),
        ));
    }
    let build = |unicode| {
        RegexBuilder::new(&format!("^(?:{pattern})$")).unicode(unicode).size_limit(MAX_COMPILED).build()
    };
    // Topic names are ASCII, where `\w` and the like compile to a fraction of their Unicode size. Classes such as `\pL` need Unicode.
    build(false).or_else(|_| build(true)).map_err(|e| GroupError::invalid("pattern", e.to_string()))
}

/// Whether a pattern may select the topic.
fn is_matchable(name: &TopicName) -> bool {
    !name.is_internal() && !tidemill_types::own_letters::is_name(name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, id: u64, partitions: u32) -> (TopicName, TopicEntry) {
        (TopicName::new(name).unwrap(), TopicEntry { id: TopicId(id), partitions })
    }

    #[test]
    fn a_pattern_takes_whole_names_and_no_internal_topic() {
        let t = Topics::new([topic("orders", 1, 2), topic("orders-eu", 2, 3), topic("__x", 3, 1)], []);
        let s = |p: &str| Subscription { topics: BTreeSet::new(), pattern: Some(p.into()) };
        let ids =
            |p: &str| t.resolve(&s(p), &mut Patterns::default()).into_keys().map(|i| i.0).collect::<Vec<_>>();
        assert_eq!(ids("orders"), [1]);
        assert_eq!(ids("orders.*"), [1, 2]);
        assert_eq!(ids(".*"), [1, 2]);
        assert_eq!([ids(".*\0* !orders"), ids(".*\0!orders-* o*")], [[2], [1]]);
        for counted in [r"\w{6}", r"\w{1,249}", r"\pL{6}"] {
            assert_eq!(ids(counted), [1], "{counted}");
        }
        assert_eq!(ids(r"orders[\w-]{1,64}"), [2]);
        for bad in ["", "(", &"x".repeat(1_025), "(a{1000}){1000}"] {
            assert!(compile(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_changed_clone_equals_a_new_table_and_leaves_the_original_alone() {
        let before = Topics::new([topic("a", 1, 1), topic("b", 2, 1), topic("c", 3, 1)], [TopicId(4)]);
        let mut after = before.clone();
        for (name, entry) in [topic("a", 5, 2), topic("d", 4, 1)] {
            after.insert(name, entry);
        }
        after.remove(TopicId(1));
        after.keep(TopicId(2));
        assert_eq!(after, Topics::new([topic("a", 5, 2), topic("c", 3, 1), topic("d", 4, 1)], [TopicId(2)]));
        assert_eq!(before.get(&TopicName::new("a").unwrap()).map(|t| t.id), Some(TopicId(1)));
    }

    #[test]
    fn a_topic_is_gone_only_when_a_later_one_is_known() {
        let t = Topics::new([topic("a", 1, 1), topic("c", 5, 1)], [TopicId(3)]);
        assert!(t.is_gone(TopicId(2)) && t.is_gone(TopicId(4)));
        assert!(!t.is_gone(TopicId(1)) && !t.is_gone(TopicId(3)) && !t.is_gone(TopicId(6)));
        assert!(!Topics::default().is_gone(TopicId(1)));
    }
}
