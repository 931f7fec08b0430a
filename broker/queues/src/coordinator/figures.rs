//! The counts of all queues that this broker coordinates, as of their last inspection. Lists read them at no cost.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_base::{api::QueueStats, metrics::Counted};
use tidemill_types::{GroupName, own_letters};
use tokio::time::Instant;

use super::Coordinator;

impl Coordinator {
    /// Replaces the counts of some queues. `None` stands for one that is not coordinated here.
    pub(super) fn update_figures(&self, counts: BTreeMap<GroupName, Option<Counted>>) {
        let now = Instant::now();
        let mut rates = self.acknowledged.lock();
        let mut deleted = BTreeSet::new();
        let total = |counted: Counted| counted.accounts.stats.acknowledged;
        for (name, current) in counts {
            // The total of a queue that has just moved here is no recent work.
            let Some(before) = self.node.metrics().queues.series.set(&name, current) else { continue };
            match current.and_then(|current| total(current).checked_sub(total(before))) {
                Some(0) => {}
                Some(acknowledged) => rates.add(now, name, [acknowledged]),
                // A queue whose total is gone or has fallen was deleted.
                None => deleted.extend([name]),
            }
        }
        rates.prune(now, |name| !deleted.contains(name));
    }

    /// Each queue here with its counts and its acknowledgements per second.
    pub fn figures(&self) -> Vec<(GroupName, QueueStats, f64)> {
        let rates = self.acknowledged.lock().per_second(Instant::now());
        let row = |(name, counted): (GroupName, Counted)| {
            let rate = rates.get(&name).map_or(0.0, |[rate]| *rate);
            (name, counted.accounts.stats, rate)
        };
        self.node
            .metrics()
            .queues
            .series
            .all()
            .into_iter()
            .filter(|(name, _)| !own_letters::is_name(name.as_str()))
            .map(row)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::test_support::SteppedQueue;

    #[tokio::test(start_paused = true)]
    async fn only_acknowledgements_since_the_first_inspection_count_as_a_rate() {
        let coordinator = SteppedQueue::open().coordinator;
        let rate_after = |acknowledged: u64| {
            let mut counted = Counted::default();
            counted.accounts.stats.acknowledged = acknowledged;
            coordinator.update_figures(BTreeMap::from([(GroupName::new("jobs").unwrap(), Some(counted))]));
            format!("{:.1}", coordinator.figures()[0].2)
        };
        assert_eq!(rate_after(1_000), "0.0");
        assert_eq!(rate_after(1_060), "2.0");
        assert_eq!(rate_after(0), "0.0", "the queue was created again");
    }
}
