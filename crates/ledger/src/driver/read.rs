//! Reads with fallback over the replicas.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemill_types::{BookieId, Entry, EntryHeader, EntryId, EntryRun, LedgerId, LedgerRecord, PackedRun};

use super::{
    duplicates::Duplicates,
    local_reads::LocalRequests,
    read_calls::{self, Call},
    read_times::SLOW_BYTES_PER_US,
    shared::Shared,
};
use crate::{
    Locality, ReadError, Traffic,
    core::{
        ReadAnswer, Unknown,
        health::{Reason, Verdict},
        read::{Input, Output, ReadCore},
    },
    transport::ReadSpec,
};

/// Most bytes asked for in one call.
const MAX_READ: usize = 32 << 20;
/// How often a slow read checks whether the budget allows a duplicate.
const BUDGET_CHECK: Duration = Duration::from_millis(100);

/// Reads one ledger up to a fixed bound. Cheap to clone.
#[derive(Clone)]
pub struct LedgerReader {
    shared: Arc<Shared>,
    record: Arc<LedgerRecord>,
    last: EntryId,
}

impl std::fmt::Debug for LedgerReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LedgerReader({} up to {})", self.record.id, self.last)
    }
}

/// Header and envelope of an entry, checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryHead {
    /// The header.
    pub header: EntryHeader,
    /// The envelope.
    pub envelope: Bytes,
}

/// What a read asks for.
#[derive(Clone, Copy)]
struct Want {
    from: EntryId,
    to: EntryId,
    max_bytes: u32,
    header_only: bool,
}

/// A replica, its response, and the bytes of entries in it.
type Response<T> = (BookieId, ReadAnswer<T>, usize);
type Answers<T> = FuturesUnordered<BoxFuture<'static, Response<T>>>;

impl LedgerReader {
    pub(crate) fn new(shared: Arc<Shared>, record: LedgerRecord, last: EntryId) -> Self {
        Self { shared, record: Arc::new(record), last }
    }

    /// The ledger.
    #[must_use]
    pub fn ledger(&self) -> LedgerId {
        self.record.id
    }

    /// The last entry that may be read, [`EntryId::NONE`] when there is none.
    #[must_use]
    pub fn last_entry(&self) -> EntryId {
        self.last
    }

    /// Moves the bound of a reader of an own open ledger up to the writer's LAC, and follows its fragments. Never moves it
    /// down.
    pub fn advance(&mut self, record: &LedgerRecord, last: EntryId) {
        if record.id == self.record.id && record.version > self.record.version {
            self.record = Arc::new(record.clone());
        }
        self.last = self.last.max(last);
    }

