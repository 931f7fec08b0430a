//! Looks brokers and the owners of partitions up in this broker's mirror of the metadata.

use tidemill_meta_client::MetaTable;
use tidemill_types::{Member, MemberRole, PartitionId, PartitionRecord};

use super::Metadata;
use crate::names::address;

/// The partition's owner, as long as the session that acquired it is live.
pub(crate) fn live_owner<'a>(p: &PartitionRecord, table: &'a MetaTable) -> Option<&'a Member> {
    let owner = p.owner?;
    table.member(owner.broker).map(AsRef::as_ref).filter(|m| m.session == Some(owner.session))
}

impl Metadata {
    /// The address of a partition's live owner, if that is another broker.
    pub(crate) fn remote_owner(&self, id: PartitionId) -> Option<String> {
        let table = self.mirror.table();
        let owner = live_owner(table.partition(id)?, &table)?;
        (owner.id != self.node.member()).then(|| address(&owner.endpoint))
    }

    pub(crate) fn other_brokers(&self) -> Vec<String> {
        let table = self.mirror.table();
        let live = table
            .members_of(MemberRole::Broker)
            .filter(|m| m.session.is_some() && m.id != self.node.member());
        live.map(|m| address(&m.endpoint)).collect()
    }
}
