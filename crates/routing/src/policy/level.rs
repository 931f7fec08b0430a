//! Which patterns the brokers of an older version understand. They would ignore a policy with another one.

use regex::bytes::RegexBuilder;
use tidemill_types::policy::POLICIES_LEVEL;

/// The feature level from which a policy can have any supported pattern.
const ALL_PATTERNS_LEVEL: u32 = 17;
/// The limit of a compiled pattern below that level.
const MAX_COMPILED_BYTES: usize = 64 << 10;

/// The feature level that a policy with this pattern needs.
#[must_use]
pub fn pattern_level(pattern: &str) -> u32 {
    let compiles =
        |text: &str| RegexBuilder::new(text).unicode(false).size_limit(MAX_COMPILED_BYTES).build().is_ok();
    let is_understood = match pattern.strip_prefix("^(?!") {
        // Their only look-around is this one, if the pattern has no alternative to it.
        Some(rest) => {
            compiles(&format!("^(?:{rest}"))
                && rest.split_once(')').is_some_and(|(_, end)| !end.contains('|'))
        }
        None => compiles(pattern),
    };
    if is_understood { POLICIES_LEVEL } else { ALL_PATTERNS_LEVEL }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_older_brokers_refuse_needs_the_new_level() {
        for pattern in ["", r"^orders\.\d+$", r"^(?!amq\.|tmp).*"] {
            assert_eq!(pattern_level(pattern), 16, "{pattern}");
        }
        for pattern in [r".*(?<!\.dlq)$", "^(?!a)b|c", r"(a)\1", r"\Qa\E"] {
            assert_eq!(pattern_level(pattern), 17, "{pattern}");
        }
    }
}