    /// One entry.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn read(&self, entry: EntryId) -> BoxFuture<'_, Result<Entry, ReadError>> {
        Box::pin(async move {
            let want = Want { from: entry, to: entry, max_bytes: 1, header_only: false };
            let ledger = self.record.id;
            let run = self.run(want, read_calls::entries).await?;
            run.to_entries().pop().ok_or(ReadError::Unknown { ledger, entry })
        })
    }

    /// At least one entry from `from` on, in order without holes, at most up to `to` and about `max_bytes`
    /// (the first entry may pass it).
    ///
    /// # Errors
    /// [`ReadError`] about the first entry.
    pub fn read_range(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<EntryRun, ReadError>> {
        Box::pin(async move {
            let max_bytes = u32::try_from(max_bytes.clamp(1, MAX_READ)).unwrap_or(u32::MAX);
            let want = Want { from, to: to.max(from), max_bytes, header_only: false };
            self.run(want, read_calls::entries).await
        })
    }

    /// As [`Self::read_range`], but the bookie may send packed blocks in place of their entries.
    ///
    /// # Errors
    /// [`ReadError`] about the first entry.
    pub fn read_packed(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<PackedRun, ReadError>> {
        Box::pin(async move {
            let max_bytes = u32::try_from(max_bytes.clamp(1, MAX_READ)).unwrap_or(u32::MAX);
            let want = Want { from, to: to.max(from), max_bytes, header_only: false };
            self.run(want, read_calls::packed).await
        })
    }

    /// Header and envelope alone.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn read_head(&self, entry: EntryId) -> BoxFuture<'_, Result<EntryHead, ReadError>> {
        Box::pin(async move {
            let want = Want { from: entry, to: entry, max_bytes: 1, header_only: true };
            let ledger = self.record.id;
            let mut run = self.run(want, read_calls::heads).await?;
            run.pop().ok_or(ReadError::Unknown { ledger, entry })
        })
    }

    /// Heads of consecutive entries from `from` on, at least one, at most up to `to`.
    ///
    /// # Errors
    /// [`ReadError`] about the first entry.
    pub fn read_heads(&self, from: EntryId, to: EntryId) -> BoxFuture<'_, Result<Vec<EntryHead>, ReadError>> {
        Box::pin(async move {
            let want = Want { from, to: to.max(from), max_bytes: 1 << 20, header_only: true };
            self.run(want, read_calls::heads).await
        })
    }

    /// The first entry for which `at_or_after` answers `Some(true)`, by header-only reads; the answers must be monotonic
    /// over the entries, `None` for entries that say nothing (kinds without an offset), which are skipped.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn partition_point(
        &self,
        at_or_after: impl Fn(&EntryHead) -> Option<bool> + Send,
    ) -> Result<Option<EntryId>, ReadError> {
        // Everything before `low` answers false or nothing; `found` is the lowest entry known to answer true.
        let (mut low, mut high) = (0, self.last.0 + 1);
        let mut found = None;
        while low < high {
            let mid = low + (high - low) / 2;
            // The next entry from the middle on that says something.
            let mut at = mid;
            let mut answer = None;
            while at < high && answer.is_none() {
                answer = at_or_after(&self.read_head(EntryId(at)).await?);
                if answer.is_none() {
                    at += 1;
                }
            }
            match answer {
                Some(true) => {
                    found = Some(EntryId(at));
                    high = mid;
                }
                Some(false) => low = at + 1,
                None => high = mid,
            }
        }
        Ok(found)
    }

    /// Replicas of the fragment in the order in which they are asked: healthy ones first, among them those of this zone, and
    /// otherwise spread by ledger.
    fn replicas(&self, entry: EntryId) -> Vec<BookieId> {
        let Some(f) = self.record.fragment_of(entry) else { return Vec::new() };
        let mut out = f.ensemble.clone();
        if !out.is_empty() {
            let n = out.len();
            out.rotate_left(usize::try_from(self.record.id.0).unwrap_or(0) % n);
        }
        let table = self.shared.table();
        out.sort_by_key(|b| {
            let known = table.get(*b).is_some_and(|i| i.live);
            let verdict = self.shared.verdict(*b);
            let well = !matches!(
                verdict,
                Some(Verdict::Away(_) | Verdict::Change(Reason::Away | Reason::OtherIdentity | Reason::Lost))
            );
            let local = self.shared.locality(*b) == Locality::SameZone;
            let stalled = verdict == Some(Verdict::Change(Reason::Stalled))
                || (local && verdict == Some(Verdict::Change(Reason::Backlog)))
                || self.shared.stalled.contains(*b, self.shared.now());
            (!known, !well, stalled, !local)
        });
        out
    }

    async fn run<T: Send + 'static>(&self, want: Want, call: Call<T>) -> Result<T, ReadError> {
        let (ledger, entry) = (self.record.id, want.from);
        if entry.0 < 0 || entry > self.last {
            return Err(ReadError::OutOfRange { ledger, entry, last: self.last });
        }
        // A run stays within one fragment and below the bound.
        let fragments = &self.record.fragments;
        let next = fragments.iter().map(|f| f.first_entry).filter(|f| *f > entry).min();
        let to = want.to.min(self.last).min(next.map_or(self.last, EntryId::prev));
        let want = Want { to, ..want };
        let mut core = ReadCore::new(entry, self.replicas(entry));
        let mut out: Vec<Output<T>> = Vec::new();
        let mut answers: Answers<T> = FuturesUnordered::new();
        let mut local = LocalRequests::default();
        core.start(&mut out);
        let start = tokio::time::Instant::now();
        // One in twenty is slower than the estimate whatever the bookies do: a long read is not made twice for that alone.
        // What is asked for may be far more than there is.
        let bytes = if want.header_only { 0 } else { want.max_bytes.min(1 << 20) };
        let transfer = Duration::from_micros((bytes / SLOW_BYTES_PER_US).into());
        let slow = self.shared.read_times.slow(self.shared.config.speculative_read) + transfer;
        let running = self.shared.read_times.start(bytes);
        let mut duplicates = Duplicates::new(&self.shared.duplicates, bytes as usize, self.shared.now());
        loop {
            for o in std::mem::take(&mut out) {
                match o {
                    Output::Ask(b) => {
                        local.sent(&self.shared, b);
                        answers.push(self.ask(b, want, call));
                    }
                    Output::ReadRecord => {
                        let record = self.shared.meta.ledger(ledger).await?;
                        core.step(Input::Record(record), &mut out);
                    }
                    Output::Found(run) => return Ok(run),
                    Output::NoSuchEntry => return Err(ReadError::NoSuchEntry { ledger, entry }),
                    Output::Deleted => return Err(ReadError::Deleted(ledger)),
                    Output::Unknown => return Err(ReadError::Unknown { ledger, entry }),
                }
            }
            if !out.is_empty() {
                continue;
            }
            let leaves_zone = local.would_leave_zone(&self.shared, core.next_replica());
            let wait = if leaves_zone { slow + self.shared.config.cross_zone_read_delay } else { slow };
            let mut first = tokio::time::timeout(wait, answers.next()).await;
            self.shared.read_times.answered(start.elapsed());
            let queueing = running.queueing_time();
            if first.is_err() && !queueing.is_zero() {
                first = tokio::time::timeout(queueing, answers.next()).await;
            }
            while first.is_err()
                && core.next_replica().is_some_and(|next| !duplicates.try_add(next, self.shared.now()))
            {
                first = tokio::time::timeout(BUDGET_CHECK, answers.next()).await;
            }
            let response = match first {
                Ok(response) => response,
                Err(_) => {
                    if leaves_zone {
                        local.leave_zone();
                    }
                    core.step(Input::Slow, &mut out);
                    if !out.is_empty() {
                        continue;
                    }
                    // Everybody was asked: wait for whoever answers.
                    answers.next().await
                }
            };
            let Some((bookie, answer, size)) = response else {
                return Err(ReadError::Unknown { ledger, entry });
            };
            if matches!(answer, ReadAnswer::Found(_)) {
                duplicates.finish(bookie, size, self.shared.now());
            }
            local.received(&self.shared, bookie, &answer);
            core.step(Input::Answer { bookie, answer }, &mut out);
        }
    }

    fn ask<T: Send + 'static>(
        &self,
        bookie: BookieId,
        want: Want,
        call: Call<T>,
    ) -> BoxFuture<'static, Response<T>> {
        let spec = ReadSpec {
            ledger: self.record.id,
            first: want.from,
            last: want.to,
            max_bytes: want.max_bytes,
            header_only: want.header_only,
            fence: false,
            blocks: false,
        };
        match self.shared.target(bookie) {
            None => futures::future::ready((bookie, ReadAnswer::Unknown(Unknown::Closed), 0)).boxed(),
            Some(target) => {
                let call = call(self.shared.transport.clone(), target, spec);
                let (shared, meter) = (self.shared.clone(), self.shared.meter(Traffic::Read, bookie));
                async move {
                    match shared.response(bookie, call).await {
                        Some((answer, size)) => {
                            meter.add(size);
                            (bookie, answer, size)
                        }
                        None => (bookie, ReadAnswer::Unknown(Unknown::TimedOut), 0),
                    }
                }
                .boxed()
            }
        }
    }
}
