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
    index: Arc<OnceCell<Option<Index>>>,
}

impl Reader<'_> {
    pub(super) async fn open(&self, ledger: LedgerId) -> Result<Arc<dyn ReadHandle>, FetchError> {
        Ok(self.handle(ledger).await?.ledger)
    }

    /// Opens a ledger and loads its index, if it has one.
    pub(super) async fn open_indexed(
        &self,
        ledger: LedgerId,
    ) -> Result<(Arc<dyn ReadHandle>, Option<Index>), FetchError> {
        let Handle { ledger, index } = self.handle(ledger).await?;
        let index = index.get_or_init(|| read_index(&*ledger)).await.clone();
        Ok((ledger, index))
    }

    async fn handle(&self, ledger: LedgerId) -> Result<Handle, FetchError> {
        if let Some((record, last)) = self.appender.readable_part(ledger) {
            let ledger = self.ctx.source.open_up_to(record, last);
            return Ok(Handle { ledger, index: Arc::new(OnceCell::from(None)) });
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
            return Ok(Handle { ledger: self.ctx.source.open(record), index: Arc::default() });
        }
        let handle = Handle { ledger: self.ctx.source.open(record), index: Arc::default() };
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

/// The index of a closed ledger. Without one, a search is still correct but reads more entry headers.
async fn read_index(handle: &dyn ReadHandle) -> Option<Index> {
    let head = handle.read_head(handle.last_entry()).await.ok()?;
    if Envelope::decode(&head.envelope).ok()?.kind != Kind::Index {
        return None;
    }
    let entry = handle.read(handle.last_entry()).await.ok()?;
    Index::decode(&entry.body())
        .inspect_err(|error| tracing::warn!(ledger = %handle.ledger(), %error, "cannot decode the ledger's index; offset lookups are slower"))
        .ok()
}
