//! The flags that configure a mirror.

use clap::Args;
use tidemill_cli_common::patterns::Names;
use tidemill_client::v1;
use tidemill_types::{
    units::{is_unlimited, parse_millis, parse_size},
    user::NamePattern,
};

/// What a mirror copies, and its limits.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct Settings {
    /// Topics to copy, as names or prefixes that end in *. Comma-separated or repeated. [default: all for a new mirror]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    topics: Vec<String>,
    /// Topics to leave out. An empty value clears the list. [default: none for a new mirror]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    exclude_topics: Vec<String>,
    /// Consumer groups and queues whose positions are copied. An empty value selects none. [default: all for a new mirror]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    groups: Vec<String>,
    /// Consumer groups and queues to leave out. An empty value clears the list. [default: none for a new mirror]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    exclude_groups: Vec<String>,
    /// The lag above which the mirror counts as behind, at least 1s. [default: 30s for a new mirror]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    max_lag: Option<u64>,
    /// The most that each broker fetches in a second, or unlimited. [default: unlimited for a new mirror]
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    bytes_per_second: Option<Rate>,
}

/// Bytes per second, or no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rate(Option<u64>);

fn rate(text: &str) -> Result<Rate, String> {
    if is_unlimited(text) {
        return Ok(Rate(None));
    }
    parse_size(text).map(|bytes| Rate(Some(bytes))).map_err(|e| format!("{e}; use unlimited for no limit"))
}

fn filter(stored: Option<v1::MirrorFilter>, include: Vec<String>, exclude: Vec<String>) -> v1::MirrorFilter {
    let mut filter =
        stored.unwrap_or_else(|| v1::MirrorFilter { include: vec!["*".to_owned()], exclude: Vec::new() });
    for (list, given) in [(&mut filter.include, include), (&mut filter.exclude, exclude)] {
        if !given.is_empty() {
            *list = given.into_iter().filter(|pattern| !pattern.is_empty()).collect();
        }
    }
    filter
}

/// The patterns of a mirror that select nothing.
pub(crate) fn pattern_problems(config: &v1::MirrorConfig) -> Vec<String> {
    let mut problems = Vec::new();
    for (names, filter) in [(Names::Topics, &config.topics), (Names::Groups, &config.groups)] {
        let Some(filter) = filter else { continue };
        problems.extend(
            filter.include.iter().chain(&filter.exclude).filter_map(|pattern| names.problem(pattern)),
        );
        for included in filter.include.iter().filter(|pattern| *pattern != "*" || names == Names::Topics) {
            let covers = |excluded: &&String| match NamePattern::parse(excluded) {
                NamePattern::Prefix(prefix) => included.starts_with(&prefix),
                NamePattern::Exact(name) => *included == name,
            };
            if let Some(excluded) = filter.exclude.iter().find(covers) {
                problems.push(format!(
                    "the pattern {included:?} matches nothing, because {excluded:?} is excluded"
                ));
            }
        }
    }
    problems
}

impl Settings {
    /// `config` with the flags that were given.
    pub(super) fn apply_to(self, mut config: v1::MirrorConfig) -> v1::MirrorConfig {
        config.topics = Some(filter(config.topics.take(), self.topics, self.exclude_topics));
        config.groups = Some(filter(config.groups.take(), self.groups, self.exclude_groups));
        config.max_lag_ms = self.max_lag.or(config.max_lag_ms);
        config.bytes_per_second = self.bytes_per_second.map_or(config.bytes_per_second, |rate| rate.0);
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(all: &[&str]) -> Vec<String> {
        all.iter().map(|&text| text.to_owned()).collect()
    }

    #[test]
    fn only_the_given_flags_change_a_mirror() {
        let bytes_per_second = Some(rate("1MiB").unwrap());
        let first = Settings { exclude_topics: texts(&["tmp-*"]), bytes_per_second, ..Settings::default() };
        let created = first.apply_to(v1::MirrorConfig::default());
        assert_eq!(
            created.topics,
            Some(v1::MirrorFilter { include: texts(&["*"]), exclude: texts(&["tmp-*"]) })
        );

        let altered = Settings { groups: texts(&[""]), ..Settings::default() }.apply_to(created.clone());
        assert_eq!(altered, v1::MirrorConfig { groups: Some(v1::MirrorFilter::default()), ..created });
        assert_eq!(altered.bytes_per_second, Some(1 << 20));
        let unlimited =
            Settings { bytes_per_second: Some(rate("unlimited").unwrap()), ..Settings::default() };
        assert_eq!(unlimited.apply_to(altered).bytes_per_second, None);
    }

    #[test]
    fn patterns_that_select_nothing_are_reported() {
        let problems = |topics: &[&str], excluded: &[&str]| {
            let settings =
                Settings { topics: texts(topics), exclude_topics: texts(excluded), ..Settings::default() };
            pattern_problems(&settings.apply_to(v1::MirrorConfig::default()))
        };
        assert_eq!(problems(&["shop-*", "a"], &["shop-tmp*", "ab"]), Vec::<String>::new());
        assert!(problems(&["shop-(a|b)*"], &[])[0].contains("shop-("));
        assert!(problems(&["shop-a*"], &["shop-*"])[0].contains("is excluded"));
    }
}
