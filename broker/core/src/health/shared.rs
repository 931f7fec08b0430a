//! The failures that follow from the metadata, and so are the same on every broker.

use tidemill_meta_client::MetaTable;
use tidemill_types::{BookieState, MemberRole, TopicId};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};
use crate::metadata::live_owner;

impl Diagnostics {
    pub(super) fn shared_findings(&self) -> Vec<Finding> {
        let mut findings = unwritable_topics(&self.metadata.mirror().table());
        findings.extend(self.lasting(self.shared_suspects()));
        findings
    }

    /// What is normal for a moment, and a failure if it lasts.
    pub(super) fn shared_suspects(&self) -> Vec<Finding> {
        let mut suspects = without_owner(&self.metadata.mirror().table());
        if self.groups.is_restoring() {
            let text = "does not serve some groups until their restored offsets are stored";
            suspects.push(Finding::new("RestorePending", Subject::Cluster, text));
        }
        suspects
    }
}

/// Whether clients can use the topic.
pub(super) fn is_in_use(table: &MetaTable, topic: TopicId) -> bool {
    table.topic(topic).is_some_and(|topic| !topic.deleting) && !table.is_tombstone(topic)
}

fn without_owner(table: &MetaTable) -> Vec<Finding> {
    let orphans =
        table.partitions().filter(|p| live_owner(p, table).is_none() && is_in_use(table, p.id.topic));
    orphans.map(|p| Finding::new("NoOwner", Subject::Partition(p.id), "has no owner")).collect()
}

/// Idle topics count too: their next write would fail.
fn unwritable_topics(table: &MetaTable) -> Vec<Finding> {
    let live = || table.members_of(MemberRole::Bookie).filter(|bookie| bookie.session.is_some());
    let writable = live().filter(|bookie| bookie.is_writable_bookie()).count();
    let full = live().filter(|bookie| bookie.state == BookieState::Ro).count();
    let mut findings = Vec::new();
    for topic in table.topics() {
        let needed = usize::from(topic.config.replication.ack_quorum);
        if writable < needed && is_in_use(table, topic.id) {
            let (reason, why) = if writable + full >= needed {
                ("DiskFull", "the bookies' disks are full")
            } else {
                ("NotEnoughBookies", "too few bookies are available")
            };
            let text = format!("cannot be written: {why} ({writable} writable, {needed} required)");
            findings.push(Finding::new(reason, Subject::Topic(topic.id), text));
        }
    }
    findings
}
