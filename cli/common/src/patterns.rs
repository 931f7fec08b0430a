//! Finds the name patterns that are valid but cannot match what their author meant.

use tidemill_types::{
    TopicName,
    user::{Grant, NamePattern, ResourceKind},
};

use crate::output;

/// The names that a pattern selects from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Topics.
    Topics,
    /// Exchanges.
    Exchanges,
    /// Consumer groups and queues.
    Groups,
    /// Users.
    Users,
    /// Transactional ids.
    Transactions,
    /// Subjects of the schema registry.
    Subjects,
}

impl Names {
    fn noun(self) -> &'static str {
        match self {
            Self::Topics => "topic",
            Self::Exchanges => "exchange",
            Self::Groups => "group",
            Self::Users => "user",
            Self::Transactions => "transactional id",
            Self::Subjects => "subject",
        }
    }

    fn allows(self, c: char) -> bool {
        match self {
            Self::Topics | Self::Exchanges => c.is_ascii_alphanumeric() || "._-".contains(c),
            Self::Users => c.is_ascii_alphanumeric() || "._-@".contains(c),
            Self::Groups => c.is_ascii_graphic(),
            Self::Transactions | Self::Subjects => true,
        }
    }

    /// What is wrong with a name, or with a prefix that ends in `*`.
    pub fn problem(self, pattern: &str) -> Option<String> {
        const SYNTAX: &str = "a pattern is one name, or a prefix followed by *";
        let (noun, parsed) = (self.noun(), NamePattern::parse(pattern));
        let text = parsed.text();
        let is_limited = matches!(self, Self::Topics | Self::Exchanges | Self::Groups);
        let why = if let Some(c) = text.chars().find(|c| !self.allows(*c)) {
            format!("matches nothing, because no {noun} name contains {c:?}; {SYNTAX}")
        } else if is_limited && text.len() > TopicName::MAX_LEN {
            format!("matches nothing, because a {noun} name has at most {} characters", TopicName::MAX_LEN)
        } else if text.contains([',', '|', '(', '[', '{', '?', '^', '\\'])
            || pattern == ".*"
            || pattern.ends_with("-.*")
            || pattern.ends_with("_.*")
        {
            format!("is neither a list nor a regular expression, and is matched literally; {SYNTAX}")
        } else {
            return None;
        };
        Some(format!("the pattern {pattern:?} {why}"))
    }

    /// Prints a warning for each pattern that has a [`problem`](Self::problem).
    pub fn warn(self, patterns: &[String]) {
        output::warn(patterns.iter().filter_map(|pattern| self.problem(pattern)));
    }
}

/// The problems of the patterns in these grants, each once.
pub fn grant_problems(grants: &[Grant]) -> Vec<String> {
    let problem = |grant: &Grant| {
        let names = match grant.kind {
            ResourceKind::Topic => Names::Topics,
            ResourceKind::Group => Names::Groups,
            ResourceKind::Exchange => Names::Exchanges,
            ResourceKind::Transaction => Names::Transactions,
            ResourceKind::Subject => Names::Subjects,
            ResourceKind::Cluster => return None,
        };
        names.problem(&grant.pattern.to_string())
    };
    let mut problems: Vec<String> = grants.iter().filter_map(problem).collect();
    problems.sort();
    problems.dedup();
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_prefixes_are_fine() {
        for pattern in ["", "*", "orders", "orders.*", "shop-*", "__consumer_offsets"] {
            assert_eq!(Names::Topics.problem(pattern), None, "{pattern}");
        }
        assert_eq!((Names::Groups.problem("team/a%20b"), Names::Users.problem("a@b*")), (None, None));
    }

    #[test]
    fn lists_expressions_and_impossible_names_are_reported() {
        for (names, pattern, says) in [
            (Names::Topics, "shop-(a|b)*", "no topic name contains '('"),
            (Names::Topics, "a,b", "contains ','"),
            (Names::Topics, &"a".repeat(250), "at most 249"),
            (Names::Topics, "shop-.*", "matched literally"),
            (Names::Exchanges, "orders.#", "contains '#'"),
            (Names::Groups, "a b", "contains ' '"),
            (Names::Groups, "billing-[0-9]", "matched literally"),
            (Names::Users, "shop/*", "no user name contains '/'"),
        ] {
            let problem = names.problem(pattern).unwrap_or_default();
            assert!(problem.contains(says), "{pattern}: {problem}");
        }
        assert_eq!(grant_problems(&Grant::parse("all:topic:a,read:group:b").unwrap()).len(), 1);
    }
}
