//! Guards and markers. Each is checked and applied in one step under the appender's lock, like a produce request.

use std::sync::Arc;

use tidemill_record::Batch;
use tidemill_transaction::{Marker, PartitionTransactions, Producer};
use tidemill_types::Offset;
use tokio::sync::oneshot;

use super::{
    Appender,
    state::{Request, State},
};
use crate::{
    LogState, ProduceError, WriteMode,
    partition::pending::ProduceHandle,
    producers::{ProducerSummary, encode_marker},
};

/// What a marker counts for in the in-flight budget.
const MARKER_BYTES: usize = 128;

impl Appender {
    /// Reads the transaction state, if there is one, and the high watermark that it reflects.
    pub(in crate::partition) fn with_transactions<T>(
        &self,
        read: impl FnOnce(Option<&PartitionTransactions>, Offset) -> T,
    ) -> T {
        let mut state = self.state.lock();
        let high_watermark = self.tail.high_watermark();
        let mut transactions = state.producers.transactions();
        if let Some(transactions) = &mut transactions {
            transactions.advance(high_watermark);
        }
        read(transactions.as_deref(), high_watermark)
    }

    pub(in crate::partition) fn last_stable_offset(&self) -> Offset {
        self.with_transactions(|t, end| t.and_then(PartitionTransactions::first_unstable).unwrap_or(end))
    }

    pub(in crate::partition) fn producers(&self, max: usize) -> Vec<ProducerSummary> {
        self.state.lock().producers.summaries(max)
    }

    pub(in crate::partition) async fn grant(
        &self,
        producer: Producer,
        number: u64,
    ) -> Result<(), ProduceError> {
        self.wait_for_phase(|phase| phase != LogState::Recovering).await;
        let mut state = self.state.lock();
        let now_ms = self.append_time(&state);
        if self.writable_transactions(&mut state)?.grant(producer, number, now_ms) {
            Ok(())
        } else {
            Err(ProduceError::Overloaded { retry_after: std::time::Duration::from_mins(1) })
        }
    }

    /// Appends the marker that `choose` returns, if any, and waits until it is durable. Returns whether there was one.
    ///
    /// The end of a read-only log must not move, so it gets only the markers of transactions that have records in it.
    pub(in crate::partition) async fn append_marker(
        self: &Arc<Self>,
        choose: impl FnOnce(&PartitionTransactions) -> Option<Marker> + Send,
    ) -> Result<bool, ProduceError> {
        self.wait_for_phase(|phase| phase != LogState::Recovering).await;
        let may_skip = self.write_mode() != WriteMode::Writable;
        if may_skip {
            // A later owner may have records of the transaction.
            self.prove_ownership().await.map_err(|_| ProduceError::NotOwner)?;
        }
        let reservation = Some(self.reserve(MARKER_BYTES, true, None).await?);
        let (tx, receiver) = oneshot::channel();
        {
            let mut state = self.state.lock();
            let (is_read_only, now_ms) =
                (state.write_mode() != WriteMode::Writable, self.append_time(&state));
            if is_read_only && !may_skip {
                return Err(ProduceError::NotWritten);
            }
            let transactions = self.writable_transactions(&mut state)?;
            let Some(marker) = choose(&*transactions) else { return Ok(false) };
            if is_read_only && transactions.skip_marker(marker, now_ms) {
                return Ok(false);
            }
            let batch = encode_marker(marker)
                .map_err(|_| ProduceError::UnknownProducer { id: marker.producer.id })?;
            let expired = crate::producers::ExpiredProducer::Refuse;
            self.sequence(&mut state, Request { batches: vec![batch], expired, tx, reservation });
            state.make_sequenced_essential();
            self.drive_if_needed(&mut state);
        }
        ProduceHandle { receiver }.await.map(|_| true)
    }

    fn writable_transactions<'a>(
        &self,
        state: &'a mut State,
    ) -> Result<&'a mut PartitionTransactions, ProduceError> {
        if state.phase != LogState::Serving {
            return Err(ProduceError::NotOwner);
        }
        let transactions = state.producers.transactions_from(state.sequenced.next_offset);
        transactions.advance(self.tail.high_watermark());
        Ok(transactions)
    }
}

impl State {
    /// Notes the transactional ones among `batches`, which have been given the offsets from `base` on.
    #[inline]
    pub(super) fn push_transactional(&mut self, batches: &[Batch], base: Offset, time_ms: i64) {
        if self.producers.transactions().is_none() {
            return;
        }
        let mut offset = base;
        for batch in batches {
            if batch.header.attributes.is_transactional()
                && let Err(error) = self.producers.push_transactional(batch, offset, time_ms)
            {
                tracing::error!(%error, "cannot decode a new marker; this is a bug, please report it");
            }
            offset.0 += i64::from(batch.header.last_offset_delta) + 1;
        }
    }
}
