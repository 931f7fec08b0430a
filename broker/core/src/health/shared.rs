//! The failures that follow from the metadata, and so are the same on every broker.

use tidemill_broker_base::{api::HealthReason as Reason, metadata::live_owner};
use tidemill_meta_client::MetaTable;
use tidemill_types::{BookieState, MemberRole, PartitionId, Replication, TopicId};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

impl Diagnostics {
    pub(super) fn shared_findings(&self) -> Vec<Finding> {
        let logs = self.ownership.logs();
        let bookies = logs.meta.bookies().borrow().clone();
        let with_headroom = bookies.iter().filter(|b| b.live && logs.ledgers.has_headroom(b)).count();
        let mut findings = unwritable_topics(&self.metadata.mirror().table(), with_headroom);
        if self.offload.is_restored() {
            findings.extend(topics_with_too_few_bookies(&self.metadata.mirror().table()));
        }
        let ownerless = without_owner(&self.metadata.mirror().table());
        let no_owner = |id| Finding::new(Reason::NoOwner, Subject::Partition(id), "has no owner");
        findings.extend(self.lastingly_ownerless(ownerless).into_iter().map(no_owner));
        findings.extend(self.lasting(self.shared_suspects()));
        findings.extend(self.stopped_mirror_topics());
        findings
    }

    /// What is normal for a moment, and a failure if it lasts.
    pub(super) fn shared_suspects(&self) -> Vec<Finding> {
        let mut suspects = Vec::new();
        if self.groups.restoring.is_pending() {
            let text = "does not serve some groups until their restored offsets are stored";
            suspects.push(Finding::new(Reason::RestorePending, Subject::Cluster, text));
        }
        suspects
    }
}

/// Whether clients can use the topic.
pub(super) fn is_in_use(table: &MetaTable, topic: TopicId) -> bool {
    table.topic(topic).is_some_and(|topic| !topic.deleting) && !table.is_tombstone(topic)
}

/// The partitions in use that have no live owner, in order.
pub(super) fn without_owner(table: &MetaTable) -> Vec<PartitionId> {
    if table.all_partitions_are_owned() {
        return Vec::new();
    }
    let orphans =
        table.partitions().filter(|p| live_owner(p, table).is_none() && is_in_use(table, p.id.topic));
    orphans.map(|p| p.id).collect()
}

/// The numbers of live bookies.
#[derive(Clone, Copy)]
struct Bookies {
    writable: usize,
    full: usize,
    /// Those of the full ones that still take writes which free space.
    with_headroom: usize,
}

impl Bookies {
    /// The reason and its explanation, if a topic with this ack quorum cannot be written.
    fn refusal(self, needed: usize, is_internal: bool) -> Option<(Reason, &'static str)> {
        let usable = self.writable + if is_internal { self.with_headroom } else { 0 };
        if usable >= needed {
            None
        } else if self.writable + self.full < needed {
            Some((Reason::NotEnoughBookies, "too few bookies are available"))
        } else if is_internal {
            Some((Reason::NoHeadroom, "the bookies' disks have no room even for the writes of consumers"))
        } else {
            Some((Reason::DiskFull, "the bookies' disks are full"))
        }
    }
}

/// Idle topics count too: their next write would fail.
fn unwritable_topics(table: &MetaTable, with_headroom: usize) -> Vec<Finding> {
    let live = || table.members_of(MemberRole::Bookie).filter(|bookie| bookie.session.is_some());
    let writable = live().filter(|bookie| bookie.is_writable_bookie()).count();
    let full = live().filter(|bookie| bookie.state == BookieState::Ro).count();
    let bookies = Bookies { writable, full, with_headroom };
    let mut findings = Vec::new();
    for topic in table.topics() {
        let needed = usize::from(topic.config.replication.ack_quorum);
        if let Some((reason, why)) = bookies.refusal(needed, topic.name.is_internal())
            && is_in_use(table, topic.id)
        {
            let detail = format!("{why} ({writable} writable, {needed} required)");
            findings.push(
                Finding::new(reason, Subject::Topic(topic.id), "cannot be written").with_detail(detail),
            );
        }
    }
    findings
}

/// The topics that can be written, but not with all their replicas. A restore brings them from a larger cluster.
fn topics_with_too_few_bookies(table: &MetaTable) -> Vec<Finding> {
    let is_gone = |state| matches!(state, BookieState::Lost | BookieState::Retired);
    let bookies = table.members_of(MemberRole::Bookie).filter(|bookie| !is_gone(bookie.state)).count();
    let mut findings = Vec::new();
    for topic in table.topics().filter(|topic| is_in_use(table, topic.id)) {
        let Replication { copies, ack_quorum } = topic.config.replication;
        if (usize::from(ack_quorum)..usize::from(copies)).contains(&bookies) {
            let text =
                format!("has a replication factor of {copies}, but the cluster has only {bookies} bookies");
            findings.push(Finding::new(Reason::NotEnoughBookies, Subject::Topic(topic.id), text));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disks_stop_internal_topics_only_without_headroom() {
        let reasons = |writable, full, with_headroom| {
            let bookies = Bookies { writable, full, with_headroom };
            [false, true].map(|is_internal| bookies.refusal(2, is_internal).map(|(reason, _)| reason))
        };
        assert_eq!(reasons(2, 1, 0), [None, None]);
        assert_eq!(reasons(1, 2, 1), [Some(Reason::DiskFull), None]);
        assert_eq!(reasons(0, 3, 1), [Some(Reason::DiskFull), Some(Reason::NoHeadroom)]);
        assert_eq!(reasons(0, 1, 1), [Some(Reason::NotEnoughBookies); 2]);
    }
}
