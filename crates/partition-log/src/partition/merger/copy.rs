//! Copies a run of ledgers into one.
//!
//! ```text
//! barrier  data data lost data ...  [state]  index
//! ```
//!
//! The barrier carries the header. A rebuild recognises a merge by a header with a pass on an entry that is not compacted.

use bytes::Bytes;
use tidemill_types::{EntryId, LedgerRecord, Offset};

use super::Merger;
use crate::{
    compaction::{Packed, Placed, Rewrite, planner::end_of},
    envelope::{Compaction, Envelope, Kind, LedgerEnd},
    index::{IndexBuilder, Position},
    partition::{
        entries::{envelope_of, fetch_error},
        replay,
        swap::{Output, RewriteError, check_serving},
    },
};

const READ_BYTES: usize = 256 << 10;

/// The entries of a merged ledger.
#[derive(Default)]
struct Merged {
    /// Those that are not written yet.
    packed: Vec<Packed>,
    count: i64,
    index: IndexBuilder,
    /// The append time and the largest timestamp so far, as of the last entry that was read.
    times_ms: (i64, i64),
}

impl Merged {
    fn push(&mut self, envelope: Envelope, body: Vec<Bytes>) {
        self.count += 1;
        self.packed.push(Packed::Entry { envelope, body });
    }

    /// The envelope of an entry without records.
    fn envelope(&self, kind: Kind, next: Offset, state_entry: EntryId) -> Envelope {
        Envelope {
            kind,
            compaction: Compaction::None,
            mirrored: None,
            count: 0,
            base_offset: next,
            append_time_ms: self.times_ms.0,
            max_timestamp_ms: -1,
            max_timestamp_so_far_ms: self.times_ms.1,
            state_entry,
            header: Bytes::new(),
        }
    }

    /// Takes the next entry of the run that starts at `base`.
    fn add(&mut self, base: Offset, envelope: Envelope, body: Bytes) {
        self.times_ms = (envelope.append_time_ms, envelope.max_timestamp_so_far_ms);
        if self.count == 0 {
            self.push(self.envelope(Kind::Barrier, base, EntryId::NONE), Vec::new());
        }
        if envelope.kind == Kind::Data {
            let position = Position {
                entry: EntryId(self.count),
                offset: envelope.base_offset,
                max_timestamp_so_far_ms: envelope.max_timestamp_so_far_ms,
            };
            self.index.note(position, body.len() as u64);
        }
        if matches!(envelope.kind, Kind::Data | Kind::Lost) {
            self.push(Envelope { state_entry: EntryId::NONE, ..envelope }, vec![body]);
        }
    }

    fn finish(&mut self, base: Offset, end: Offset, state: Vec<Bytes>) {
        let state_entry = if state.is_empty() { EntryId::NONE } else { EntryId(self.count) };
        for piece in state {
            self.push(self.envelope(Kind::State, end, EntryId::NONE), vec![piece]);
        }
        self.push(self.envelope(Kind::Index, end, state_entry), vec![self.index.encode()]);
        self.packed.push(Packed::Close { span: end.0.abs_diff(base.0) });
    }
}

/// B3: the header that tells where the ledger before the run ends is removed with the run, so the new one repeats it. An object
/// has its own end.
fn predecessor(before: &[Placed]) -> Option<LedgerEnd> {
    let has_entry = |ledger: &LedgerRecord| ledger.last_entry.is_some_and(|last| last >= EntryId::FIRST);
    let element = before.iter().rev().find(|(ledger, _)| has_entry(ledger) && !ledger.is_gap())?;
    let ledger = &element.0;
    let (last_entry, length) = (ledger.last_entry?, ledger.length?);
    (!ledger.is_manifest()).then(|| LedgerEnd {
        ledger: ledger.id,
        last_entry,
        length,
        next_offset: end_of(element),
    })
}

impl Merger<'_> {
    /// Replaces `run`, which follows the ledgers `before` in the chain.
    pub(super) async fn merge(&self, before: &[Placed], run: &[Placed]) -> Result<(), RewriteError> {
        // Retention, compaction or an upload may have come first.
        let planner = self.planner().await?;
        let is_linked =
            |(ledger, _): &Placed| planner.view.partition.chain.iter().any(|e| e.ledger == ledger.id);
        if !run.first().is_some_and(is_linked) {
            return Ok(());
        }
        let Some(rewrite) = planner.merge(run) else { return Ok(()) };
        let mut output =
            Output::new(self.owner, self.appender, rewrite.offsets.clone()).after(predecessor(before));
        let written = self.copy(&rewrite, &mut output).await;
        self.swapper().finish(&rewrite, output, written).await?;
        tracing::debug!(target: "tidemill_rare", partition = %self.owner.id, ledgers = run.len(), "merged small ledgers");
        Ok(())
    }

    async fn copy(&self, rewrite: &Rewrite, output: &mut Output<'_>) -> Result<(), RewriteError> {
        let (source, mut merged) = (&*self.owner.ctx.source, Merged::default());
        let (base, end, mut input) = (rewrite.offsets.start, rewrite.offsets.end, rewrite.ledgers());
        input.retain(|ledger| ledger.records > Some(0));
        for ledger in &input {
            let (handle, mut next) = (source.open(ledger.clone()), EntryId::FIRST);
            while next <= handle.last_entry() {
                check_serving(self.appender)?;
                let entries = handle.read_range(next, handle.last_entry(), READ_BYTES).await;
                let entries = entries.map_err(|error| fetch_error(&error, base))?;
                for entry in entries.iter() {
                    next = entry.header().entry.next();
                    merged.add(base, envelope_of(entry.envelope())?, entry.body());
                }
                output.write(&mut merged.packed).await?;
            }
        }
        let producers = replay::producers_at_end(source, &input).await?;
        merged.finish(base, end, producers.map(|producers| producers.snapshot(end)).unwrap_or_default());
        output.write(&mut merged.packed).await.map(drop)
    }
}
