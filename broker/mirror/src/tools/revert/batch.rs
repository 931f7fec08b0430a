//! Packs records into a batch for the source, without gaps and outside any transaction. Pure.

use bytes::Bytes;
use tidemill_record::{BatchBuilder, BatchError, Compression, Header, HeaderRef, ProducerFields, Record};
use tidemill_types::{Offset, mirror::revert::RevertAttempt};

use super::cursor::fingerprint;
use crate::tools::reader::{Item, LIMITS};

/// The size of a batch of several records before compression, unless the source accepts less.
const BATCH_BYTES: usize = 1_000_000;

pub(super) struct Packer {
    builder: BatchBuilder,
    /// The largest batch that the source accepts.
    limit: usize,
    /// The first record's offset, and the compression that its producer chose.
    first: Option<(Offset, Compression)>,
    last: Option<Item>,
}

impl Packer {
    pub(super) fn new(limit: usize) -> Self {
        Self { builder: BatchBuilder::new(LIMITS), limit, first: None, last: None }
    }

    /// Adds a record if it fits. The first always does.
    pub(super) fn add(&mut self, item: &Item) -> Result<bool, BatchError> {
        let Record { timestamp, key, value, headers, .. } = &item.record;
        let (key, value, names) =
            (key.as_deref(), value.as_deref(), headers.iter().map(Header::key_str).collect::<Vec<_>>());
        let headers: Vec<_> =
            names.iter().zip(headers).map(|(key, h)| HeaderRef { key, value: h.value.as_deref() }).collect();
        let size = self.builder.size() + self.builder.record_size(*timestamp, key, value, &headers);
        if self.first.is_some() && size > self.limit.min(BATCH_BYTES) {
            return Ok(false);
        }
        self.builder.append(*timestamp, key, value, &headers)?;
        self.first.get_or_insert((item.offset, item.compression));
        self.last = Some(item.clone());
        Ok(true)
    }

    /// Describes the batch, unless it is empty.
    pub(super) fn attempt(&self) -> Option<RevertAttempt> {
        let ((first, _), last) = self.first.zip(self.last.as_ref())?;
        let (until, count) = (Offset(last.offset.0 + 1), self.builder.count().unsigned_abs());
        Some(RevertAttempt { first, until, count, fingerprint: fingerprint(&last.record) })
    }

    pub(super) fn finish(mut self, producer: Option<ProducerFields>) -> Result<Bytes, BatchError> {
        let compression = self.first.map_or(Compression::None, |(_, compression)| compression);
        self.builder.finish_within(self.limit, compression, producer)
    }
}

/// The size of a record's own batch, if that exceeds `limit`.
pub(super) fn oversize(item: &Item, limit: usize) -> Result<Option<usize>, BatchError> {
    let mut packer = Packer::new(limit);
    packer.add(item)?;
    if packer.builder.size() <= limit {
        return Ok(None);
    }
    Ok(Some(packer.finish(None)?.len()).filter(|size| *size > limit))
}
