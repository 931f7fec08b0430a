//! Decides when a stream tells its client about partitions that it cannot read.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_broker_base::{error::RequestError, metadata::Metadata};
use tidemill_types::PartitionId;
use tokio::time::Instant;

use super::fetch::Wanted;
use crate::messages::Messages;

/// A partition is reported after it has failed for this long, and again at this interval. A failover takes less.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The first report of a transaction that a stream waits for. Those of a producer that commits continuously end sooner.
const REPORT_WAIT_AFTER: Duration = Duration::from_secs(1);
/// The most reports in one response.
const MAX_REPORTS: usize = 100;

#[derive(Default)]
pub(super) struct Failures {
    /// When each failing partition is reported next.
    due: BTreeMap<PartitionId, Instant>,
    reports: BTreeMap<PartitionId, RequestError>,
}

impl Failures {
    fn failed(&mut self, id: PartitionId, error: RequestError, now: Instant) {
        let due = self.due.entry(id).or_insert(now + REPORT_EVERY);
        if now >= *due && self.reports.len() < MAX_REPORTS {
            *due = now + REPORT_EVERY;
            self.reports.insert(id, error);
        }
    }

    /// A fetch of `wanted` has read all partitions but those in `failed`.
    pub(super) fn fetched(
        &mut self,
        wanted: &[Wanted],
        failed: Vec<(PartitionId, RequestError)>,
        now: Instant,
    ) {
        self.fetched_or_waits(wanted, failed, Vec::new(), now);
    }

    /// Like [`Self::fetched`], if the stream `waits` for transactions in some of the partitions.
    pub(super) fn fetched_or_waits(
        &mut self,
        wanted: &[Wanted],
        mut failed: Vec<(PartitionId, RequestError)>,
        waits: Vec<(PartitionId, RequestError)>,
        now: Instant,
    ) {
        for (id, _) in &waits {
            self.due.entry(*id).or_insert(now + REPORT_WAIT_AFTER);
        }
        failed.extend(waits);
        if !self.due.is_empty() {
            let mut read: BTreeSet<PartitionId> = wanted.iter().map(|(id, ..)| *id).collect();
            for (id, _) in &failed {
                read.remove(id);
            }
            self.retain(|id| !read.contains(&id));
        }
        for (id, error) in failed {
            self.failed(id, error, now);
        }
    }

    /// A partition without an owner is not fetched, so no fetch fails.
    pub(super) fn check_owner(&mut self, messages: &Messages, id: PartitionId, now: Instant) {
        if messages.router.owner_of(id).is_none()
            && let Some(topic) = messages.metadata.live_topic_name(id.topic)
        {
            self.failed(id, RequestError::no_owner(&format!("{topic}/{}", id.index)), now);
        }
    }

    /// Forgets the partitions that were read, or are no longer needed.
    pub(super) fn retain(&mut self, still_fails: impl Fn(PartitionId) -> bool) {
        self.due.retain(|id, _| still_fails(*id));
        self.reports.retain(|id, _| still_fails(*id));
    }

    pub(super) fn has_reports(&self) -> bool {
        !self.reports.is_empty()
    }

    /// The reports as topic, partition and error.
    pub(super) fn take_named(&mut self, metadata: &Metadata) -> Vec<(String, u32, RequestError)> {
        let name = |id: PartitionId| metadata.topic_name_of(id.topic).unwrap_or_default();
        self.take_reports().into_iter().map(|(id, error)| (name(id), id.index, error)).collect()
    }

    fn take_reports(&mut self) -> BTreeMap<PartitionId, RequestError> {
        std::mem::take(&mut self.reports)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    #[test]
    fn the_last_error_is_reported_every_ten_seconds_until_a_read_succeeds() {
        let (id, start) = (PartitionId { topic: TopicId(1), index: 0 }, Instant::now());
        let reported = |failures: &mut Failures, seconds: u64| {
            let error = RequestError::not_ready(&seconds.to_string());
            failures.failed(id, error.clone(), start + Duration::from_secs(seconds));
            failures.take_reports().remove(&id) == Some(error)
        };
        let mut failures = Failures::default();
        assert_eq!(
            [0, 9, 10, 19, 20].map(|at| reported(&mut failures, at)),
            [false, false, true, false, true]
        );
        failures.retain(|_| false);
        assert_eq!([30, 40].map(|at| reported(&mut failures, at)), [false, true]);
    }
}
