//! Finds bodies and extents in either kind of [`Storage`].

use std::ops::Range;

use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_partition_log::OffsetSpec;
use tidemill_record::Record;
use tidemill_types::PartitionId;

use super::Bodies;
use crate::{
    catalog::{definition::Definition, storage::Storage},
    records::unsigned,
};

/// A partition with the offsets from its log start to its end.
pub(crate) type Extent = (PartitionId, Range<u64>);

/// What this broker knows about a record without waiting.
pub(super) enum Lookup {
    /// The record, or `None` if it no longer exists.
    Known(Option<Record>),
    NeedsRead,
}

impl Bodies {
    pub(super) fn look_up(&self, storage: &Storage, id: PartitionId, offset: u64) -> Lookup {
        match storage.hosted() {
            Some(hosted) => Lookup::Known(hosted.messages.lock().get(offset)),
            None => {
                self.cache.get(id, offset).map_or(Lookup::NeedsRead, |record| Lookup::Known(Some(record)))
            }
        }
    }

    /// The current extent of each partition of a queue that this broker coordinates.
    pub(crate) async fn extents(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Vec<Result<Extent, RequestError>> {
        if let Some(hosted) = queue.storage.hosted() {
            return vec![Ok((hosted.partition(), 0..hosted.messages.lock().end()))];
        }
        let queries: Vec<_> = queue
            .partitions()
            .flat_map(|id| [(id, OffsetSpec::Earliest), (id, OffsetSpec::Latest)])
            .collect();
        let found = self.reads.partition_offsets(ctx, &queries).await;
        let extents = queue.partitions().zip(found.as_chunks().0);
        let extents: Vec<Result<Extent, RequestError>> = extents
            .map(|(id, [start, end])| Ok((id, unsigned(start.clone()?)..unsigned(end.clone()?))))
            .collect();
        self.machines.ends().note(extents.iter().flatten().map(|(id, offsets)| (*id, offsets.end)));
        extents
    }
}
