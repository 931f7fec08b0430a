//! Which records of a topic a queue or a consumer takes.

use crate::Settings;

const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 255;
/// As many as the settings of a queue can hold.
const MAX_HEADERS: usize = Settings::MAX_KEYS;
const MAX_HEADER_BYTES: usize = Settings::MAX_BYTES;
const MAX_TEXT_BYTES: usize = 1_024;

/// Conditions on a record's key, headers and text. The default takes everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordFilter {
    /// The key must match one of these, unless there are none.
    patterns: Vec<String>,
    /// Names with the values that they must have.
    headers: Vec<(String, String)>,
    /// One matching header is enough.
    any_header: bool,
    /// What the key, the value or a header must contain. A queue has none.
    text: String,
}

/// A condition that a [`RecordFilter`] cannot have. The text says what is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidFilter {
    /// A key pattern is malformed, or there are too many.
    #[error(
        "at most {} comma-separated patterns of 1 to {} bytes, in which * and # stand alone between dots",
        MAX_PATTERNS,
        MAX_PATTERN_BYTES
    )]
    Keys,
    /// A header has no name, or the headers are too many or too large.
    #[error("at most {} headers with {} bytes in total, each with a name", MAX_HEADERS, MAX_HEADER_BYTES)]
    Headers,
    /// The text is too long.
    #[error("at most {} bytes", MAX_TEXT_BYTES)]
    Text,
}

impl RecordFilter {
    /// Adds patterns, separated by commas. The key must match one of all that were added. Dots separate its words; `*` stands for
    /// one word and `#` for any number of words.
    ///
    /// # Errors
    /// [`InvalidFilter::Keys`], and the filter is unchanged.
    pub fn add_keys(&mut self, list: &str) -> Result<(), InvalidFilter> {
        let is_word = |word: &str| word == "*" || word == "#" || !word.contains(['*', '#']);
        let is_valid = |p: &str| (1..=MAX_PATTERN_BYTES).contains(&p.len()) && p.split('.').all(is_word);
        if self.patterns.len() + list.split(',').count() > MAX_PATTERNS || !list.split(',').all(is_valid) {
            return Err(InvalidFilter::Keys);
        }
        self.patterns.extend(list.split(',').map(str::to_owned));
        Ok(())
    }

    /// Requires a header with exactly this name and value.
    ///
    /// # Errors
    /// [`InvalidFilter::Headers`], and the filter is unchanged.
    pub fn add_header(&mut self, name: &str, value: &str) -> Result<(), InvalidFilter> {
        let bytes: usize = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        if name.is_empty()
            || self.headers.len() == MAX_HEADERS
            || bytes + name.len() + value.len() > MAX_HEADER_BYTES
        {
            return Err(InvalidFilter::Headers);
        }
        self.headers.push((name.to_owned(), value.to_owned()));
        Ok(())
    }

    /// Sets whether one of the headers is enough. By default, a record needs all of them.
    pub fn set_any_header(&mut self, any: bool) {
        self.any_header = any;
    }

    /// Requires the key, the value, or the name or value of a header to contain `text`. Case matters. Empty text removes the condition.
    ///
    /// # Errors
    /// [`InvalidFilter::Text`], and the filter is unchanged.
    pub fn set_text(&mut self, text: &str) -> Result<(), InvalidFilter> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(InvalidFilter::Text);
        }
        text.clone_into(&mut self.text);
        Ok(())
    }

    /// Whether it has no condition, and so takes every record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.headers.is_empty() && self.text.is_empty()
    }

    /// Whether one of the headers is enough.
    #[must_use]
    pub fn is_any_header(&self) -> bool {
        self.any_header
    }

    /// Whether its patterns are sure to match every key that those of `other` match.
    #[must_use]
    pub fn takes_keys_of(&self, other: &Self) -> bool {
        // The narrower pattern is read as a key. Its `#` can be several words, so a `*` must not match that.
        let covers = |wide: &String, narrow: &str| {
            wide == narrow
                || !(wide.contains('*') && narrow.contains('#')) && matches(wide, narrow.as_bytes())
        };
        let is_covered = |narrow: &str| self.patterns.iter().any(|wide| covers(wide, narrow));
        self.patterns.is_empty()
            || is_covered("#")
            || !other.patterns.is_empty() && other.patterns.iter().all(|narrow| is_covered(narrow))
    }

    /// Whether every record that meets the conditions of `other` on headers meets its own too.
    #[must_use]
    pub fn takes_headers_of(&self, other: &Self) -> bool {
        let headers_only = Self { patterns: Vec::new(), ..self.clone() };
        let takes = |headers: &[(String, String)]| {
            headers_only
                .matches(None, |name, value| headers.iter().any(|(n, v)| n == name && v.as_bytes() == value))
        };
        // It is enough to try the records with the fewest headers that `other` takes.
        match other.any_header && !other.headers.is_empty() {
            true => other.headers.chunks(1).all(takes),
            false => takes(&other.headers),
        }
    }

    /// Whether it takes a record, whose headers are given as names with values. No part needs to be valid UTF-8.
    pub fn takes<'a>(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        mut headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> bool {
        let has_header = |name: &str, wanted: &[u8]| {
            headers.clone().any(|(n, v)| n == name.as_bytes() && v.is_some_and(|v| v == wanted))
        };
        if !self.matches(key, has_header) {
            return false;
        }
        self.text.is_empty()
            || self.has_text(value)
            || self.has_text(key)
            || headers.any(|(name, value)| self.has_text(Some(name)) || self.has_text(value))
    }

    fn has_text(&self, part: Option<&[u8]>) -> bool {
        part.unwrap_or_default().utf8_chunks().any(|chunk| chunk.valid().contains(self.text.as_str()))
    }

    /// Whether a record meets the conditions on its key and headers. `has_header(name, value)` tells whether it has such a header.
    pub fn matches(&self, key: Option<&[u8]>, has_header: impl Fn(&str, &[u8]) -> bool) -> bool {
        let key = key.unwrap_or_default();
        let mut headers = self.headers.iter().map(|(name, value)| has_header(name, value.as_bytes()));
        let by_headers = match self.any_header && !self.headers.is_empty() {
            true => headers.any(|found| found),
            false => headers.all(|found| found),
        };
        by_headers && (self.patterns.is_empty() || self.patterns.iter().any(|p| matches(p, key)))
    }
}

