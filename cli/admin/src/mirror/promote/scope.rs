//! What a promotion covers, and the warnings about what it leaves out.

use std::collections::BTreeSet;

use tidemill_cli_common::output;
use tidemill_client::v1;
use tidemill_crd::plan::problem_text;
use tidemill_types::user::NamePattern;

use super::{PROMOTED, named};

/// After the promotion, these warnings would come too late.
const EARLY: [&str; 4] = ["SettingsOverridden", "GroupAhead", "GroupNotFound", "PromotionSplits"];

pub(super) struct Scope {
    patterns: Vec<NamePattern>,
    pub(super) is_forced: bool,
    printed: BTreeSet<String>,
}

fn text(problem: &v1::MirrorProblem) -> String {
    format!("{}: {}", problem.reason, problem_text(problem))
}

impl Scope {
    pub(super) fn new(topics: &[String], is_forced: bool) -> Self {
        let patterns = topics.iter().map(|text| NamePattern::parse(text)).collect();
        Self { patterns, is_forced, printed: BTreeSet::new() }
    }

    pub(super) fn names(&self, topic: &str) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(topic))
    }

    /// The named topics that a request does not cover, because they had no copy when it was made.
    pub(super) fn left_out<'a>(&self, status: &'a v1::MirrorStatus) -> Vec<&'a str> {
        let late = status.topics.iter().filter(|topic| topic.promotion.is_empty()).map(|topic| &topic.name);
        status
            .uncopied_topics
            .iter()
            .chain(late)
            .map(String::as_str)
            .filter(|name| self.names(name))
            .collect()
    }

    fn problems<'a>(&self, status: &'a v1::MirrorStatus) -> impl Iterator<Item = &'a v1::MirrorProblem> {
        status.problems.iter().filter(|problem| problem.topic.is_empty() || self.names(&problem.topic))
    }

    fn early_warnings(&self, status: &v1::MirrorStatus) -> Vec<String> {
        // A planned promotion waits for offsets that are not copied, and a forced one does not.
        let is_early = |reason: &str| {
            EARLY.contains(&reason)
                || (self.is_forced && matches!(reason, "OffsetsNotCopied" | "SchemasNotCopied"))
        };
        let mut all: Vec<String> = self.problems(status).filter(|p| is_early(&p.reason)).map(text).collect();
        let (mut moving, mut covered) = (BTreeSet::new(), BTreeSet::new());
        for topic in status.topics.iter().filter(|t| self.names(&t.name) || !t.promotion.is_empty()) {
            covered.insert(&topic.name);
            moving.extend((topic.state != PROMOTED).then_some(&topic.name));
            if topic.reason == "SourceDeleted" {
                all.push(format!(
                    "the source has deleted topic {}, which keeps its records here",
                    topic.name
                ));
            }
        }
        // The brokers report this too, but only once a planned promotion is requested.
        let mut ahead = Vec::new();
        for group in &status.groups {
            let Some(inside) = group.topics.iter().find(|name| moving.contains(name)) else { continue };
            ahead.extend((group.state == "Ahead").then_some(group.name.as_str()));
            if let Some(outside) = group.topics.iter().find(|name| !covered.contains(name)) {
                all.push(format!(
                    "PromotionSplits: topic {inside}: group {} also uses topic {outside}, which the promotion leaves out",
                    group.name
                ));
            }
        }
        if !ahead.is_empty() && status.problem_count as usize > status.problems.len() {
            all.push(format!(
                "GroupAhead: these groups have read further here than at the source: {}",
                named(&ahead)
            ));
        }
        let uncopied: Vec<&str> =
            status.uncopied_topics.iter().map(String::as_str).filter(|name| self.names(name)).collect();
        if self.is_forced && !uncopied.is_empty() {
            all.push(format!("these topics were never copied, and are not promoted: {}", named(&uncopied)));
        }
        all
    }

    /// Prints what the user should know while the promotion can still be cancelled.
    pub(super) fn warn_early(&mut self, status: &v1::MirrorStatus) {
        self.print_new(self.early_warnings(status));
    }

    /// Prints every problem of the named topics, and of the whole mirror.
    pub(super) fn warn_of_all(&mut self, status: &v1::MirrorStatus) {
        let all = self.problems(status).map(text).collect();
        self.print_new(all);
    }

    fn print_new(&mut self, warnings: Vec<String>) {
        for warning in warnings {
            if !self.printed.contains(&warning) {
                output::note(&format!("warning: {warning}"));
                self.printed.insert(warning);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_patterns_leave_out_is_reported() {
        let topic = |name: &str, promotion: &str| v1::MirrorTopic {
            name: name.into(),
            promotion: promotion.into(),
            ..Default::default()
        };
        let group =
            v1::MirrorGroup { name: "g".into(), topics: vec!["a".into(), "b".into()], ..Default::default() };
        let status = v1::MirrorStatus {
            topics: vec![topic("a", "Planned"), topic("b", "")],
            groups: vec![group],
            uncopied_topics: vec!["c".into()],
            ..Default::default()
        };
        let (one, all) = (Scope::new(&["a".into()], true), Scope::new(&["*".into()], true));
        assert_eq!(
            one.early_warnings(&status),
            ["PromotionSplits: topic a: group g also uses topic b, which the promotion leaves out"]
        );
        assert_eq!(all.early_warnings(&status), ["these topics were never copied, and are not promoted: c"]);
        assert_eq!((one.left_out(&status), all.left_out(&status)), (vec![], vec!["c", "b"]));
    }
}
