//! The consumer group lag metrics.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicI64},
};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};

use super::declare::declare_metrics;

/// Which partition of which group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, EncodeLabelSet)]
pub struct LagLabels {
    /// The group's name.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    group: String,
}

declare_metrics! {
    /// The metrics. Clones share the values.
    pub struct LagMetrics {
        lag: Family<LagLabels, Gauge<i64, AtomicI64>> => "group_lag",
            "Records between a group's committed offset and the end of the partition";
        omitted: Gauge => "group_lag_omitted",
            "Group partitions left out of the lag metric because of the series limit";
        stalled: Family<GroupLabel, Gauge<i64, AtomicI64>> => "group_stalled" in Seconds,
            "Longest time for which a member has made no progress in a partition that has lag and is not paused";
        failures: Family<GroupLabel, Gauge<i64, AtomicI64>> => "group_worst_record_failures",
            "Failures of the record that has failed most often, by errors or crashes, in a partition that is not paused";
        expiring: Family<GroupLabel, Gauge<i64, AtomicI64>> => "group_expiring_records",
            "Records that a group has not read, and that have used 80% of their retention time or size";
        lost: Family<GroupLabel, Counter> => "group_lost_records",
            "Records that were deleted before a group read them";
        paused: Family<GroupLabel, Gauge<i64, AtomicI64>> => "group_paused",
            "1 for each group or queue that is paused";
        paused_groups: Arc<Mutex<BTreeSet<String>>>;
        exported: Arc<Mutex<BTreeSet<LagLabels>>>;
        stalled_groups: Arc<Mutex<BTreeSet<String>>>;
        overtaken_groups: Arc<Mutex<BTreeSet<String>>>;
    }
}

impl LagMetrics {
    /// Replaces all series.
    pub fn replace(&self, now: BTreeMap<LagLabels, i64>, omitted: usize) {
        let mut exported = self.exported.lock();
        for gone in exported.iter().filter(|l| !now.contains_key(*l)) {
            self.lag.remove(gone);
        }
        for (labels, lag) in &now {
            self.lag.get_or_create(labels).set(*lag);
        }
        *exported = now.into_keys().collect();
        self.omitted.set(i64::try_from(omitted).unwrap_or(i64::MAX));
    }

    /// Replaces the expiring records and the total of lost records of all groups that have any.
    pub fn replace_losses(&self, expiring: BTreeMap<String, u64>, lost: BTreeMap<String, u64>) {
        let mut exported = self.overtaken_groups.lock();
        for group in exported.iter() {
            let label = GroupLabel { group: group.clone() };
            if !expiring.contains_key(group) {
                self.expiring.remove(&label);
            }
            if !lost.contains_key(group) {
                self.lost.remove(&label);
            }
        }
        *exported = expiring.keys().chain(lost.keys()).cloned().collect();
        for (group, records) in expiring {
            self.expiring
                .get_or_create(&GroupLabel { group })
                .set(i64::try_from(records).unwrap_or(i64::MAX));
        }
        for (group, total) in lost {
            let counter = self.lost.get_or_create(&GroupLabel { group });
            counter.inc_by(total.saturating_sub(counter.get()));
        }
    }

    /// Replaces the groups and queues that are paused.
    pub fn replace_paused(&self, now: BTreeSet<String>) {
        let mut exported = self.paused_groups.lock();
        for gone in exported.difference(&now) {
            self.paused.remove(&GroupLabel { group: gone.clone() });
        }
        for group in &now {
            self.paused.get_or_create(&GroupLabel { group: group.clone() }).set(1);
        }
        *exported = now;
    }

    /// Replaces the stalls of all groups, in seconds, each with the failures of its worst record.
    pub fn replace_stalls(&self, now: BTreeMap<String, (i64, i64)>) {
        let mut exported = self.stalled_groups.lock();
        for gone in exported.iter().filter(|group| !now.contains_key(*group)) {
            self.stalled.remove(&GroupLabel { group: gone.clone() });
            self.failures.remove(&GroupLabel { group: gone.clone() });
        }
        for (group, (seconds, failures)) in &now {
            self.failures.get_or_create(&GroupLabel { group: group.clone() }).set(*failures);
            self.stalled.get_or_create(&GroupLabel { group: group.clone() }).set(*seconds);
        }
        *exported = now.into_keys().collect();
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;

    use super::*;

    fn labels(group: &str, partition: u32) -> LagLabels {
        LagLabels { group: group.into(), topic: "t".into(), partition }
    }

    #[test]
    fn series_come_and_go_with_what_is_there() {
        let m = LagMetrics::default();
        let mut r = Registry::default();
        m.fill(&mut r);
        let text = |r: &Registry| {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, r).unwrap();
            text
        };
        m.replace(BTreeMap::from([(labels("a", 0), 3), (labels("b", 7), 0)]), 2);
        let first = text(&r);
        assert!(first.contains(r#"group_lag{group="a",topic="t",partition="0"} 3"#), "{first}");
        assert!(first.contains(r#"group_lag{group="b",topic="t",partition="7"} 0"#), "{first}");
        assert!(first.contains("group_lag_omitted 2"), "{first}");
        m.replace(BTreeMap::from([(labels(r#"b"\"#, 0), 1)]), 0);
        assert!(text(&r).contains(r#"group_lag{group="b\"\\",topic="t""#), "{}", text(&r));
        m.replace(BTreeMap::from([(labels("a", 0), 1)]), 0);
        let second = text(&r);
        assert!(second.contains(r#"group_lag{group="a",topic="t",partition="0"} 1"#), "{second}");
        assert!(!second.contains(r#"group="b"#), "{second}");

        m.replace_stalls(BTreeMap::from([("a".to_owned(), (45, 6))]));
        assert!(text(&r).contains(r#"group_worst_record_failures{group="a"} 6"#), "{}", text(&r));
        assert!(text(&r).contains(r#"group_stalled_seconds{group="a"} 45"#), "{}", text(&r));
        m.replace_stalls(BTreeMap::new());
        assert!(!text(&r).contains("group_stalled_seconds{"), "{}", text(&r));
    }
}
