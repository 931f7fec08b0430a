//! Reserves the memory of a response whose size follows the cluster and not the request, before it is built.

use futures::future::BoxFuture;
use tidemill_types::{MemberRole, TopicName};

use super::Metadata;
use crate::{access::RequestContext, error::RequestError, memory::Charge};

/// A topic, queue or exchange with its settings, as the core describes it and as a front converts and encodes it.
const OBJECT_BYTES: usize = 3 << 10;
/// The same for a partition or a binding.
const ITEM_BYTES: usize = 512;
/// A text is copied when it is described, converted and encoded.
const TEXT_COPIES: usize = 3;
/// A list of groups or transactions takes less than one part in this many of their state.
const STATE_PER_LISTED_BYTE: u64 = 4;
/// Smaller lists never wait, so that clients find their partitions while large lists are being built.
const UNCHARGED_BYTES: usize = 128 << 10;

impl Metadata {
    /// An estimate of the memory that it takes to build a list of any kind of object in the cluster.
    #[must_use]
    pub fn listing_bytes(&self) -> usize {
        let (table, pools) = (self.mirror.table(), self.node.pools());
        let (objects, bindings, partitions) = super::footprint::counts(&table);
        let brokers = table.members_of(MemberRole::Broker).count() as u64;
        drop(table);
        // The other brokers coordinate about as much as this one.
        let state = (pools.groups.used() + pools.transactional_ids.used()) * brokers / STATE_PER_LISTED_BYTE;
        (objects * OBJECT_BYTES + (bindings + partitions) * ITEM_BYTES)
            .saturating_add(usize::try_from(state).unwrap_or(usize::MAX))
    }

    /// The same for a description of the named topics, or of all if there are no names.
    #[must_use]
    pub fn description_bytes<'a>(&self, names: impl ExactSizeIterator<Item = &'a str>) -> usize {
        if names.len() == 0 {
            return self.listing_bytes();
        }
        let table = self.mirror.table();
        let topics = names.filter_map(|name| table.topic_by_name(&TopicName::new(name).ok()?));
        topics.map(|topic| OBJECT_BYTES + topic.partitions as usize * ITEM_BYTES).sum()
    }

    /// The same for a list of bindings, which starts from all exchanges.
    #[must_use]
    pub fn binding_list_bytes(&self) -> usize {
        let (exchanges, bindings) = self.mirror.table().routing().counts();
        exchanges * OBJECT_BYTES + bindings * ITEM_BYTES
    }

    /// The same for the list of virtual hosts and their policies.
    #[must_use]
    pub fn policy_list_bytes(&self) -> usize {
        let table = self.mirror.table();
        let hosts = table.routing().virtual_hosts().iter();
        hosts.map(|host| (1 + host.policies.len()) * OBJECT_BYTES + host.size() * TEXT_COPIES).sum()
    }

    /// Waits for the memory to build a list. The caller keeps it until the encoded response is charged, and holds no other such
    /// charge. A list that is larger than the pool runs alone.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room before the deadline.
    pub fn reserve_listing<'a>(
        &'a self,
        ctx: &'a RequestContext,
        bytes: usize,
    ) -> BoxFuture<'a, Result<Charge, RequestError>> {
        Box::pin(async move {
            // The broker that forwards a request has reserved its list. Two that waited for each other would deadlock.
            if bytes <= UNCHARGED_BYTES || ctx.forwarded {
                return Ok(Charge::default());
            }
            let pool = &self.node.pools().listings;
            let bytes = bytes.min(usize::try_from(pool.capacity()).unwrap_or(usize::MAX));
            let charge = ctx.deadline.bound(pool.charge(None, bytes)).await;
            charge.map_err(|_| RequestError::overloaded("other large lists use the broker's memory"))
        })
    }
}
