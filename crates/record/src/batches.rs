//! A produce payload: one or more batches, one behind the other.

use std::iter::FusedIterator;

use bytes::Bytes;

use crate::{BatchError, BatchHeader, Compression, Limits, Records, check, records};

/// One batch of a payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Its header, not checked beyond [`BatchHeader::parse`].
    pub header: BatchHeader,
    /// Its bytes, header included: a slice of the payload, not a copy.
    pub bytes: Bytes,
}

impl Batch {
    /// What a broker checks before it appends: [`crate::check()`].
    ///
    /// # Errors
    /// As [`crate::check()`].
    pub fn check(&self, limits: &Limits) -> Result<BatchHeader, BatchError> {
        check(&self.bytes, limits)
    }

    /// Like [`Self::check`], but first fills in a max timestamp of -1 from the records. Some Kafka clients, such as Sarama up
    /// to 1.45.0, leave it unset, and searches by time rely on it. Only such a batch is opened and copied, and adds to `inflated`
    /// as in [`Self::records_counted`].
    ///
    /// # Errors
    /// As [`crate::check()`] and [`crate::records()`].
    pub fn complete_and_check(
        &mut self,
        limits: &Limits,
        inflated: &mut usize,
    ) -> Result<BatchHeader, BatchError> {
        if self.header.max_timestamp == -1 && self.header.base_timestamp >= 0 {
            // The original CRC is verified before a new one is computed.
            crate::check::intact(&self.bytes, limits)?;
            let base = self.header.base_timestamp;
            let max = self
                .records_counted(limits, inflated)?
                .try_fold(base, |max, record| record.map(|r| max.max(r.timestamp)))?;
            let mut bytes = self.bytes.to_vec();
            if let Some(head) = bytes.first_chunk_mut() {
                BatchHeader { max_timestamp: max, ..self.header }.write(head);
            }
            crate::header::seal(&mut bytes);
            *self = Self { header: BatchHeader::parse(&bytes)?, bytes: bytes.into() };
        }
        self.check(limits)
    }

    /// Opens the batch: [`crate::records()`].
    ///
    /// # Errors
    /// As [`crate::records()`].
    pub fn records(&self, limits: &Limits) -> Result<Records, BatchError> {
        records(&self.bytes, limits)
    }

    /// As [`Self::records`], and adds the bytes that it decompresses to `inflated`. A failure counts with the limit, which it
    /// may have reached.
    ///
    /// # Errors
    /// As [`crate::records()`].
    pub fn records_counted(&self, limits: &Limits, inflated: &mut usize) -> Result<Records, BatchError> {
        let opened = self.records(limits);
        if self.header.attributes.compression()? != Compression::None {
            *inflated += opened.as_ref().map_or(limits.inflated, Records::inflated_bytes);
        }
        opened
    }
}

/// The batches of `payload` in order, without copying. After an error the iterator ends, because where the next batch
/// would start is then unknown. An empty payload has no batches.
#[must_use]
pub fn batches(payload: Bytes) -> Batches {
    Batches { rest: payload }
}

/// Iterator of [`batches()`].
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let next = split(&mut self.rest);
        if next.is_err() {
            self.rest = Bytes::new();
        }
        Some(next)
    }
}

impl FusedIterator for Batches {}

fn split(rest: &mut Bytes) -> Result<Batch, BatchError> {
    let header = BatchHeader::parse(rest)?;
    let size = header.size();
    if size > rest.len() {
        return Err(BatchError::Truncated { field: "batch", needed: size as u64, have: rest.len() as u64 });
    }
    Ok(Batch { header, bytes: rest.split_to(size) })
}
