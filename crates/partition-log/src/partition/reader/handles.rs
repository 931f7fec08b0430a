//! Opens the ledgers of the chain, and caches the handles and indexes of closed ones.

use std::{collections::VecDeque, sync::Arc};

use tidemill_types::{LedgerId, LedgerState, Offset};
use tokio::sync::OnceCell;

use super::Reader;
use crate::{
    FetchError,
    envelope::{Envelope, Kind},
    index::Index,
    source::ReadHandle,
};

/// Handles that are cached per partition.
const CAPACITY: usize = 4;

#[derive(Default)]
pub(super) struct Handles(VecDeque<Handle>);

#[derive(Clone)]
struct Handle {
    ledger: Arc<dyn ReadHandle>,
    /// Loaded by the first search. A read from the start of the ledger does not need it.
    summary: Arc<OnceCell<Summary>>,
}

/// What the last entry of a closed ledger says about it.
#[derive(Default)]
struct Summary {
    /// Without positions, a search is still correct but reads more entry headers.
    index: Index,
    max_timestamp_ms: Option<i64>,
}

impl Reader<'_> {
    pub(super) async fn open(&self, ledger: LedgerId) -> Result<Arc<dyn ReadHandle>, FetchError> {
        Ok(self.handle(ledger).await?.ledger)
    }

    /// Opens a ledger and looks into its index, which is empty if it has none and may reach beyond the handle's last entry.
    /// `look` also gets the largest timestamp up to the ledger's end, as far as that is known.
    pub(super) async fn open_indexed<T>(
        &self,
        ledger: LedgerId,
        look: impl Fn(&Index, Option<i64>) -> T,
    ) -> Result<(Arc<dyn ReadHandle>, T), FetchError> {
        let Handle { ledger: handle, summary } = self.handle(ledger).await?;
        let newest_ms = self.tail.acked().max_timestamp_ms;
        if let Some(seen) = self.appender.with_open_index(ledger, |index| look(index, Some(newest_ms))) {
            return Ok((handle, seen));
        }
        let summary =
            summary.get_or_init(|| async { read_summary(&*handle).await.unwrap_or_default() }).await;
        Ok((handle, look(&summary.index, summary.max_timestamp_ms)))
    }

    async fn handle(&self, ledger: LedgerId) -> Result<Handle, FetchError> {
        if let Some((record, last)) = self.appender.readable_part(ledger) {
            let ledger = self.ctx.source.open_up_to(record, last);
            return Ok(Handle { ledger, summary: Arc::default() });
        }
        if let Some(handle) = self.cached_handle(ledger) {
            return Ok(handle);
        }
        let record = match self.member_record(ledger) {
            Some(record) => Some(record),
            None => self.ctx.meta.ledger(ledger).await.map_err(|e| FetchError::Unavailable(e.to_string()))?,
        };
        let record = record.ok_or(FetchError::Trimmed { log_start: Offset(0) })?;
        if record.state != LedgerState::Closed {
            // It was fenced, and becomes readable again once recovery has stored its end.
            return Err(FetchError::Unavailable(format!("ledger {ledger} is being recovered")));
        }
        if record.is_manifest() {
            // Callers continue with one of its ledgers. Every read of this handle fails.
            self.load_manifest(&record).await?;
            return Ok(Handle { ledger: self.ctx.source.open(record), summary: Arc::default() });
        }
        let handle = Handle { ledger: self.ctx.source.open(record), summary: Arc::default() };
        let mut cache = self.cache_or_new();
        let Handles(handles) = &mut cache.handles;
        if handles.len() == CAPACITY {
            handles.pop_front();
        }
        handles.push_back(handle.clone());
        Ok(handle)
    }

    fn cached_handle(&self, ledger: LedgerId) -> Option<Handle> {
        self.cache.lock().as_ref()?.handles.0.iter().find(|h| h.ledger.ledger() == ledger).cloned()
    }
}

async fn read_summary(handle: &dyn ReadHandle) -> Option<Summary> {
    let entry = handle.read(handle.last_entry()).await.ok()?;
    let envelope = Envelope::decode(&entry.envelope()).ok()?;
    let mut summary =
        Summary { index: Index::default(), max_timestamp_ms: Some(envelope.max_timestamp_so_far_ms) };
    if envelope.kind == Kind::Index {
        match Index::decode(&entry.body()) {
            Ok(index) => summary.index = index,
            Err(error) => {
                tracing::warn!(ledger = %handle.ledger(), %error, "cannot decode the ledger's index; offset lookups are slower");
            }
        }
    }
    Some(summary)
}
