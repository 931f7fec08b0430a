//! What keeps mirrors from copying, as far as this broker knows without a request.

use tidemill_broker_base::api::{MirrorProblem, MirrorProblemKind};
use tidemill_types::{
    PartitionId, TopicId,
    mirror::{MirrorState, StopReason},
};

use super::Mirrors;

impl Mirrors {
    /// The mirrors that this broker leads and whose source it cannot reach, each with the error.
    pub(crate) fn unreachable_sources(&self) -> Vec<(String, MirrorProblem)> {
        let (work, table, mut found) = (self.work.borrow().clone(), self.last_table(), Vec::new());
        for mirror in work.iter().filter(|work| work.led_topics.is_some()).map(|work| &work.record) {
            let Some(Err(why)) = self.contact(mirror) else { continue };
            let topics = self.topics_of(&table, &mirror.name);
            // After a failover the source may be gone for good.
            let is_finished = !topics.is_empty()
                && topics.iter().all(|topic| matches!(topic.copy.state, MirrorState::Promoted(_)));
            if !is_finished {
                found.push((mirror.name.clone(), why));
            }
        }
        found
    }

    /// The mirrors that this broker leads and that cannot continue a local topic, each with the first reason.
    pub(crate) fn refused_topics(&self) -> Vec<(String, StopReason)> {
        let reason = |problem: &MirrorProblem| match problem.kind {
            MirrorProblemKind::Stopped(reason) => Some(reason),
            _ => None,
        };
        let leads = self.leads.lock();
        leads
            .iter()
            .filter_map(|(name, lead)| Some((name.clone(), lead.topic_problems.iter().find_map(reason)?)))
            .collect()
    }

    /// This broker's partitions whose last attempt to copy failed, each with its mirror.
    pub(crate) fn failing_partitions(&self) -> Vec<(String, PartitionId)> {
        if self.progress.lock().values().all(|(_, progress)| progress.error.is_none()) {
            return Vec::new();
        }
        let (work, mut found) = (self.work.borrow().clone(), Vec::new());
        for work in work.iter() {
            for partition in &work.partitions {
                if let Some((_, Some(_))) = self.partition_status(partition) {
                    found.push((work.record.name.clone(), partition.log.id()));
                }
            }
        }
        found
    }

    /// The stopped topics of all mirrors, each with its mirror.
    pub(crate) fn stopped_topics(&self) -> Vec<(String, TopicId, StopReason)> {
        let (table, mut found) = (self.last_table(), Vec::new());
        let metadata = self.metadata.mirror().table();
        for copy in table.topics.values() {
            if let (MirrorState::Stopped { reason, .. }, Some(mirror)) = (&copy.state, &copy.mirror)
                && metadata.topic(copy.topic).is_some()
                && !metadata.is_tombstone(copy.topic)
            {
                found.push((mirror.clone(), copy.topic, *reason));
            }
        }
        found.sort_by(|a, b| a.0.cmp(&b.0));
        found
    }
}
