//! Reads a closed ledger for compaction, at the pace that all compactions of the broker share.

use std::sync::{Arc, atomic::Ordering};

use tidemill_types::{EntryId, LedgerRecord, Offset};
use tokio::time::sleep;

use crate::{
    LogContext, StoredBatch,
    compaction::Turn,
    envelope::Kind,
    partition::{
        appender::Appender,
        entries::{batches_of, envelope_of, fetch_error},
        reader::copy_each,
        swap::{RewriteError, check_serving},
    },
    source::ReadHandle,
};

/// Bytes of one read, which are processed without a pause.
const READ_BYTES: usize = 256 << 10;

pub(super) enum Item {
    Batch(StoredBatch),
    /// The records between the previous item and this offset are lost (1.6).
    Lost(Offset),
}

impl Item {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Batch(b) => b.bytes.len(),
            Self::Lost(_) => 0,
        }
    }
}

pub(super) struct Input<'a> {
    ctx: &'a LogContext,
    appender: &'a Appender,
    handle: Arc<dyn ReadHandle>,
    next: EntryId,
    /// Append time of the last entry that was read, in ms.
    pub(super) time_ms: i64,
    turn: Turn,
}

fn begin_turn(ctx: &LogContext) -> Turn {
    Turn::begin(ctx.clock.boottime(), ctx.calls.load(Ordering::Relaxed))
}

impl<'a> Input<'a> {
    pub(super) fn new(ctx: &'a LogContext, appender: &'a Appender, ledger: &LedgerRecord) -> Self {
        let handle = ctx.source.open(ledger.clone());
        Self { ctx, appender, handle, next: EntryId::FIRST, time_ms: 0, turn: begin_turn(ctx) }
    }

    /// The items of the next entries, or `None` at the end of the ledger.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Item>>, RewriteError> {
        let last = self.handle.last_entry();
        if self.next > last {
            return Ok(None);
        }
        check_serving(self.appender)?;
        let entries = self.handle.read_range(self.next, last, READ_BYTES).await;
        let entries = entries.map_err(|e| fetch_error(&e, Offset(0)))?;
        let mut out = Vec::new();
        let mut bytes = 0;
        for entry in entries.iter() {
            self.next = entry.header().entry.next();
            bytes += entry.header().total_len();
            let envelope = envelope_of(entry.envelope())?;
            self.time_ms = self.time_ms.max(envelope.append_time_ms);
            match envelope.kind {
                Kind::Data => {
                    let mut batches = Vec::new();
                    batches_of(&envelope, entry.body(), Offset(0), &mut batches)?;
                    copy_each(&mut batches);
                    out.extend(batches.into_iter().map(Item::Batch));
                }
                Kind::Lost => out.push(Item::Lost(envelope.base_offset)),
                Kind::State | Kind::Barrier | Kind::Index => {}
            }
        }
        self.ctx.compaction.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let rest = self.turn.rest(self.ctx.clock.boottime(), self.ctx.calls.load(Ordering::Relaxed));
        sleep(rest).await;
        self.ctx.compaction_pace.wait(bytes).await;
        self.turn = begin_turn(self.ctx);
        Ok(Some(out))
    }
}
