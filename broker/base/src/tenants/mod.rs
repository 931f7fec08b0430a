//! Tenants: managing them, measuring what they store, and refusing their writes at the storage limit.
//!
//! The quorum enforces the limits on partitions and queues. See `docs/protocol/tenants.md`.

mod admin;
mod queues;
mod report;
mod room;

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_metadata::FollowedTable;
use tidemill_types::{
    Revision,
    meta::{ControlAnswer, ControlQuery},
    tenant::TenantStatus,
};
use tokio::sync::watch;

pub use self::{queues::QueueSlot, report::run, room::Addition};
use crate::{
    access::RequestContext,
    error::RequestError,
    follower::{Follower, Page, Table, read_pages},
    metadata::Metadata,
    node::Node,
    ownership::Ownership,
};

/// Beyond its limit, a tenant has at least this much room for records that brokers move, such as dead letters.
const MIN_HEADROOM_BYTES: u64 = 1 << 30;

/// Where records come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client sends them. They are refused at the limit.
    Client,
    /// A broker has admitted them, or moves them out of a queue. A full tenant must be able to drain its queues, so these have
    /// headroom. It is bounded, because a cycle of redrives could grow without end.
    Broker,
}

/// The tenants as this broker last read them. They stay in use while the quorum is unreachable.
#[derive(Default)]
struct Known {
    /// The mirror's `tenants_revision` before the read.
    seen: Revision,
    all: Arc<Vec<TenantStatus>>,
    /// Those at their storage limit. Every write looks at them, and there are usually none.
    full: Vec<TenantStatus>,
}

/// Manages tenants, and enforces their limit on stored bytes.
pub struct Tenants {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    /// Its `subscribe()` reports each change of the tenants or of what they use.
    known: Follower<StoredTenants>,
    /// This broker's queues with generated names, by tenant.
    generated: Mutex<BTreeMap<String, u64>>,
}

fn refusal(status: &TenantStatus, origin: Origin) -> Option<String> {
    let (limit, used) = (status.tenant.limits.stored_bytes?, status.usage.stored_bytes);
    let has_headroom = origin == Origin::Broker && used < limit.saturating_add(limit.max(MIN_HEADROOM_BYTES));
    if has_headroom { None } else { status.tenant.refuses_records(used) }
}

struct StoredTenants {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
}

impl Table for StoredTenants {
    type Copy = Known;
    const ID: FollowedTable = FollowedTable::Tenants;
    const NAME: &'static str = "tenants";

    async fn update(&self, copy: &watch::Sender<Known>) -> Result<(), RequestError> {
        let seen = self.metadata.mirror().table().tenants_revision();
        let mut all = Vec::new();
        let apply = |answer: ControlAnswer| {
            let ControlAnswer::Tenants(found) = answer else { return Page::Unexpected };
            all = found;
            Page::Last
        };
        read_pages::<Self>(self.metadata.client(), ControlQuery::Tenants(None), apply).await?;
        let full = all.iter().filter(|status| refusal(status, Origin::Client).is_some()).cloned().collect();
        let old = copy.borrow().all.clone();
        self.node.metrics().tenants.replace(&old, &all);
        let all = Arc::new(all);
        self.node.metrics().usage.set_tenants(all.clone());
        let has_changed = old != all;
        copy.send_if_modified(|known| {
            *known = Known { seen, all, full };
            has_changed
        });
        Ok(())
    }
}

impl Tenants {
    /// Creates the part.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>, ownership: Arc<Ownership>) -> Self {
        let known = Follower::new(StoredTenants { node: node.clone(), metadata: metadata.clone() });
        Self { node, metadata, ownership, known, generated: Mutex::default() }
    }

    /// Keeps the tenants and what they use current until the broker stops.
    pub fn follow(&self) -> BoxFuture<'_, ()> {
        self.known.run(self.node.background(), self.metadata.client())
    }

    /// Fails with `TENANT_LIMIT` if a tenant of the user topic has no room for new records.
    pub fn check_storage(&self, topic: &str, origin: Origin) -> Result<(), RequestError> {
        let known = self.known.cached();
        let why = known
            .full
            .iter()
            .filter(|status| status.tenant.has_topic(topic))
            .find_map(|s| refusal(s, origin));
        why.map_or(Ok(()), |why| Err(RequestError::tenant_limit(&format!("write to topic {topic}"), &why)))
    }

    fn all(&self) -> Arc<Vec<TenantStatus>> {
        self.known.cached().all.clone()
    }

    /// Whether the mirror has reported a change that [`Self::all`] may lack.
    fn is_stale(&self) -> bool {
        let seen = self.known.cached().seen;
        self.metadata.mirror().table().tenants_revision() > seen
    }

    /// All tenants, from the quorum.
    async fn current(&self, ctx: &RequestContext) -> Result<Arc<Vec<TenantStatus>>, RequestError> {
        self.known.catch_up(ctx).await.map(|()| self.all())
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::tenant::{Tenant, TenantLimits, TenantUsage};

    use super::*;

    #[test]
    fn brokers_have_bounded_headroom_beyond_the_limit() {
        let refused = |limit_gib: u64, used_gib: u64| {
            let limits = TenantLimits { stored_bytes: Some(limit_gib << 30), ..TenantLimits::default() };
            let status = TenantStatus {
                tenant: Tenant { limits, ..Tenant::default() },
                usage: TenantUsage { stored_bytes: used_gib << 30, ..TenantUsage::default() },
                generated: Vec::new(),
            };
            [Origin::Client, Origin::Broker].map(|origin| refusal(&status, origin).is_some())
        };
        assert_eq!(
            [refused(4, 3), refused(4, 4), refused(4, 7)],
            [[false, false], [true, false], [true, false]]
        );
        assert_eq!(
            [refused(4, 8), refused(0, 0), refused(0, 1)],
            [[true, true], [true, false], [true, true]]
        );
    }
}