/// Matches in time proportional to the product of the word counts. An empty key has no words.
fn matches(pattern: &str, key: &[u8]) -> bool {
    let (mut pattern, mut words) = (pattern.split('.'), key.split(|b| *b == b'.'));
    if key.is_empty() {
        words.next();
    }
    // The pattern after the latest `#`, and the words that this `#` has not taken.
    let mut retry = None;
    loop {
        let part = pattern.next();
        if part == Some("#") {
            retry = Some((pattern.clone(), words.clone()));
            continue;
        }
        match (part, words.next()) {
            (None, None) => return true,
            (Some(part), Some(word)) if part == "*" || part.as_bytes() == word => continue,
            _ => {}
        }
        let Some((after, rest)) = &mut retry else { return false };
        if rest.next().is_none() {
            return false;
        }
        (pattern, words) = (after.clone(), rest.clone());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn patterns_match_whole_words() {
        for (pattern, key, expected) in [
            ("orders.*.eu", "orders.new.eu", true),
            ("orders.*.eu", "orders.eu", false),
            ("orders.*.eu", "orders.a.b.eu", false),
            ("orders.#", "orders", true),
            ("orders", "orders2", false),
            ("#.eu", "a.eu.b.eu", true),
            ("#", "", true),
            ("*", "", false),
        ] {
            assert_eq!(matches(pattern, key.as_bytes()), expected, "{pattern} {key}");
        }
    }

    #[test]
    fn conditions_have_limits() {
        let mut filter = RecordFilter::default();
        for bad in ["orders*", "", "a,", "a,#b", "k".repeat(256).as_str(), ["k"; 65].join(",").as_str()] {
            assert_eq!(filter.add_keys(bad), Err(InvalidFilter::Keys), "{bad}");
        }
        assert_eq!(filter.add_header("", "v"), Err(InvalidFilter::Headers));
        assert_eq!(filter.add_header("h", &"v".repeat(65_536)), Err(InvalidFilter::Headers));
        assert!(filter.is_empty());
        assert_eq!((0..200).filter(|_| filter.add_keys("a,b").is_ok()).count(), 32);
        assert_eq!((0..200).filter(|_| filter.add_header("h", "v").is_ok()).count(), 128);
    }

    #[test]
    fn all_or_any_headers_must_match() {
        let headers = vec![("a".into(), "1".into()), ("b".into(), "2".into())];
        let all = RecordFilter { headers, ..RecordFilter::default() };
        let only_a = |name: &str, value: &[u8]| name == "a" && value == b"1";
        assert!(!all.matches(None, only_a) && all.matches(None, |_, _| true));
        let any = RecordFilter { any_header: true, ..all };
        assert!(any.matches(None, only_a) && !any.matches(None, |_, _| false));
    }

    #[test]
    fn the_text_can_be_in_any_part_and_adds_to_the_other_conditions() {
        fn takes(filter: &RecordFilter, key: &str, value: &[u8], header: [&str; 2]) -> bool {
            let headers = std::iter::once((header[0].as_bytes(), Some(header[1].as_bytes())));
            filter.takes(Some(key.as_bytes()), Some(value), headers)
        }
        let mut filter = RecordFilter::default();
        assert_eq!(filter.set_text(&"x".repeat(1_025)), Err(InvalidFilter::Text));
        filter.set_text("o-42").unwrap();
        assert!(!takes(&filter, "o-4", b"O-42", ["h", "v"]));
        assert!(takes(&filter, "k", b"\xffo-42\xff", ["h", "v"]) && takes(&filter, "o-421", b"", ["h", "v"]));
        assert!(takes(&filter, "k", b"", ["o-42", "v"]) && takes(&filter, "k", b"", ["h", "o-42"]));
        filter.add_header("h", "v").unwrap();
        assert!(takes(&filter, "k", b"o-42", ["h", "v"]) && !takes(&filter, "k", b"o-42", ["h", "w"]));
    }

    fn by_definition(pattern: &[&str], key: &[&str]) -> bool {
        match pattern.split_first() {
            None => key.is_empty(),
            Some((&"#", rest)) => (0..=key.len()).any(|n| by_definition(rest, &key[n..])),
            Some((part, rest)) => {
                key.first().is_some_and(|word| *part == "*" || part == word) && by_definition(rest, &key[1..])
            }
        }
    }

    proptest! {
        #[test]
        fn matching_agrees_with_its_definition(
            pattern in prop::collection::vec(prop::sample::select(vec!["a", "b", "*", "#"]), 1..6),
            key in prop::collection::vec(prop::sample::select(vec!["a", "b"]), 0..7),
        ) {
            prop_assert_eq!(matches(&pattern.join("."), key.join(".").as_bytes()), by_definition(&pattern, &key));
        }
    }
}
