//! Looks brokers and the owners of partitions up in this broker's mirror of the metadata.

use futures::future::BoxFuture;
use tidemill_ledger::Locality;
use tidemill_meta_client::{MetaTable, Session};
use tidemill_types::{ErrorCode, Member, MemberRole, PartitionId, PartitionRecord};

use super::Metadata;
use crate::{deadline::Deadline, error::RequestError, names::address};

/// The partition's owner, as long as the session that acquired it is live.
pub fn live_owner<'a>(p: &PartitionRecord, table: &'a MetaTable) -> Option<&'a Member> {
    let owner = p.owner?;
    table.member(owner.broker).map(AsRef::as_ref).filter(|m| m.session == Some(owner.session))
}

/// The brokers that have a session.
pub fn live_brokers(table: &MetaTable) -> impl Iterator<Item = &Member> {
    table.members_of(MemberRole::Broker).map(AsRef::as_ref).filter(|m: &&Member| m.session.is_some())
}

fn live_broker_at<'a>(table: &'a MetaTable, at: &str) -> Option<&'a Member> {
    // Comparing the host first avoids formatting the address of every broker.
    live_brokers(table).find(|m| at.contains(m.endpoint.host.as_str()) && address(&m.endpoint) == at)
}

impl Metadata {
    /// The address of a partition's live owner, if that is another broker.
    pub fn remote_owner(&self, id: PartitionId) -> Option<String> {
        let table = self.mirror.table();
        let owner = live_owner(table.partition(id)?, &table)?;
        (owner.id != self.node.member()).then(|| address(&owner.endpoint))
    }

    /// Whether the mirror has every binding whose creation has been confirmed. A bind waits for each broker that has a session, so
    /// that holds while the session is valid, and once the mirror has reached its beginning.
    pub fn may_route(&self) -> bool {
        let Some(session) = self.client.session().filter(Session::is_valid_now) else { return false };
        self.mirror.table().member(self.node.member()).is_some_and(|own| own.session == Some(session.id()))
    }

    /// Waits until [`Self::may_route`] holds. Returns false if the deadline passes or the broker stops first.
    pub async fn wait_until_routing(&self, deadline: Deadline) -> bool {
        let mut renewals = self.client.renewals();
        loop {
            tokio::select! {
                biased;
                may_route = self.wait_until(deadline, || self.may_route()) => return may_route,
                Ok(()) = renewals.changed() => {}
            }
        }
    }

    /// A future that resolves with `SESSION_EXPIRED` when this broker's current session ends. Its temporary queues and its
    /// consumers end with that session, so a front closes the connections that may have some.
    ///
    /// # Errors
    /// `NOT_READY` while it has no session.
    pub fn session_end(&self) -> Result<BoxFuture<'static, RequestError>, RequestError> {
        let session = self.client.session().filter(|session| session.is_lost().is_none());
        let session =
            session.ok_or_else(|| RequestError::not_ready("it has no session with the metadata quorum"))?;
        Ok(Box::pin(async move {
            let _why = session.lost().await;
            RequestError::new(
                ErrorCode::SessionExpired,
                "this broker's session with the metadata quorum has ended",
            )
        }))
    }

    /// Counts bytes that this broker exchanges with the broker at `peer`, by whether they cross zones.
    pub(crate) fn count_forwarded(&self, peer: &str, bytes: usize) {
        let table = self.mirror.table();
        let broker = live_broker_at(&table, peer);
        let locality = Locality::between(&self.node.config().zone, broker.map_or("", |m| m.zone.as_str()));
        self.node.metrics().zones.forward.add(locality, bytes);
    }

    /// Whether a broker with a session has this address.
    #[must_use]
    pub fn is_live_broker(&self, at: &str) -> bool {
        live_broker_at(&self.mirror.table(), at).is_some()
    }

    /// The address at which other brokers reach this one, while it has a session.
    pub(crate) fn own_address(&self) -> Option<String> {
        let table = self.mirror.table();
        table.member(self.node.member()).filter(|own| own.session.is_some()).map(|own| address(&own.endpoint))
    }

    /// The addresses of the live brokers that follow this one in the order of ids, which wraps around. Each broker so gets
    /// different ones.
    pub(crate) fn next_brokers(&self, max: usize) -> Vec<String> {
        let (table, me) = (self.mirror.table(), self.node.member());
        let mut live: Vec<_> = live_brokers(&table).filter(|m| m.id != me).collect();
        live.sort_by_key(|m| (m.id < me, m.id));
        live.iter().take(max).map(|m| address(&m.endpoint)).collect()
    }

    /// The addresses of the other brokers that have a session.
    pub fn other_brokers(&self) -> Vec<String> {
        self.named_other_brokers().into_iter().map(|(_, address)| address).collect()
    }

    /// Their names and addresses.
    pub fn named_other_brokers(&self) -> Vec<(String, String)> {
        let table = self.mirror.table();
        let others = live_brokers(&table).filter(|m| m.id != self.node.member());
        others.map(|m| (m.name.clone(), address(&m.endpoint))).collect()
    }
}
