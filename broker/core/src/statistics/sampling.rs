//! Samples this broker's counters. It sends no request, and reads only what is in memory.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_broker_topics::groups::figures::CommittedSums;
use tidemill_partition_log::OFFSETS_GIVEN_UP;
use tidemill_runtime::background::Next;
use tidemill_types::{Epoch, GroupName, PartitionId, TopicId};
use tokio::time::Instant;

use super::{
    Statistics,
    history::{INTERVAL, Totals},
};

/// The epoch of each log that has acknowledged something, with its records and bytes.
type Acknowledged = BTreeMap<PartitionId, (Epoch, u32, u64)>;

/// What the last sample has seen.
struct Sampled {
    at: Instant,
    stored_records: i64,
    committed: CommittedSums,
    produced: u64,
    acknowledged: Acknowledged,
}

/// Runs until the broker stops.
pub(crate) async fn run(statistics: Arc<Statistics>) {
    let last = Sampled {
        at: Instant::now(),
        stored_records: 0,
        committed: CommittedSums::new(),
        produced: 0,
        acknowledged: Acknowledged::new(),
    };
    let task = statistics.node.background().task("statistics").first_after(INTERVAL);
    let samples = task.run_with((&*statistics, last), |(statistics, last)| Box::pin(statistics.sample(last)));
    futures::future::join(samples, statistics.export_sizes()).await;
}

impl Statistics {
    async fn sample(&self, last: &mut Sampled) -> Next {
        let now = Instant::now();
        self.history.lock().record(self.totals(), now - last.at);
        last.at = now;
        let step = (now - self.started + INTERVAL / 2).as_secs() / INTERVAL.as_secs();
        self.sample_backlogs(step);
        self.sample_usage(now);
        let metrics = self.node.metrics();
        let total = metrics.produce_records.get() + metrics.mirrors.records.get();
        if total != last.produced {
            last.produced = total;
            last.acknowledged = self.sample_writes(&last.acknowledged, now);
        }
        self.latest.clear();
        let others = self.metadata.named_other_brokers();
        self.last_seen.lock().record(others.into_iter().map(|(name, _)| name), now);
        let current = self.groups.stored_records();
        if current != last.stored_records {
            let sums = self.groups.committed_sums().await;
            for (key, records) in progress(&last.committed, &sums) {
                self.commits.lock().add(now, key, [records]);
            }
            last.stored_records = current;
            last.committed = sums;
        }
        self.prune(&last.committed, now);
        // The samples stay one interval apart, however long each takes.
        Next::After(
            Duration::from_secs((step + 1) * INTERVAL.as_secs()).saturating_sub(self.started.elapsed()),
        )
    }

    /// Forgets deleted topics and groups.
    fn prune(&self, committed: &CommittedSums, now: Instant) {
        self.commits.lock().prune(now, |key| committed.contains_key(key));
        let table = self.metadata.mirror().table();
        self.writes.lock().prune(now, |topic| table.topic(*topic).is_some());
    }

    fn totals(&self) -> Totals {
        let metrics = self.node.metrics();
        Totals {
            amounts: [metrics.produce_records.get(), metrics.produce_bytes.get(), metrics.fetch_bytes.get()],
            latency: metrics.write_latencies.counts(),
        }
    }

    /// Adds to the topics' rates what their logs have acknowledged since `before`, so that a write itself need not.
    fn sample_writes(&self, before: &Acknowledged, now: Instant) -> Acknowledged {
        let mut current = Acknowledged::new();
        for log in self.ownership.owned().logs() {
            let (records, bytes) = log.acknowledged();
            if bytes > 0 {
                current.insert(log.id(), (log.epoch(), records, bytes));
            }
        }
        let mut rates = self.writes.lock();
        for (topic, amounts) in written(before, &current) {
            rates.add(now, topic, amounts);
        }
        current
    }
}

/// The records and the bytes that each log has gained. A log of a new epoch starts at zero.
fn written(before: &Acknowledged, now: &Acknowledged) -> Vec<(TopicId, [u64; 2])> {
    let mut gains = Vec::new();
    for (id, &(epoch, records, bytes)) in now {
        let (old_records, old_bytes) = match before.get(id) {
            Some(&(old_epoch, old_records, old_bytes)) if old_epoch == epoch => (old_records, old_bytes),
            _ => (0, 0),
        };
        if bytes > old_bytes {
            gains.push((id.topic, [u64::from(records.wrapping_sub(old_records)), bytes - old_bytes]));
        }
    }
    gains
}

/// How far each group has advanced in each topic. A first commit says nothing about that, and neither does a jump over the
/// offsets that a forced close skips.
fn progress(before: &CommittedSums, now: &CommittedSums) -> Vec<((GroupName, TopicId), u64)> {
    let mut advanced = Vec::new();
    for (key, (count, sum)) in now {
        if let Some((earlier_count, earlier_sum)) = before.get(key)
            && earlier_count == count
        {
            let records = sum.wrapping_sub(*earlier_sum);
            if (1..OFFSETS_GIVEN_UP / 2).contains(&records) {
                advanced.push((key.clone(), records.unsigned_abs()));
            }
        }
    }
    advanced
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_counted_across_a_wrap_and_a_new_epoch() {
        let topic = TopicId(1);
        let log = |epoch: Epoch, records: u32, bytes: u64| {
            Acknowledged::from([(PartitionId { topic, index: 0 }, (epoch, records, bytes))])
        };
        let before = log(Epoch(1), u32::MAX, 900);
        assert!(written(&before, &before).is_empty());
        assert_eq!(written(&before, &log(Epoch(1), 4, 950)), [(topic, [5, 50])]);
        assert_eq!(written(&before, &log(Epoch(2), 4, 70)), [(topic, [4, 70])]);
    }

    #[test]
    fn only_offsets_that_advance_are_progress() {
        let key = (GroupName::new("g").unwrap(), TopicId(1));
        let sums = |count: usize, sum: i64| CommittedSums::from([(key.clone(), (count, sum))]);
        assert_eq!(progress(&sums(2, 100), &sums(2, 130)), [(key.clone(), 30)]);
        for (before, now) in [
            (CommittedSums::new(), sums(2, 100)),
            (sums(2, 100), sums(3, 900)),
            (sums(2, 100), sums(2, 0)),
            (sums(2, 100), sums(2, 100 + OFFSETS_GIVEN_UP)),
        ] {
            assert!(progress(&before, &now).is_empty(), "{now:?}");
        }
    }
}
