//! Which records of a topic a queue takes.

const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 255;

/// Conditions on a record's key and headers. The default takes everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// The key must match one of these, unless there are none.
    patterns: Vec<String>,
    /// Names with the values that they must have.
    pub(crate) headers: Vec<(String, String)>,
    /// One matching header is enough.
    pub(crate) any_header: bool,
}

impl Filter {
    /// Sets the key patterns from a comma-separated list, or returns what is allowed.
    pub(crate) fn set_patterns(&mut self, list: &str) -> Result<(), String> {
        let patterns: Vec<String> = list.split(',').map(str::to_owned).collect();
        let is_word = |word: &str| word == "*" || word == "#" || !word.contains(['*', '#']);
        let is_valid = |p: &String| (1..=MAX_PATTERN_BYTES).contains(&p.len()) && p.split('.').all(is_word);
        if patterns.len() > MAX_PATTERNS || !patterns.iter().all(is_valid) {
            return Err(format!(
                "1 to {MAX_PATTERNS} comma-separated patterns of 1 to {MAX_PATTERN_BYTES} bytes, in which * and # \
                 stand alone between dots"
            ));
        }
        self.patterns = patterns;
        Ok(())
    }

    /// Whether the queue takes a record. `has_header(name, value)` tells whether the record has such a header.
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
        assert!(Filter::default().set_patterns("orders*").is_err());
    }

    #[test]
    fn all_or_any_headers_must_match() {
        let headers = vec![("a".into(), "1".into()), ("b".into(), "2".into())];
        let all = Filter { headers, ..Filter::default() };
        let only_a = |name: &str, value: &[u8]| name == "a" && value == b"1";
        assert!(!all.matches(None, only_a) && all.matches(None, |_, _| true));
        let any = Filter { any_header: true, ..all };
        assert!(any.matches(None, only_a) && !any.matches(None, |_, _| false));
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
