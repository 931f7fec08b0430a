//! Holds a consumer at the marks of a topic's growth until all partitions have passed them (P5 in docs/protocol/growth.md).

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use tidemill_proto::v1;
use tidemill_types::{Offset, growth::Growths};
use tokio::time::Instant;

use super::{TopicPartition, state::Part};
use crate::ClientError;

/// The time between two looks at what the consumer waits for.
pub(super) const HELD_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two reports of a member that is not held itself. A report counts for three seconds.
const REPORT_INTERVAL: Duration = Duration::from_millis(700);
/// A member that has committed nothing at a mark for so long would wait for ever, so its records count as finished.
const COMMIT_PATIENCE: Duration = Duration::from_secs(10);
/// The protocol's limit for one report.
const MAX_REACHED: usize = 10_000;

type Parts = HashMap<TopicPartition, Part>;

/// What decides whether a consumer has passed a mark.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Judge {
    /// The consumer names its partitions, and ignores marks.
    #[default]
    Nobody,
    /// Its own positions.
    Positions,
    /// The coordinator of this group.
    Group(String),
}

/// The topics of one consumer that have grown.
#[derive(Debug, Default)]
pub(super) struct Marks {
    judge: Judge,
    topics: BTreeMap<Arc<str>, Grown>,
    /// Counts the events after which an earlier response of the coordinator no longer applies.
    restarts: u64,
}

#[derive(Debug, Default)]
struct Grown {
    id: u64,
    growths: Arc<Growths>,
    /// The count up to which the growths no longer hold the consumer.
    passed: u32,
    /// The same by the group's committed offsets alone.
    committed: u32,
    /// The value of [`Marks::restarts`] when both were last reset.
    restart: u64,
    is_checking: bool,
    checked_at: Option<Instant>,
    last_error: Option<ClientError>,
}

/// How far the application has come in one partition.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The offset after the last record that a poll returned.
    delivered: i64,
    /// The application has finished all records before this offset.
    finished: i64,
    /// Since when the partition has been at a mark without a commit.
    waits_since: Option<Instant>,
}

impl Progress {
    /// A poll returns the records from `first` to `last`.
    pub(super) fn deliver(&mut self, first: i64, last: i64) {
        if self.is_finished() {
            self.finished = first;
        }
        self.delivered = last.saturating_add(1);
    }

    fn is_finished(&self) -> bool {
        self.delivered <= self.finished
    }

    fn finish(&mut self, before: i64) {
        if before > self.finished {
            self.finished = before;
            self.waits_since = None;
        }
    }

    fn reached(&self, position: Option<i64>) -> i64 {
        if self.is_finished() { position.unwrap_or(0) } else { self.finished }
    }
}

impl Grown {
    fn is_held(&self) -> bool {
        self.growths.limit(self.passed, 0).is_some()
    }

    /// Whether this member or another one may still wait.
    fn needs_reports(&self) -> bool {
        self.growths.limit(self.passed.min(self.committed), 0).is_some()
    }
}

/// Rises with every change of a topic's growths.
fn recency(id: u64, growths: &Growths) -> (u64, u32, Reverse<u32>, Reverse<usize>) {
    let missing = growths.pending().map_or(0, |growth| growth.missing);
    (id, growths.count(), Reverse(missing), Reverse(growths.mark_count()))
}

impl Marks {
    pub(super) fn new(judge: Judge) -> Self {
        Self { judge, ..Self::default() }
    }

    /// Takes over a topic's growths, unless newer ones are known. Returns whether anything has changed.
    pub(super) fn learn(&mut self, topic: &Arc<str>, id: u64, growths: Arc<Growths>) -> bool {
        let known = self.topics.get(topic);
        let is_news = known
            .map_or(growths.count() > 0, |known| recency(id, &growths) > recency(known.id, &known.growths));
        if self.judge == Judge::Nobody || !is_news {
            return false;
        }
        let is_new_topic = known.is_none_or(|known| known.id != id);
        let grown = self.topics.entry(topic.clone()).or_default();
        grown.id = id;
        grown.growths = growths;
        if is_new_topic {
            self.restart(topic);
        }
        true
    }

    /// Whether records may be delivered from an owner whose latest growth is to this count (P6).
    pub(super) fn knows(&self, topic: &str, grown_to: u32) -> bool {
        grown_to == 0
            || self.judge == Judge::Nobody
            || self.topics.get(topic).is_some_and(|grown| grown.growths.count() >= grown_to)
    }

    pub(super) fn retain(&mut self, assigned: &BTreeSet<Arc<str>>) {
        self.topics.retain(|topic, _| assigned.contains(topic));
    }

    /// A partition has started or moved, so it may be before marks that the consumer has passed.
    pub(super) fn restart(&mut self, topic: &str) {
        if let Some(grown) = self.topics.get_mut(topic) {
            self.restarts += 1;
            grown.restart = self.restarts;
            grown.passed = 0;
            grown.committed = 0;
            grown.checked_at = None;
        }
    }

    /// The offset before which a partition ends for now.
    pub(super) fn limit(&self, source: &TopicPartition) -> Option<i64> {
        let grown = self.topics.get(&source.topic)?;
        grown.growths.limit(grown.passed, source.partition).map(|limit| limit.0)
    }

    /// Whether a partition has nothing to fetch for now.
    pub(super) fn holds(&self, source: &TopicPartition, part: &Part) -> bool {
        part.start.is_none() && self.limit(source).is_some_and(|limit| part.fetch_at >= limit)
    }

    /// Whether a mark is not stored yet.
    pub(super) fn is_pending(&self) -> bool {
        self.topics.values().any(|grown| grown.growths.pending().is_some())
    }

