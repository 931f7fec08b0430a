//! Writes that keep taking seconds.

use tidemill_broker_base::api::HealthReason as Reason;
use tidemill_ledger::SlowWrites;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
    shared::is_in_use,
};

impl Diagnostics {
    pub(super) fn slow_writes(&self) -> Vec<Finding> {
        let mut series = self.ownership.logs().ledgers.slow_writes();
        let table = self.metadata.mirror().table();
        series.retain(|slow| slow.partition.is_none_or(|id| is_in_use(&table, id.topic)));
        findings(&series)
    }
}

/// Partitions are named only while some of the broker's writes are fast.
fn findings(series: &[SlowWrites]) -> Vec<Finding> {
    let finding = |slow: &SlowWrites| {
        let subject = slow.partition.map_or(Subject::ThisBroker, Subject::Partition);
        let detail = format!("the bookies needed {:.1} s for the last one", slow.latency.as_secs_f64());
        Finding::new(Reason::SlowWrites, subject, "has slow writes").with_detail(detail).lasting(slow.lasted)
    };
    let mut findings: Vec<Finding> = series.iter().map(finding).filter(Finding::counts).collect();
    if findings.iter().any(|finding| finding.subject == Subject::ThisBroker) {
        findings.retain(|finding| finding.subject == Subject::ThisBroker);
    }
    findings
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidemill_types::{PartitionId, TopicId};

    use super::*;

    #[test]
    fn a_lasting_series_of_the_whole_broker_stands_for_its_partitions() {
        let messages = |broker_s, partition_s| {
            let slow = |partition, lasted| SlowWrites {
                partition,
                latency: Duration::from_secs(7),
                lasted: Duration::from_secs(lasted),
            };
            let partition = PartitionId { topic: TopicId(1), index: 3 };
            let found = findings(&[slow(None, broker_s), slow(Some(partition), partition_s)]);
            found.iter().map(|f| f.message("b", |_| Some("orders".to_owned()))).collect::<Vec<_>>()
        };
        let text = "has slow writes: the bookies needed 7.0 s for the last one";
        assert_eq!(messages(19, 19), [""; 0]);
        assert_eq!(messages(19, 20), [format!("partition orders/3 {text}")]);
        assert_eq!(messages(20, 20), [format!("broker b {text}")]);
    }
}
