//! The warnings about the topics and settings that a mirror leaves out or changes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_base::{
    api::{ChangedSetting, MirrorProblem, MirrorProblemKind as Kind, SettingDifferences, SkippedTopic},
    error::quoted,
};
use tidemill_types::TopicName;

use super::lead::problem;

/// Skipped keys that a warning names.
const MAX_SKIPPED: usize = 12;

/// The topics that have each difference. They share one warning, which names the first.
#[derive(Default)]
pub(super) struct SettingWarnings<'a> {
    skipped: BTreeMap<BTreeSet<String>, Vec<&'a TopicName>>,
    changed: BTreeMap<ChangedSetting, Vec<&'a TopicName>>,
}

impl<'a> SettingWarnings<'a> {
    pub(super) fn add(&mut self, topic: &'a TopicName, differences: SettingDifferences) {
        if !differences.skipped.is_empty() {
            self.skipped.entry(differences.skipped).or_default().push(topic);
        }
        for change in differences.changed {
            self.changed.entry(change).or_default().push(topic);
        }
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = MirrorProblem> {
        let skipped = self.skipped.iter().map(|(keys, topics)| {
            let named: Vec<String> = keys.iter().take(MAX_SKIPPED).map(|key| quoted(key)).collect();
            let more = if keys.len() > MAX_SKIPPED { " and others" } else { "" };
            let why = format!("these keys are set at the source and not copied: {}{more}", named.join(", "));
            shared(Kind::SettingsSkipped, topics, &why)
        });
        skipped.chain(
            self.changed
                .iter()
                .map(|(change, topics)| shared(Kind::SettingsChanged, topics, &change.to_string())),
        )
    }
}

fn shared(kind: Kind, topics: &[&TopicName], why: &str) -> MirrorProblem {
    let others = if topics.len() > 1 { "; the same applies to other topics" } else { "" };
    problem(kind, topics.first().copied(), &format!("{why}{others}"))
}

/// The warning about a skipped topic, unless it is `known`: the mirror's own topics report their errors themselves.
pub(super) fn skipped_topic(
    SkippedTopic { name, why }: &SkippedTopic,
    known: &BTreeSet<&TopicName>,
) -> Option<MirrorProblem> {
    match TopicName::new(name) {
        Ok(name) if known.contains(&name) => None,
        Ok(name) => Some(problem(Kind::TopicSkipped, Some(&name), &format!("it is not copied: {why}"))),
        Err(_) => {
            Some(problem(Kind::TopicSkipped, None, &format!("topic {} is not copied: {why}", quoted(name))))
        }
    }
}