    /// Whether the group's coordinator needs to hear how far this member has come.
    pub(super) fn needs_reports(&self) -> bool {
        matches!(self.judge, Judge::Group(_)) && self.topics.values().any(Grown::needs_reports)
    }

    /// Why the coordinator cannot tell a held member whether it may continue.
    pub(super) fn last_error(&self) -> Option<&ClientError> {
        self.topics.values().filter(|grown| grown.is_held()).find_map(|grown| grown.last_error.as_ref())
    }

    /// Without a group: passes the marks that every assigned partition has reached. Returns whether there were any.
    pub(super) fn advance(&mut self, parts: &Parts) -> bool {
        if self.judge != Judge::Positions {
            return false;
        }
        let mut has_advanced = false;
        for (topic, grown) in self.topics.iter_mut().filter(|(_, grown)| grown.is_held()) {
            let passed = grown.growths.passed(None, |partition, Offset(mark)| {
                let part = parts.get(&TopicPartition { topic: topic.clone(), partition });
                part.is_none_or(|part| part.position.unwrap_or(0) >= mark.min(part.end.unwrap_or(mark)))
            });
            has_advanced |= passed > grown.passed;
            grown.passed = passed;
        }
        has_advanced
    }

    /// With a group: notes what the application has finished when it polls. Returns whether a partition waits at a mark for a commit.
    pub(super) fn note_poll(
        &self,
        parts: &mut Parts,
        committed: &BTreeMap<TopicPartition, i64>,
        now: Instant,
    ) -> bool {
        let mut needs_commit = false;
        for (topic, grown) in self.topics.iter().filter(|(_, grown)| grown.needs_reports()) {
            let has_all = (0..grown.growths.count())
                .all(|partition| parts.contains_key(&TopicPartition { topic: topic.clone(), partition }));
            for (source, part) in parts.iter_mut().filter(|(source, _)| source.topic == *topic) {
                let Some(position) = part.position else { continue };
                let progress = &mut part.progress;
                // After a seek, the committed offset can be after the position.
                let committed = committed.get(source).map_or(0, |offset| position.min(*offset));
                progress.finish(if has_all { position } else { committed });
                if committed < progress.delivered && self.limit(source).is_some_and(|limit| position >= limit)
                {
                    needs_commit = true;
                    if now >= *progress.waits_since.get_or_insert(now) + COMMIT_PATIENCE {
                        progress.finish(position);
                    }
                }
            }
        }
        needs_commit
    }

    /// With a group: the requests to its coordinator that are due, each with the number for [`Self::checked`], and when the next is.
    pub(super) fn due_checks(
        &mut self,
        parts: &Parts,
        now: Instant,
    ) -> (Vec<(u64, v1::CheckMarksRequest)>, Option<Instant>) {
        let Judge::Group(group) = &self.judge else { return (Vec::new(), None) };
        let (mut due, mut later) = (Vec::new(), Vec::new());
        for (topic, grown) in
            self.topics.iter_mut().filter(|(_, grown)| grown.needs_reports() && !grown.is_checking)
        {
            let interval = if grown.is_held() { HELD_INTERVAL } else { REPORT_INTERVAL };
            let at = grown.checked_at.map_or(now, |at| at + interval);
            if at > now {
                later.push(at);
                continue;
            }
            let own = parts.iter().filter(|(source, _)| source.topic == *topic).take(MAX_REACHED);
            let reached: Vec<_> = own
                .map(|(source, part)| v1::ReachedOffset {
                    partition: source.partition,
                    offset: part.progress.reached(part.position),
                })
                .collect();
            if !reached.is_empty() {
                grown.is_checking = true;
                let request = v1::CheckMarksRequest {
                    group: group.clone(),
                    topic: topic.to_string(),
                    topic_id: grown.id,
                    reached,
                };
                due.push((grown.restart, request));
            }
        }
        (due, later.into_iter().min())
    }

    /// Takes over the coordinator's response. Returns whether the group has passed more marks.
    pub(super) fn checked(
        &mut self,
        topic: &str,
        restart: u64,
        response: Result<v1::CheckMarksResponse, ClientError>,
        now: Instant,
    ) -> bool {
        let Some(grown) = self.topics.get_mut(topic) else { return false };
        grown.is_checking = false;
        if grown.restart != restart {
            return false;
        }
        grown.checked_at = Some(now);
        let before = grown.passed;
        if let Ok(response) = &response {
            grown.passed = response.passed;
            grown.committed = response.committed;
        }
        grown.last_error = response.err();
        grown.passed > before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Start, topology::growths_of};

    #[test]
    fn a_member_reports_uncommitted_records_only_after_it_has_waited_at_the_mark() {
        let source = TopicPartition { topic: "t".into(), partition: 0 };
        let mut marks = Marks::new(Judge::Group("g".to_owned()));
        let growths = growths_of(&[v1::Growth { from: 1, to: 2, marks: vec![10] }]);
        assert!(marks.learn(&source.topic, 1, Arc::new(growths)));
        let mut part = Part::new(1, Start::Offset(0));
        part.progress.deliver(0, 9);
        part.position = Some(10);
        let mut parts = Parts::from([(source.clone(), part)]);
        let (committed, start) = (BTreeMap::from([(source.clone(), 4)]), Instant::now());
        let reached = [0, 9, 10].map(|seconds| {
            assert!(marks.note_poll(&mut parts, &committed, start + Duration::from_secs(seconds)));
            parts[&source].progress.reached(Some(10))
        });
        assert_eq!(reached, [4, 4, 10]);
    }
}
