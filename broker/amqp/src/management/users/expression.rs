//! Translates the regular expression of a permission into patterns that match no further name.

use std::collections::BTreeSet;

use tidemill_types::user::rabbitmq::NameSet;

use crate::VirtualHost;

/// The longest expression.
pub(super) const MAX_BYTES: usize = 4_096;
/// Every request of the user may be compared with all patterns.
const MAX_ALTERNATIVES: usize = 128;
const MAX_DEPTH: usize = 8;

const SUPPORTED: &str = "only text, ^ $ . .* .+ ? | ( ), lists such as [._] and a leading ^(?!...)";
const SMALLER: &str = "at most 128 alternatives of 255 bytes, in 8 levels of groups";
const PLAIN: &str = "only letters, digits, . _ and single dashes, except in whole names such as ^a:b$";

/// The alternatives of a part of an expression, or what was expected. In them, `* ? ^ $` never stand for themselves.
type Parsed = Result<Vec<String>, &'static str>;

struct Parser<'a>(&'a str);

impl Parser<'_> {
    fn take(&mut self, text: &str) -> bool {
        self.0.strip_prefix(text).map(|rest| self.0 = rest).is_some()
    }

    fn character(&mut self) -> Result<String, &'static str> {
        let is_escaped = self.take("\\");
        let next = self.0.chars().next().ok_or(SUPPORTED)?;
        self.0 = &self.0[next.len_utf8()..];
        let is_literal = if is_escaped { next.is_ascii_punctuation() } else { !"+{[]".contains(next) };
        // RabbitMQ matches bytes, so `?` would apply to only a part of a longer character.
        let is_split = !next.is_ascii() && self.0.starts_with('?');
        if is_literal && !is_split && !"*?^$".contains(next) { Ok(next.to_string()) } else { Err(SUPPORTED) }
    }

    /// The rest of a list in brackets.
    fn list(&mut self) -> Parsed {
        let mut all = vec![self.character()?];
        while !self.take("]") {
            if self.0.starts_with('-') && !self.0.starts_with("-]") {
                return Err(SUPPORTED);
            }
            all.push(self.character()?);
        }
        if all.iter().all(|text| text.is_ascii()) { Ok(all) } else { Err(SUPPORTED) }
    }

    /// The rest of a group.
    fn group(&mut self, depth: usize) -> Parsed {
        let all = if depth < MAX_DEPTH { self.alternatives(depth + 1)? } else { return Err(SMALLER) };
        if self.take(")") { Ok(all) } else { Err(SUPPORTED) }
    }

    fn item(&mut self, depth: usize) -> Parsed {
        for (text, pattern) in [(".*?", "*"), (".*", "*"), (".+", "?*"), ("^", "^"), ("$", "$")] {
            if self.take(text) {
                return Ok(vec![pattern.to_owned()]);
            }
        }
        let mut all = if self.take("(?:") || self.take("(") {
            self.group(depth)?
        } else if self.take("[") {
            self.list()?
        } else if self.take(".") {
            vec!["?".to_owned()]
        } else {
            vec![self.character()?]
        };
        all.extend(self.take("?").then(String::new));
        Ok(all)
    }

    fn sequence(&mut self, depth: usize) -> Parsed {
        let mut all = vec![String::new()];
        while !self.0.is_empty() && !self.0.starts_with(['|', ')']) {
            let ends = self.item(depth)?;
            if all.len() * ends.len() > MAX_ALTERNATIVES || all.iter().any(|start| start.len() > 256) {
                return Err(SMALLER);
            }
            all = all.iter().flat_map(|start| ends.iter().map(move |end| format!("{start}{end}"))).collect();
        }
        Ok(all)
    }

    fn alternatives(&mut self, depth: usize) -> Parsed {
        let mut all = self.sequence(depth)?;
        while all.len() <= MAX_ALTERNATIVES && self.take("|") {
            all.extend(self.sequence(depth)?);
        }
        if all.len() <= MAX_ALTERNATIVES { Ok(all) } else { Err(SMALLER) }
    }
}

/// Removes the anchors, and adds `*` where one is missing.
fn patterns(alternatives: &[String], is_at_start: bool) -> Parsed {
    let mut all = BTreeSet::new();
    for text in alternatives {
        let middle = text.trim_start_matches('^').trim_end_matches('$');
        if middle.contains(['^', '$']) {
            return Err(SUPPORTED);
        }
        let open = |is_anchored| if is_anchored { "" } else { "*" };
        let pattern =
            [open(is_at_start || text.starts_with('^')), middle, open(text.ends_with('$'))].concat();
        // No name is empty, so `.+` matches all.
        let is_all = pattern.contains('*') && matches!(pattern.trim_matches('*'), "" | "?");
        all.insert(if is_all { "*".to_owned() } else { pattern.replace("**", "*") });
    }
    Ok(all.into_iter().filter(|pattern| !pattern.is_empty()).collect())
}

