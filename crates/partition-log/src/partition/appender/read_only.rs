//! Refuses the writes of clients to mirrors and read-only topics, and reports where such a log ends.

use std::sync::Arc;

use tidemill_types::Offset;

use super::{Appender, state::State};
use crate::{FetchError, FinalEnd, LogState, ProduceError, WriteMode};

impl State {
    pub(super) fn write_mode(&self) -> WriteMode {
        WriteMode::of(&self.config)
    }

    /// The error for new records, if clients may not write.
    pub(super) fn read_only(&self) -> Option<ProduceError> {
        let mode = self.write_mode();
        (mode != WriteMode::Writable).then_some(ProduceError::ReadOnly(mode))
    }
}

impl Appender {
    pub(in crate::partition) fn write_mode(&self) -> WriteMode {
        self.state.lock().write_mode()
    }

    pub(in crate::partition) async fn final_end(self: &Arc<Self>) -> Result<FinalEnd, FetchError> {
        loop {
            let progress = self.tail.progress.notified();
            tokio::pin!(progress);
            progress.as_mut().enable();
            if let Some(end) = self.settled_end()? {
                // A replaced owner knows an older end.
                self.prove_ownership().await?;
                return Ok(end);
            }
            progress.await;
        }
    }

    pub(in crate::partition) async fn submitted_end(&self) -> Option<Offset> {
        let end = {
            let state = self.state.lock();
            (state.phase == LogState::Serving).then_some(state.sequenced.next_offset)?
        };
        let is_durable = || self.tail.high_watermark() >= end;
        self.wait_for_phase(|phase| is_durable() || matches!(phase, LogState::Closed | LogState::Dropped))
            .await;
        is_durable().then_some(end)
    }

    /// The end, if the log takes no records and everything that has offsets is durable.
    fn settled_end(&self) -> Result<Option<FinalEnd>, FetchError> {
        let mut state = self.state.lock();
        match state.phase {
            LogState::Serving => {}
            LogState::Recovering => return Ok(None),
            LogState::Releasing | LogState::Closed | LogState::Dropped => return Err(FetchError::NotOwner),
        }
        let end = self.tail.high_watermark();
        let takes_records = matches!(state.write_mode(), WriteMode::Writable | WriteMode::Copying);
        if takes_records || end != state.sequenced.next_offset {
            return Ok(None);
        }
        let open_transactions = state.producers.transactions().map_or(0, |transactions| {
            transactions.advance(end);
            transactions.open_transactions().count()
        });
        Ok(Some(FinalEnd { log_start: self.chain.log_start(), end, open_transactions }))
    }
}
