//! The names in one virtual host that a permission's regular expression stands for.

use serde::{Deserialize, Serialize};

/// In [`NameSet::included`], it says that the expression decides. As a pattern, it matches no stored name.
const EVALUATED: &str = "~";
/// A sanitised name with this many bytes before its hash may have been cut.
const SHORTEST_CUT: usize = 160;

/// Runs regular expressions on the names that clients have declared.
pub trait NameMatcher {
    /// The name that is stored as `stored` in the virtual host `host`, if it is known and differs from that.
    fn declared_name(&self, host: &str, stored: &str) -> Option<String>;

    /// Whether `expression` is known to match `name`.
    fn matches(&self, expression: &str, name: &str) -> bool;
}

/// The names that a regular expression matches. The patterns are for stored names without their virtual host's prefix. In them, `*`
/// stands for any text and `?` for one character.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameSet {
    /// The regular expression as it was set.
    pub expression: String,
    /// A name must match one of these patterns. If the last is `~`, the expression decides, and the others serve to compare permissions.
    pub included: Vec<String>,
    /// It must match none of these.
    pub excluded: Vec<String>,
}

fn matches(pattern: &str, name: &str) -> bool {
    // Only an escape can make a pattern invalid.
    let pattern = wildcard::WildcardBuilder::new(pattern.as_bytes()).without_escape().build();
    pattern.is_ok_and(|pattern| pattern.is_match(name.as_bytes()))
}

/// If a stored name may be sanitised, the text with which the declared name surely starts.
fn start_of_sanitised(name: &str) -> Option<&str> {
    let (readable, hash) = name.rsplit_once('.')?;
    let is_hash = hash.len() == 16 && hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    readable.split('_').next().filter(|_| is_hash)
}

/// Whether a stored name can stand for another name than itself.
fn may_be_sanitised(name: &str) -> bool {
    let readable = name.rsplit_once('.').map_or("", |(readable, _)| readable);
    start_of_sanitised(name).is_some()
        && (readable.contains('_') || readable.len() >= SHORTEST_CUT || matches!(readable, "" | "." | ".."))
}

impl NameSet {
    /// Lets the expression decide. A set without this mark keeps the meaning of its patterns, so an upgrade does not widen it.
    #[must_use]
    pub fn evaluated(mut self) -> Self {
        if !self.contains_all("") {
            self.included.push(EVALUATED.to_owned());
        }
        self
    }

    pub(super) fn is_evaluated(&self) -> bool {
        self.included.last().is_some_and(|last| last == EVALUATED)
    }

    pub(super) fn lacks_wildcards(&self) -> bool {
        self.included == [EVALUATED]
    }

    /// Whether the expression is one of RabbitMQ's two ways to write that no name is allowed.
    #[must_use]
    pub fn is_meant_to_be_empty(&self) -> bool {
        matches!(self.expression.as_str(), "" | "^$")
    }

    pub(super) fn is_inactive(&self) -> bool {
        self.included.is_empty() && !self.is_meant_to_be_empty()
    }

    /// Whether it contains the name that a client has declared.
    pub(super) fn contains_declared(&self, matcher: &dyn NameMatcher, name: &str) -> bool {
        if self.is_evaluated() { matcher.matches(&self.expression, name) } else { self.contains(name) }
    }

    /// Whether it contains the object with this stored name. `name` is that without the prefix of the virtual host `host`.
    pub(super) fn contains_stored(
        &self,
        matcher: &dyn NameMatcher,
        host: &str,
        stored: &str,
        name: &str,
    ) -> bool {
        if !self.is_evaluated() || !may_be_sanitised(name) {
            return self.contains_declared(matcher, name);
        }
        match matcher.declared_name(host, stored) {
            Some(declared) => matcher.matches(&self.expression, &declared),
            None => self.contains(name),
        }
    }

    /// Whether the patterns surely match the declared name of which `name` is the stored form, whichever that is.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
        match start_of_sanitised(name) {
            None => any(&self.included) && !any(&self.excluded),
            Some(start) if self.included.iter().any(|exact| exact == name) => !self.may_exclude(start),
            Some(start) => self.contains_all(start),
        }
    }

    /// Whether it contains every name that starts with `start`.
    #[must_use]
    pub fn contains_all(&self, start: &str) -> bool {
        self.included.iter().any(|pattern| pattern.ends_with('*') && matches(pattern, start))
            && !self.may_exclude(start)
    }

    fn may_exclude(&self, start: &str) -> bool {
        let mut heads = self.excluded.iter().filter_map(|pattern| pattern.split(['*', '?']).next());
        heads.any(|head| head.starts_with(start) || start.starts_with(head))
    }

    /// Whether it surely contains every name of `other`.
    pub(super) fn covers(&self, other: &Self) -> bool {
        if self.contains_all("") || other.included.is_empty() {
            return true;
        }
        if self.lacks_wildcards() || other.lacks_wildcards() {
            return self.is_evaluated() && self.expression == other.expression;
        }
        other.included.iter().all(|pattern| self.included.contains(pattern))
            && self.excluded.iter().all(|pattern| other.excluded.contains(pattern))
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        self.included.iter().chain(&self.excluded).chain([&self.expression])
    }
}
