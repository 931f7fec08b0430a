//! The regular expressions of list requests and of policies.

use regex::bytes::{Regex, RegexBuilder};
use tidemill_types::policy::MAX_TEXT_LEN;

/// The memory of a compiled expression, and that of its cache.
const MAX_COMPILED_BYTES: usize = 64 << 10;

/// As in RabbitMQ, it matches the bytes of a name, anywhere unless it is anchored. Matching takes linear time, so the only
/// look-around is the common `^(?!EXCLUDED)REST`.
#[derive(Debug)]
pub struct Pattern {
    wanted: Regex,
    excluded: Option<Regex>,
}

impl Pattern {
    /// Compiles `pattern`.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn new(pattern: &str, ignores_case: bool) -> Result<Self, String> {
        if pattern.len() > MAX_TEXT_LEN {
            return Err(format!("it is longer than {MAX_TEXT_LEN} bytes"));
        }
        let compile = |text: &str| {
            RegexBuilder::new(text)
                .unicode(false)
                .case_insensitive(ignores_case)
                .size_limit(MAX_COMPILED_BYTES)
                .dfa_size_limit(MAX_COMPILED_BYTES)
                .build()
                // The lines before the last one repeat the pattern.
                .map_err(|error| {
                    error.to_string().lines().last().unwrap_or_default().replacen("error: ", "", 1)
                })
        };
        let Some((excluded, rest)) = split_lookahead(pattern) else {
            return Ok(Self { wanted: compile(pattern)?, excluded: None });
        };
        Ok(Self {
            wanted: compile(&format!("^{rest}"))?,
            excluded: Some(compile(&format!("^(?:{excluded})"))?),
        })
    }

    /// Whether it matches `name`.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        let name = name.as_bytes();
        self.wanted.is_match(name) && !self.excluded.as_ref().is_some_and(|excluded| excluded.is_match(name))
    }
}

/// The two parts of `^(?!EXCLUDED)REST`, unless the pattern has an alternative to all of that.
fn split_lookahead(pattern: &str) -> Option<(&str, &str)> {
    let text = pattern.strip_prefix("^(?!")?;
    let (mut depth, mut is_in_class, mut end) = (1_i32, false, None);
    let mut chars = text.char_indices();
    while let Some((index, c)) = chars.next() {
        match c {
            '\\' => {
                chars.next();
            }
            '[' | ']' => is_in_class = c == '[',
            _ if is_in_class => {}
            '(' => depth += 1,
            ')' => depth -= 1,
            '|' if depth == 0 => return None,
            _ => {}
        }
        end = end.or((depth == 0).then_some(index));
    }
    end.map(|end| (&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_negative_lookahead_is_the_only_one() {
        let names = ["amq.gen-1", "jobs", "jobs_error", "my.jobs"];
        for (pattern, expected) in [
            ("jobs", [false, true, true, true]),
            (r"^(?!amq\.).*", [false, true, true, true]),
            (r"^(?!.*(_error|[)])$)jobs", [false, true, false, false]),
        ] {
            let compiled = Pattern::new(pattern, false).unwrap();
            assert_eq!(names.map(|name| compiled.matches(name)), expected, "{pattern}");
        }
        for pattern in ["^(?!a)b|c", "a(?=b)", "^(?!a"] {
            assert!(Pattern::new(pattern, false).unwrap_err().starts_with("look-around"), "{pattern}");
        }
        assert!(Pattern::new("(a{1000}){1000}", false).unwrap_err().contains("size limit"));
    }
}
