//! The counts of all queues that this broker coordinates, as of their last periodic inspection. Lists read them at no cost.

use std::collections::BTreeMap;

use tidemill_types::GroupName;
use tokio::time::Instant;

use super::Coordinator;
use crate::{
    api::{QueueAccounts, QueueStats},
    metrics::rates::Rates,
};

#[derive(Default)]
pub(super) struct Figures {
    /// With the number of consumers.
    accounts: BTreeMap<GroupName, (QueueAccounts, usize)>,
    acknowledged: Rates<GroupName, 1>,
}

impl Figures {
    pub(super) fn update(&mut self, accounts: &BTreeMap<GroupName, (QueueAccounts, usize)>, now: Instant) {
        // A queue whose total is gone or has fallen was deleted.
        let total = |all: &BTreeMap<GroupName, (QueueAccounts, usize)>, name: &GroupName| {
            all.get(name).map(|(accounts, _)| accounts.stats.acknowledged)
        };
        self.acknowledged.prune(now, |name| total(accounts, name) >= total(&self.accounts, name));
        if self.accounts == *accounts {
            return;
        }
        for (name, (current, _)) in accounts {
            // The total of a queue that has just moved here is no recent work.
            let Some((before, _)) = self.accounts.get(name) else { continue };
            if current.stats.acknowledged > before.stats.acknowledged {
                self.acknowledged.add(
                    now,
                    name.clone(),
                    [current.stats.acknowledged - before.stats.acknowledged],
                );
            }
        }
        self.accounts.clone_from(accounts);
    }

    fn rows(&self, now: Instant) -> Vec<(GroupName, QueueStats, f64)> {
        let rates = self.acknowledged.per_second(now);
        let rate = |name: &GroupName| rates.get(name).map_or(0.0, |[rate]| *rate);
        self.accounts.iter().map(|(name, (accounts, _))| (name.clone(), accounts.stats, rate(name))).collect()
    }
}

impl Coordinator {
    pub(in crate::queues) fn update_figures(&self, accounts: &BTreeMap<GroupName, (QueueAccounts, usize)>) {
        self.figures.lock().update(accounts, Instant::now());
    }

    /// Each queue here with its counts and its acknowledgements per second.
    pub(crate) fn figures(&self) -> Vec<(GroupName, QueueStats, f64)> {
        self.figures.lock().rows(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_acknowledgements_since_the_first_inspection_count_as_a_rate() {
        let (mut figures, now) = (Figures::default(), Instant::now());
        let mut rate_after = |acknowledged: u64| {
            let stats = QueueStats { acknowledged, ..QueueStats::default() };
            let accounts = QueueAccounts { stats, ..QueueAccounts::default() };
            figures.update(&BTreeMap::from([(GroupName::new("jobs").unwrap(), (accounts, 0))]), now);
            format!("{:.1}", figures.rows(now)[0].2)
        };
        assert_eq!(rate_after(1_000), "0.0");
        assert_eq!(rate_after(1_060), "2.0");
        assert_eq!(rate_after(0), "0.0", "the queue was created again");
    }
}
