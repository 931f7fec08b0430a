//! The names in one virtual host that a permission's regular expression stands for.

use serde::{Deserialize, Serialize};

/// Stored names without their virtual host's prefix. In a pattern, `*` stands for any text and `?` for one character.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameSet {
    /// The regular expression as it was set. It is only shown.
    pub expression: String,
    /// A name must match one of these patterns.
    pub included: Vec<String>,
    /// It must match none of these.
    pub excluded: Vec<String>,
}

fn matches(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.as_bytes(), name.as_bytes());
    let (mut in_pattern, mut in_name, mut retry) = (0, 0, None);
    while let Some(byte) = name.get(in_name) {
        match (&pattern[in_pattern..], retry) {
            ([b'*'], _) => return true,
            ([b'*', ..], _) => {
                in_pattern += 1;
                retry = Some((in_pattern - 1, in_name + 1));
            }
            ([next, ..], _) if next == byte || *next == b'?' => {
                in_pattern += 1;
                in_name += 1;
            }
            (_, Some(positions)) => (in_pattern, in_name) = positions,
            (_, None) => return false,
        }
    }
    pattern[in_pattern..].iter().all(|byte| *byte == b'*')
}

/// If a stored name may be sanitised, the text with which the declared name surely starts.
fn start_of_sanitised(name: &str) -> Option<&str> {
    let (readable, hash) = name.rsplit_once('.')?;
    let is_hash = hash.len() == 16 && hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    readable.split('_').next().filter(|_| is_hash)
}

impl NameSet {
    /// Whether the expression surely matches the declared name of which `name` is the stored form.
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
        self.contains_all("")
            || (other.included.iter().all(|pattern| self.included.contains(pattern))
                && self.excluded.iter().all(|pattern| other.excluded.contains(pattern)))
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        self.included.iter().chain(&self.excluded).chain([&self.expression])
    }
}
