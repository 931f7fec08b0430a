//! Catch-up reads: finds the entry of an offset and reads on from there. They neither fill nor evict the tail cache.

use tidemill_types::{ChainElement, EntryId, LedgerId, Offset, RunItem};

use super::{
    Reader,
    blocks::Taken,
    copies::{copy_each, copy_together},
    runs::Run,
    search::search,
};
use crate::{
    FetchError,
    envelope::{Compaction, Kind},
    partition::{
        entries::{batches_of, corrupt, envelope_of, read_envelope},
        found::Found,
    },
};

/// Where a read continues.
#[expect(clippy::large_enum_variant, reason = "it is only returned, never stored")]
pub(super) enum Cursor {
    At(Run),
    /// No record is left before this offset.
    EmptyUntil(Offset),
}

impl Reader<'_> {
    /// Reads at least one batch from `offset` on, about `max_bytes`, or finds offsets without records. `offset` must be between the log
    /// start and the high watermark.
    pub(super) async fn catch_up(&self, offset: Offset, max_bytes: usize) -> Result<Found, FetchError> {
        let (mut found, mut bytes) = (Found::default(), 0);
        let mut run = match self.take_run(offset) {
            Some(run) => run,
            None => match self.locate(offset, max_bytes).await? {
                Cursor::At(run) => run,
                Cursor::EmptyUntil(to) => return Ok(Found::gap(to, false)),
            },
        };
        loop {
            while let Some((item, next)) = run.peek() {
                let entry = match item {
                    RunItem::Entry(entry) => entry,
                    RunItem::Block(block) => {
                        match self.take_block(&block, offset, max_bytes, &mut bytes, &mut found.batches)? {
                            Taken::All(end) => run.advance(next, end),
                            Taken::Until(end) => {
                                run.advance_in_block(end);
                                return Ok(self.finish(run, found, bytes));
                            }
                        }
                        continue;
                    }
                };
                let envelope = envelope_of(entry.envelope())?;
                let size = entry.header().total_len();
                let is_full = !found.batches.is_empty() && bytes + size > max_bytes;
                if is_full || (envelope.kind == Kind::Lost && !found.is_empty()) {
                    return Ok(self.finish(run, found, bytes));
                }
                let end = envelope.next_offset();
                match (envelope.kind, envelope.mirrored.is_some()) {
                    (Kind::Data, is_mirrored) => {
                        if is_mirrored && end > offset {
                            found.enter_mirrored(envelope.base_offset, end);
                        }
                        bytes += size;
                        batches_of(&envelope, entry.body(), offset, &mut found.batches)?;
                    }
                    // Its ledger may be open, so nothing is known about what follows.
                    (Kind::Lost, true) if end > offset => {
                        run.advance(next, end);
                        self.keep_run(run);
                        return Ok(Found::gap(end, true));
                    }
                    // A loss is reported together with the records after it, so it is never skipped silently.
                    (Kind::Lost, false) => found.lost = true,
                    (Kind::Lost | Kind::State | Kind::Barrier | Kind::Index, _) => {}
                }
                run.advance(next, end);
            }
            if !found.is_empty() {
                return Ok(self.finish(run, found, bytes));
            }
            if run.next > run.last && (found.lost || self.is_compacted(run.ledger).await?) {
                match self.after(run.ledger).await? {
                    Cursor::At(next) => run = next,
                    Cursor::EmptyUntil(to) => return Ok(Found::gap(to, found.lost)),
                }
                continue;
            }
            run = self.read_run(run, offset, max_bytes).await?;
        }
    }

    /// Keeps the run for the next fetch, and returns what was found in `bytes` of it.
    fn finish(&self, run: Run, mut found: Found, bytes: usize) -> Found {
        if self.appender.is_internal() {
            // A coordinator may keep parts of its records for as long as it runs.
            copy_each(&mut found.batches);
        } else if 2 * bytes < run.size() {
            copy_together(&mut found.batches);
        }
        self.keep_run(run);
        found
    }

    /// Whether compaction wrote this ledger, so that offsets may be missing. Its last entry says so.
    async fn is_compacted(&self, ledger: LedgerId) -> Result<bool, FetchError> {
        if self.appender.open_ledger().is_some_and(|open| open.ledger == ledger) {
            return Ok(false);
        }
        let handle = self.open(ledger).await?;
        if handle.is_empty() {
            return Ok(false);
        }
        Ok(read_envelope(&*handle, handle.last_entry(), Offset(0)).await?.compaction != Compaction::None)
    }

    /// Where to continue after a ledger that has no more records.
    async fn after(&self, ledger: LedgerId) -> Result<Cursor, FetchError> {
        let next = self
            .chain
            .with(|chain| Some(chain.get(chain.iter().position(|e| e.ledger == ledger)? + 1).cloned()));
        let next = next.or_else(|| self.after_member(ledger));
        // If the ledger has left the chain, the caller starts over with the new chain.
        let next = next.ok_or_else(|| FetchError::Trimmed { log_start: self.chain.log_start() })?;
        let end = self.tail.high_watermark();
        Ok(match next {
            Some(e) if e.base_offset < end => {
                let base = e.base_offset;
                // An empty ledger shares its base offset with the ledger that holds that offset.
                let e = self.chain.ledger_of(base).unwrap_or(e);
                Cursor::At(Run::at(base, self.ledger_in(e, base).await?.ledger, EntryId::FIRST))
            }
            Some(e) => Cursor::EmptyUntil(e.base_offset.min(end)),
            None => Cursor::EmptyUntil(end),
        })
    }

    pub(super) fn take_run(&self, offset: Offset) -> Option<Run> {
        let ledger = self.known_ledger_of(offset)?.ledger;
        let mut c = self.cache.lock();
        c.as_mut()?.runs.take(ledger, offset)
    }

    pub(super) fn keep_run(&self, mut run: Run) {
        run.drop_uncharged();
        run.set_aside_if_returned(&self.ctx.returned_runs);
        let now = self.ctx.clock.boottime();
        self.cache_or_new().runs.keep(run, now, &self.ctx.catch_up);
    }

    /// Finds the entry that contains `offset`, or the next one in a compacted ledger: by the chain's base offsets,
    /// then the index, then entry headers.
    pub(super) async fn locate(&self, offset: Offset, max_bytes: usize) -> Result<Cursor, FetchError> {
        let element = self.chain.ledger_of(offset).ok_or_else(|| match self.chain.log_start() {
            log_start if log_start > offset => FetchError::Trimmed { log_start },
            _ => corrupt(format!("no ledger holds offset {offset}")),
        })?;
        let ChainElement { ledger, base_offset: base } = self.ledger_in(element, offset).await?;
        // A producer snapshot precedes the first record. If it is long or unreadable, the search below skips it and
        // reports any other error.
        if offset == base
            && let Ok(run) = self.read_run(Run::at(offset, ledger, EntryId::FIRST), offset, max_bytes).await
            && run.has_records()
        {
            return Ok(Cursor::At(run));
        }
        let (handle, (low, high)) = self.open_indexed(ledger, |index, _| index.around_offset(offset)).await?;
        let bounds = (low, high.filter(|high| *high <= handle.last_entry()));
        let found = search(&*handle, bounds, offset, |e| e.next_offset() > offset).await?;
        match found {
            Some(at) => Ok(Cursor::At(Run::at(offset, ledger, at))),
            None if self.is_compacted(ledger).await? => self.after(ledger).await,
            None => Err(corrupt(format!("offset {offset} is not in ledger {ledger}"))),
        }
    }
}
