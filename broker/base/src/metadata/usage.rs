//! Meters for the records of a request, which depend on the zones of the client and of the broker that has the records.

use tidemill_ledger::Locality;
use tidemill_meta_client::MetaTable;
use tidemill_types::{PartitionId, SessionId};

use super::{Metadata, live_brokers, live_owner};
use crate::{
    access::RequestContext,
    api::FetchedPartition,
    metrics::usage::{Direction, Place, UsageMeter},
};

/// The way that records take between a client and their storage.
#[derive(Clone, Copy)]
pub enum UsagePath {
    /// The client has chosen this broker for its partitions, so it can be in any zone unless it has named its own.
    Direct,
    /// Through this broker, which stands for the client, and the owner of this partition.
    Owner(PartitionId),
    /// Through this broker and the owners of both partitions. The second is that of a queue's coordinator.
    Queue(PartitionId, PartitionId),
    /// Through this broker and the one with this session, which has a temporary queue.
    Host(SessionId),
}

impl Metadata {
    /// Counts what the request's client writes or reads. It counts nothing for a forwarded request, or for the broker's own work.
    /// The caller must not hold the mirror's lock.
    pub fn usage_meter(
        &self,
        ctx: &RequestContext,
        place: Place<'_>,
        direction: Direction,
        path: UsagePath,
    ) -> UsageMeter {
        let Some(user) = ctx.billed_principal() else { return UsageMeter::default() };
        let own = self.node.config().zone.as_str();
        let owner = |table: &MetaTable, id: PartitionId| {
            let owner = table.partition(id).and_then(|partition| live_owner(partition, table));
            Locality::between(own, owner.map_or("", |broker| broker.zone.as_str()))
        };
        let locality = match path {
            UsagePath::Direct => ctx.locality,
            _ if own.is_empty() => Locality::Unknown,
            UsagePath::Owner(id) => owner(&self.mirror.table(), id),
            UsagePath::Queue(id, coordinator) => {
                let table = self.mirror.table();
                match (owner(&table, id), owner(&table, coordinator)) {
                    (Locality::SameZone, other) | (other, Locality::SameZone | Locality::Unknown) => other,
                    (_, Locality::CrossZone) => Locality::CrossZone,
                }
            }
            UsagePath::Host(session) => {
                let table = self.mirror.table();
                let host = live_brokers(&table).find(|broker| broker.session == Some(session));
                Locality::between(own, host.map_or("", |broker| broker.zone.as_str()))
            }
        };
        self.node.metrics().usage.meter(user, place, direction, locality)
    }

    /// Counts the results of a client's fetch from this broker. Adjacent partitions of a topic share a meter.
    pub fn count_fetched(
        &self,
        ctx: &RequestContext,
        partitions: &mut dyn Iterator<Item = &FetchedPartition>,
    ) {
        let (mut topic, mut meter) = ("", UsageMeter::default());
        for found in partitions.filter(|found| !found.batches.is_empty() || !found.records.is_empty()) {
            if topic != found.topic {
                topic = found.topic.as_str();
                meter = self.usage_meter(ctx, Place::Topic(topic), Direction::Read, UsagePath::Direct);
            }
            meter.count_fetched(found);
        }
    }

    /// Notes the zone that a client has named, for the metrics of usage. A name that no member has stays unknown, because the
    /// client may call this broker's zone by another name.
    pub fn note_client_zone(&self, ctx: &mut RequestContext, zone: &str) {
        ctx.locality = match Locality::between(&self.node.config().zone, zone) {
            Locality::CrossZone if self.mirror.table().members().all(|member| member.zone != zone) => {
                Locality::Unknown
            }
            locality => locality,
        };
    }
}
