//! The operations of a partition log that concern transactions (`docs/protocol/transactions.md`).

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_transaction::{Isolation, Marker, OpenTransaction, Producer};
use tidemill_types::Offset;

use super::PartitionLog;
use crate::{
    FetchError, ListedOffset, LogState, OffsetSpec, ProduceError, ReadResult, producers::ProducerSummary,
};

impl PartitionLog {
    /// [`Self::read`] with a choice of isolation.
    ///
    /// # Errors
    /// [`FetchError`].
    pub fn read_with(
        self: &Arc<Self>,
        offset: Offset,
        max_bytes: usize,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<ReadResult, FetchError>> {
        Box::pin(self.read_watched(offset, max_bytes, isolation, false))
    }

    /// [`Self::read_with`] for a consumer that accepts merged batches. A packed block that fits may come back as one batch without
    /// a producer, which costs no work for each record. A series comes back as one element too, whose bytes are several compressed
    /// batches at consecutive offsets. None of them is transactional.
    ///
    /// # Errors
    /// [`FetchError`].
    pub fn read_merged(
        self: &Arc<Self>,
        offset: Offset,
        max_bytes: usize,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<ReadResult, FetchError>> {
        Box::pin(self.read_watched(offset, max_bytes, isolation, true))
    }

    /// [`Self::list_offset`] with a choice of isolation.
    ///
    /// # Errors
    /// [`FetchError`].
    pub fn list_offset_with(
        self: &Arc<Self>,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<Option<ListedOffset>, FetchError>> {
        Box::pin(async move { self.reader().list_visible_offset(spec, isolation).await })
    }

    /// The first offset of the oldest open transaction, or else the high watermark. It is 0 during a takeover.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        self.appender.last_stable_offset()
    }

    /// Waits until the last stable offset is above `offset`, or the log has stopped.
    pub async fn wait_for_stable(&self, offset: Offset) {
        self.wait_for_visible(offset, Isolation::ReadCommitted).await;
    }

    /// Waits until a read at `offset` with this isolation makes progress, or the log has stopped.
    pub async fn wait_for_visible(&self, offset: Offset, isolation: Isolation) {
        let visible = || {
            self.high_watermark() > offset
                && (isolation == Isolation::ReadUncommitted || self.last_stable_offset() > offset)
        };
        self.appender
            .wait_for_phase(|s| visible() || matches!(s, LogState::Closed | LogState::Dropped))
            .await;
    }

    /// Whether transactional batches of `producer` are accepted now. If not, ask its coordinator and call [`Self::grant`].
    #[must_use]
    pub fn admits(&self, producer: Producer) -> bool {
        self.appender.with_transactions(|t, _| t.is_some_and(|t| t.admits(producer)))
    }

    /// The coordinator has confirmed that the producer's transaction `number` includes this partition. Its batches are accepted
    /// until its marker arrives, and not at all if the marker has arrived already.
    ///
    /// # Errors
    /// [`ProduceError::NotOwner`], [`ProduceError::Overloaded`].
    pub fn grant(&self, producer: Producer, number: u64) -> BoxFuture<'_, Result<(), ProduceError>> {
        Box::pin(async move { self.appender.grant(producer, number).await })
    }

    /// Ends a transaction in this partition, and returns once that is durable. Repeating it changes nothing.
    ///
    /// # Errors
    /// [`ProduceError`]; the caller retries.
    pub fn write_marker(&self, marker: Marker) -> BoxFuture<'_, Result<(), ProduceError>> {
        Box::pin(async move {
            self.appender.append_marker(|t| (!t.has_marker(marker)).then_some(marker)).await.map(drop)
        })
    }

    /// Aborts a transaction for which the coordinator will send no marker. Returns false if it has ended meanwhile.
    ///
    /// # Errors
    /// [`ProduceError`].
    pub fn abort_orphan(&self, orphan: OpenTransaction) -> BoxFuture<'_, Result<bool, ProduceError>> {
        Box::pin(async move { self.appender.append_marker(|t| t.marker_for_orphan(orphan)).await })
    }

    /// The transactions that hold back the last stable offset.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.appender.with_transactions(|t, _| t.iter().flat_map(|t| t.open_transactions()).collect())
    }

    /// At most `max` idempotent and transactional producers, those with an open transaction first.
    #[must_use]
    pub fn producers(&self, max: usize) -> Vec<ProducerSummary> {
        self.appender.producers(max)
    }
}