/// The included and the excluded patterns.
fn parse(expression: &str) -> Result<[Vec<String>; 2], &'static str> {
    // RabbitMQ reads an empty expression as one that matches nothing.
    let mut parser = Parser(if expression.is_empty() { "^$" } else { expression });
    let parsed = if parser.take("^(?!") {
        let excluded = patterns(&parser.group(0)?, true)?;
        [patterns(&parser.sequence(0)?, true)?, excluded]
    } else {
        [patterns(&parser.alternatives(0)?, false)?, Vec::new()]
    };
    if parser.0.is_empty() { Ok(parsed) } else { Err(SUPPORTED) }
}

/// The names that `expression` matches in `vhost`. If some or all are left out, also what was expected instead.
pub(super) fn names(vhost: &VirtualHost, expression: &str) -> (NameSet, Option<&'static str>) {
    let parsed = parse(expression);
    let mut expected = parsed.as_ref().err().copied();
    let [patterns, excluded] = parsed.unwrap_or_default();
    let mut included = Vec::new();
    for pattern in patterns {
        let is_plain = pattern.chars().all(|c| c.is_ascii_alphanumeric() || "._-*?".contains(c));
        if !pattern.contains(['*', '?']) {
            included.push(vhost.exchange(&pattern).split_off(vhost.prefix().len()));
        } else if is_plain && !pattern.contains("--") {
            included.push(pattern);
        } else {
            expected = Some(PLAIN);
        }
    }
    (NameSet { expression: expression.to_owned(), included, excluded }, expected)
}

/// As [`names`], for the routing keys of a topic permission. The result has all keys or none.
pub(super) fn keys(expression: &str) -> (NameSet, Option<&'static str>) {
    let is_all = matches!(expression, ".*" | "^.*" | ".*$" | "^.*$" | "^");
    let included = is_all.then(|| "*".to_owned()).into_iter().collect();
    let expected = (!is_all && !matches!(expression, "" | "^$"))
        .then_some(".* or ^$, because routing keys are not checked");
    (NameSet { expression: expression.to_owned(), included, excluded: Vec::new() }, expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All texts of up to `length` parts.
    fn combinations(parts: &[&str], length: usize) -> BTreeSet<String> {
        (0..length).fold(BTreeSet::from([String::new()]), |all, _| {
            all.iter()
                .flat_map(|start| parts.iter().chain(&[""]).map(move |end| format!("{start}{end}")))
                .collect()
        })
    }

    #[test]
    fn patterns_match_the_same_plain_names_as_their_expression_and_no_further_name() {
        let vhost = VirtualHost::new("/");
        let parts =
            ["^", "$", "a", "_", ":", ".", r"\.", ".*", ".+", "?", "|", "(a|_.)", "[a.]", "^(?!a_|.*:$)"];
        let declared = combinations(&["a", "_", ":", "."], 3);
        let mut translated = 0;
        for expression in combinations(&parts, 3).iter().skip(1).filter(|text| parse(text).is_ok()) {
            let regex = tidemill_broker_core::api::policies::Pattern::new(expression, false).unwrap();
            let (set, _) = names(&vhost, expression);
            for name in declared.iter().skip(1) {
                let stored = vhost.exchange(name);
                if set.contains(&stored) || stored == *name {
                    assert_eq!(set.contains(&stored), regex.matches(name), "{expression} on {name}");
                }
            }
            translated += 1;
        }
        assert!(translated > 1_000, "{translated}");
    }

    #[test]
    fn an_unsupported_expression_matches_nothing() {
        let (deep, wide) = ("(".repeat(MAX_BYTES), "(a|b)".repeat(8));
        for expression in [
            "*",
            "[a-z]",
            "[^a]",
            r"\d",
            "a{0}",
            ".*+a",
            "(?i)a",
            "^(?!a)b|c",
            "a)",
            "é?",
            "^a:",
            &deep,
            &wide,
        ] {
            let (set, expected) = names(&VirtualHost::new("shop"), expression);
            assert!(set.included.is_empty() && expected.is_some(), "{expression}");
        }
    }
}
