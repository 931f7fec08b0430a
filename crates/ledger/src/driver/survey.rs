//! Asks single bookies about ledgers that have no record, for a rebuild of the metadata.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use tidemill_types::{BookieId, EntryId, EntryRange, LedgerId};

use super::{EntryHead, read_calls, shared::Shared, write_backs::WriteBacks};
use crate::{
    core::{AddAnswer, FenceAnswer, ReadAnswer, Unknown, repair::Held},
    gather::MAX_CALL,
    transport::{ReadSpec, StoredLedger, Target},
};

/// Bytes of one read for a copy.
const COPY_BYTES: u32 = 1 << 20;

/// A bookie gave no usable response. This says nothing about what it stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {action} on bookie {bookie}: {why:?}")]
pub struct SurveyError {
    /// The bookie.
    pub bookie: BookieId,
    /// What it was asked to do.
    pub action: &'static str,
    /// Why it did not.
    pub why: Unknown,
}

/// Requests that name their bookie. Concurrent reads and copies share calls.
#[derive(Clone)]
pub struct Surveyor {
    pub(super) shared: Arc<Shared>,
}

impl Surveyor {
    async fn ask<T>(
        &self,
        bookie: BookieId,
        action: &'static str,
        call: impl FnOnce(Target) -> BoxFuture<'static, T>,
    ) -> Result<T, SurveyError> {
        let failed = |why| SurveyError { bookie, action, why };
        let target = self.shared.target(bookie).ok_or(failed(Unknown::Closed))?;
        self.shared.response(bookie, call(target)).await.ok_or(failed(Unknown::TimedOut))
    }

    /// All ledgers on a bookie, in order of ID.
    ///
    /// # Errors
    /// [`SurveyError`].
    pub fn list(&self, bookie: BookieId) -> BoxFuture<'_, Result<Vec<StoredLedger>, SurveyError>> {
        const ACTION: &str = "list the ledgers";
        Box::pin(async move {
            let mut all: Vec<StoredLedger> = Vec::new();
            loop {
                let after = all.last().map(|stored| stored.ledger);
                let page = self.ask(bookie, ACTION, |t| self.shared.transport.list_ledgers(t, after)).await?;
                match page.map_err(|why| SurveyError { bookie, action: ACTION, why })? {
                    page if page.is_empty() => return Ok(all),
                    page => all.extend(page),
                }
            }
        })
    }

    /// Sends fences. A bookie in limbo stores them without confirming, so only a later [listing](Self::list) proves them.
    ///
    /// # Errors
    /// [`SurveyError`].
    pub fn fence<'a>(
        &'a self,
        bookie: BookieId,
        ledgers: &'a [LedgerId],
    ) -> BoxFuture<'a, Result<(), SurveyError>> {
        const ACTION: &str = "fence ledgers";
        Box::pin(async move {
            for batch in ledgers.chunks(MAX_CALL) {
                for answer in
                    self.ask(bookie, ACTION, |t| self.shared.transport.fence(t, batch.to_vec())).await?
                {
                    match answer {
                        FenceAnswer::Confirmed { .. } | FenceAnswer::Unknown(Unknown::Undecided) => {}
                        FenceAnswer::Unknown(why) => return Err(SurveyError { bookie, action: ACTION, why }),
                    }
                }
            }
            Ok(())
        })
    }

    /// The entries of a ledger that a bookie has, and whether it denies all others.
    ///
    /// # Errors
    /// [`SurveyError`].
    pub fn ranges(
        &self,
        bookie: BookieId,
        ledger: LedgerId,
    ) -> BoxFuture<'_, Result<(Vec<EntryRange>, bool), SurveyError>> {
        const ACTION: &str = "list the entries of a ledger";
        Box::pin(async move {
            let call = |t| self.shared.transport.ranges(t, ledger, EntryId::FIRST, EntryId(i64::MAX));
            match self.ask(bookie, ACTION, call).await? {
                Held::Ranges { ranges, complete } => Ok((ranges, complete)),
                Held::Unknown => Err(SurveyError { bookie, action: ACTION, why: Unknown::Undecided }),
            }
        })
    }

    /// The header and envelope of an entry. `None` if the bookie's replica is damaged or absent.
    ///
    /// # Errors
    /// [`SurveyError`].
    pub fn head(
        &self,
        bookie: BookieId,
        ledger: LedgerId,
        entry: EntryId,
    ) -> BoxFuture<'_, Result<Option<EntryHead>, SurveyError>> {
        const ACTION: &str = "read an entry";
        Box::pin(async move {
            let spec = ReadSpec {
                ledger,
                first: entry,
                last: entry,
                max_bytes: 1,
                header_only: true,
                fence: false,
                blocks: false,
            };
            let call = |t| read_calls::heads(self.shared.transport.clone(), t, spec);
            match self.ask(bookie, ACTION, call).await?.0 {
                ReadAnswer::Found(heads) => Ok(heads.into_iter().next()),
                ReadAnswer::Negative(_) | ReadAnswer::Unknown(Unknown::Corrupt) => Ok(None),
                ReadAnswer::Unknown(why) => Err(SurveyError { bookie, action: ACTION, why }),
            }
        })
    }

    /// Copies entries from one bookie to others, with the same bytes (R12). Returns the first entry whose replica is damaged or
    /// absent on `from`, or `None` once all are durable on every bookie of `to`.
    ///
    /// # Errors
    /// [`SurveyError`]. The copy can be repeated.
    pub fn copy<'a>(
        &'a self,
        ledger: LedgerId,
        entries: EntryRange,
        from: BookieId,
        to: &'a [BookieId],
    ) -> BoxFuture<'a, Result<Option<EntryId>, SurveyError>> {
        const ACTION: &str = "read entries";
        Box::pin(async move {
            let (mut first, last) = (entries.first, entries.last);
            while first <= last {
                let spec = ReadSpec {
                    ledger,
                    first,
                    last,
                    max_bytes: COPY_BYTES,
                    header_only: false,
                    fence: false,
                    blocks: false,
                };
                let call = |t| read_calls::entries(self.shared.transport.clone(), t, spec);
                let mut read = match self.ask(from, ACTION, call).await?.0 {
                    ReadAnswer::Found(run) => run.to_entries(),
                    ReadAnswer::Negative(_) | ReadAnswer::Unknown(Unknown::Corrupt) => {
                        return Ok(Some(first));
                    }
                    ReadAnswer::Unknown(why) => {
                        return Err(SurveyError { bookie: from, action: ACTION, why });
                    }
                };
                read.truncate(MAX_CALL);
                let writes = to.iter().map(|bookie| WriteBacks::write(&self.shared, *bookie, read.clone()));
                for (bookie, answers) in to.iter().zip(join_all(writes).await) {
                    let why = match answers.into_iter().find(|answer| *answer != AddAnswer::Ok) {
                        None => continue,
                        Some(AddAnswer::Unknown(why)) => why,
                        Some(AddAnswer::Overloaded { .. }) => Unknown::Overloaded,
                        Some(_) => Unknown::Refused,
                    };
                    return Err(SurveyError { bookie: *bookie, action: "write entries", why });
                }
                let Some(copied) = read.last() else { return Ok(Some(first)) };
                first = copied.header().entry.next();
            }
            Ok(None)
        })
    }
}
