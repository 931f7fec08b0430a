//! Reads the committed records of one partition on either side, with one page and one open batch in memory.

use std::collections::VecDeque;

use bytes::Bytes;
use tidemill_broker_core::{Charge, RequestError};
use tidemill_kafka_client::batches::{select, select_readable};
use tidemill_partition_log::GapKind;
use tidemill_record::{BatchError, Compression, Limits, Record, Records, records};
use tidemill_types::{ErrorCode, Offset};

use super::{
    remote::Remote,
    run::{Result, counted, span, unavailable},
};
use crate::client::{Bound, Isolation, PAGE_BYTES};

/// Responses limit the size of a batch.
pub(super) const LIMITS: Limits = Limits { batch: usize::MAX, ..Limits::DEFAULT };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Here,
    Source,
}

#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) offset: Offset,
    pub(super) record: Record,
    /// That of its batch.
    pub(super) compression: Compression,
}

struct Page {
    /// With their base offsets.
    batches: VecDeque<(Offset, Bytes)>,
    next: Offset,
    log_start: Offset,
}

pub(super) struct Reader<'a> {
    remote: &'a Remote<'a>,
    index: u32,
    side: Side,
    /// No record is returned from here on.
    end: Offset,
    /// The offset of the last call.
    asked: Offset,
    page: Page,
    open: Option<(Offset, Records)>,
    current: Option<Item>,
    page_memory: Charge,
    batch_memory: Charge,
}

impl<'a> Reader<'a> {
    pub(super) fn new(remote: &'a Remote<'a>, index: u32, side: Side, end: Offset) -> Self {
        let page = Page { batches: VecDeque::new(), next: Offset(0), log_start: Offset(0) };
        let (page_memory, batch_memory) = (remote.run.job.charge(), remote.run.job.charge());
        Self {
            remote,
            index,
            side,
            end,
            asked: Offset(0),
            page,
            open: None,
            current: None,
            page_memory,
            batch_memory,
        }
    }

    /// The log start in the latest response.
    pub(super) fn log_start(&self) -> Offset {
        self.page.log_start
    }

    /// The first record at or after `from`. A batch that cannot be opened gives `CORRUPT`.
    pub(super) async fn at(&mut self, from: Offset) -> Result<Option<&Item>> {
        if from < std::mem::replace(&mut self.asked, from) {
            self.page.batches.clear();
            (self.page.next, self.open, self.current) = (from, None, None);
        }
        while self.current.as_ref().is_none_or(|item| item.offset < from) {
            // A page of compressed batches can hold millions of records.
            tokio::task::coop::consume_budget().await;
            self.current = self.next_in_page().map_err(|error| self.unreadable(from, &error.to_string()))?;
            if self.current.is_none() && !Box::pin(self.turn_page(from.max(self.page.next))).await? {
                break;
            }
        }
        Ok(self.current.as_ref().filter(|item| item.offset < self.end))
    }

    fn next_in_page(&mut self) -> Result<Option<Item>, BatchError> {
        loop {
            if let Some((base, open)) = &mut self.open
                && let Some(record) = open.next().transpose()?
            {
                let offset = Offset(base.0.saturating_add(record.offset_delta.into()));
                return Ok(Some(Item {
                    offset,
                    record,
                    compression: open.header().attributes.compression()?,
                }));
            }
            (self.open, self.current) = (None, None);
            let Some((base, bytes)) = self.page.batches.pop_front().filter(|(base, _)| *base < self.end)
            else {
                return Ok(None);
            };
            let open = records(&bytes, &LIMITS)?;
            self.batch_memory.set(open.inflated_bytes());
            self.open = Some((base, open));
        }
    }

    /// Returns false at the end.
    async fn turn_page(&mut self, from: Offset) -> Result<bool> {
        if from >= self.end {
            return Ok(false);
        }
        let run = self.remote.run;
        self.page = run.retry(|| self.read(from)).await?;
        self.page_memory.set(self.page.batches.iter().map(|(_, bytes)| bytes.len()).sum());
        run.advance(if self.side == Side::Here { span(from, self.page.next.min(self.end)) } else { 0 }).await;
        Ok(true)
    }

    async fn read(&self, from: Offset) -> Result<Page> {
        let page = match self.side {
            Side::Source => self.read_source(from).await?,
            Side::Here => {
                let Remote { run, topic, .. } = self.remote;
                let found = run.job.read(topic, self.index, from, PAGE_BYTES.unsigned_abs()).await?;
                if let Some(gap) = found.gap.filter(|gap| gap.kind == GapKind::DataLoss) {
                    let why = format!(
                        "partition {} has lost {} here, from {} on",
                        self.index,
                        counted(span(gap.from, gap.to), "offset"),
                        gap.from
                    );
                    run.warn("RecordsLost", Some(&topic.record.name), why).await;
                }
                let batches =
                    found.batches.into_iter().map(|batch| (batch.base_offset, batch.bytes)).collect();
                Page { batches, next: found.next_offset, log_start: found.log_start }
            }
        };
        if page.next <= from {
            return Err(unavailable(format!("{} returns nothing at offset {from}", self.place())));
        }
        Ok(page)
    }

    async fn read_source(&self, from: Offset) -> Result<Page> {
        let Some((found, _charge)) = self.remote.fetch(self.index, from, Isolation::Committed).await? else {
            let log_start = self.remote.offset(self.index, Bound::LogStart).await?;
            return Ok(Page { batches: VecDeque::new(), next: log_start, log_start });
        };
        let Remote { run, topic, .. } = self.remote;
        let gaps = topic.copy.lost.iter().find(|lost| lost.partition == self.index);
        let lost_end = gaps.map_or(Offset(0), |lost| lost.end);
        // Only before that offset can the copy have skipped a batch, and finding it decodes the records twice.
        let selected =
            if from < lost_end { select_readable(from, &found, false) } else { select(from, &found) };
        let (batches, next) = match selected {
            Ok(Some(selected)) => (selected.batches, selected.next),
            // What follows is not committed yet.
            Ok(None) if (0..=from.0).contains(&found.last_stable_offset) => (Vec::new(), self.end),
            Ok(None) => (Vec::new(), from),
            Err(bad) if bad.offset < lost_end.0 => {
                let offsets = counted(span(Offset(bad.offset), bad.next), "offset");
                let why = format!(
                    "partition {} lacks {offsets} here, from {} on: {}",
                    self.index, bad.offset, bad.why
                );
                run.error("BatchSkipped", Some(&topic.record.name), why).await;
                (Vec::new(), bad.next)
            }
            Err(bad) => return Err(self.unreadable(from, &bad.why)),
        };
        let batches = batches.into_iter().map(|batch| (batch.header.base_offset, batch.bytes)).collect();
        Ok(Page { batches, next, log_start: Offset(found.log_start) })
    }

    fn place(&self) -> String {
        let side = if self.side == Side::Here { "here" } else { "at the source" };
        format!("{}/{} {side}", self.remote.name(), self.index)
    }

    fn unreadable(&self, from: Offset, why: &str) -> RequestError {
        RequestError::new(
            ErrorCode::Corrupt,
            format!("cannot read {} from offset {from} on: {why}", self.place()),
        )
    }
}
