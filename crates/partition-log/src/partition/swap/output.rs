//! Writes the ledgers for a swap with the normal ledger writer. They are closed, and in no chain yet.

use std::{collections::VecDeque, ops::Range, time::Duration};

use bytes::Bytes;
use tidemill_ledger::{AppendHandle, CommitError, LedgerWriter};
use tidemill_types::{EntryId, LedgerId, Offset, meta::Command};
use tokio::time::timeout;

use super::{RewriteError, check_serving};
use crate::{
    compaction::Packed,
    envelope::{LedgerEnd, Pass},
    partition::{appender::Appender, owner::Owner},
};

/// Bytes of output that may wait for acknowledgement.
const IN_FLIGHT: usize = 4 << 20;
/// If bookies are down or full for this long, the output is abandoned so that it takes no space.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes what a [`crate::compaction::Packer`] produces.
pub(in crate::partition) struct Output<'a> {
    owner: &'a Owner,
    appender: &'a Appender,
    /// The offsets of the ledgers that it replaces.
    offsets: Range<Offset>,
    /// The base offset of the ledger that is being written, and the end of the one before it.
    base: Offset,
    previous: Option<LedgerEnd>,
    created: Vec<LedgerId>,
    closed: Vec<(LedgerId, Offset)>,
    writer: Option<LedgerWriter>,
    waiting: VecDeque<(AppendHandle, usize)>,
    in_flight: usize,
    essential: bool,
    /// The bytes of entry bodies that it may still write.
    allowed: u64,
}

impl<'a> Output<'a> {
    pub(in crate::partition) fn new(
        owner: &'a Owner,
        appender: &'a Appender,
        offsets: Range<Offset>,
    ) -> Self {
        Self {
            owner,
            appender,
            base: offsets.start,
            offsets,
            previous: None,
            created: Vec::new(),
            closed: Vec::new(),
            writer: None,
            waiting: VecDeque::new(),
            in_flight: 0,
            essential: appender.is_internal(),
            allowed: u64::MAX,
        }
    }

    /// Sets whether the output may use the headroom of full disks. By default only that of an internal topic may.
    pub(in crate::partition) fn essential(mut self, essential: bool) -> Self {
        self.essential = essential;
        self
    }

    /// Sets the predecessor that the first header names.
    pub(in crate::partition) fn after(mut self, previous: Option<LedgerEnd>) -> Self {
        self.previous = previous;
        self
    }

    /// Lets the output use the headroom of full disks, and fail beyond `bytes`.
    pub(in crate::partition) fn in_headroom(mut self, bytes: u64) -> Self {
        (self.essential, self.allowed) = (true, bytes);
        self
    }

    /// Drains `packed`, and returns the bytes of the entry bodies that it wrote.
    pub(in crate::partition) async fn write(
        &mut self,
        packed: &mut Vec<Packed>,
    ) -> Result<u64, RewriteError> {
        let mut written = 0;
        for p in packed.drain(..) {
            match p {
                Packed::Entry { mut envelope, body } => {
                    let bytes = body.iter().map(Bytes::len).sum::<usize>();
                    self.allowed = self.allowed.checked_sub(bytes as u64).ok_or_else(|| {
                        RewriteError::cannot(
                            "write a new ledger",
                            "the disks are full, and it is larger than expected",
                        )
                    })?;
                    self.owner.ctx.compaction_pace.wait(bytes).await;
                    let (writer, header) = self.writer().await?;
                    envelope.header = header;
                    let handle = writer
                        .append(&envelope.encode(), &body)
                        .map_err(|e| RewriteError::cannot("write a new ledger", e))?;
                    written += bytes as u64;
                    self.waiting.push_back((handle, bytes));
                    self.in_flight += bytes;
                    self.wait_for_acks(IN_FLIGHT).await?;
                }
                Packed::Close { span } => self.close(span).await?,
            }
        }
        Ok(written)
    }

    /// The writer of the next entry, and the header if that is the first of its ledger.
    async fn writer(&mut self) -> Result<(LedgerWriter, Bytes), RewriteError> {
        if let Some(writer) = &self.writer {
            return Ok((writer.clone(), Bytes::new()));
        }
        check_serving(self.appender)?;
        let record = self.owner.create_ledger(self.appender.config().replication, self.essential).await?;
        let first = self.created.first().copied().unwrap_or(record.id);
        let pass = Pass { first, from: self.offsets.start, to: self.offsets.end };
        let header = self.appender.header_for(&record, self.base, self.previous, Some(pass));
        self.created.push(record.id);
        let writer = self.owner.ctx.ledgers.open_writer(record);
        if self.essential {
            writer.make_essential(EntryId(i64::MAX));
        }
        self.writer = Some(writer.clone());
        Ok((writer, header))
    }

    /// Waits until at most this many bytes are unacknowledged.
    async fn wait_for_acks(&mut self, at_most: usize) -> Result<(), RewriteError> {
        while self.in_flight > at_most || (at_most == 0 && !self.waiting.is_empty()) {
            let Some((handle, bytes)) = self.waiting.pop_front() else { return Ok(()) };
            let done = timeout(ACK_TIMEOUT, handle)
                .await
                .map_err(|_| RewriteError::cannot("write a new ledger", "not acknowledged in time"))?;
            done.map_err(|e| RewriteError::cannot("write a new ledger", e))?;
            self.in_flight -= bytes;
        }
        Ok(())
    }

    async fn close(&mut self, span: u64) -> Result<(), RewriteError> {
        self.wait_for_acks(0).await?;
        check_serving(self.appender)?;
        let Some(writer) = &self.writer else { return Ok(()) };
        let ticket = writer.begin_close().await.map_err(|e| RewriteError::cannot("close a new ledger", e))?;
        let next_offset = Offset(self.base.0.saturating_add_unsigned(span));
        let end = LedgerEnd {
            ledger: writer.ledger(),
            last_entry: ticket.last_entry(),
            length: ticket.length(),
            next_offset,
        };
        let epoch = Some(self.owner.epoch);
        match ticket.commit(span, move |close| Command::Close { close, epoch }).await {
            Ok(_) => {}
            Err(CommitError::SessionExpired) => return Err(RewriteError::Stopped),
            Err(e) => return Err(RewriteError::cannot("close a new ledger", e)),
        }
        self.writer = None;
        self.base = next_offset;
        self.previous = Some(end);
        self.closed.push((end.ledger, next_offset));
        Ok(())
    }

    /// The closed ledgers, each with the offset after it.
    pub(super) fn closed(&self) -> &[(LedgerId, Offset)] {
        &self.closed
    }

    /// All ledgers created so far, in order.
    pub(in crate::partition) fn ledgers(&self) -> Vec<LedgerId> {
        self.created.clone()
    }
}

impl Drop for Output<'_> {
    fn drop(&mut self) {
        // The work failed or was cancelled, and none of its ledgers is linked.
        if let Some(writer) = self.writer.take() {
            writer.abandon();
        }
    }
}
