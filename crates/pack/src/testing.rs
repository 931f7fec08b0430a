//! Entries as a broker writes them, for the tests of this crate and of those that store blocks.

#![expect(clippy::expect_used, clippy::missing_panics_doc, reason = "a test's own input is valid")]

use bytes::Bytes;
use tidemill_record::{BatchBuilder, BatchHeader, Compression, Limits, ProducerFields};
use tidemill_types::{Entry, EntryId, LedgerId};

use crate::envelope::DataEnvelope;

/// The time of a log's first entry, in ms since the Unix epoch.
pub const START_MS: i64 = 1_800_000_000_000;

/// Writes the entries of one ledger.
#[derive(Debug)]
pub struct Log {
    ledger: LedgerId,
    next: EntryId,
    length: u64,
    offset: i64,
    latest_ms: i64,
}

impl Log {
    /// An empty ledger.
    #[must_use]
    pub fn new(ledger: LedgerId) -> Self {
        Self { ledger, next: EntryId::FIRST, length: 0, offset: 0, latest_ms: -1 }
    }

    /// An entry with one record, whose key has 10 bytes. Four idempotent producers take turns.
    pub fn record(&mut self, value: &[u8]) -> Entry {
        self.record_with(Compression::None, value)
    }

    /// As [`Self::record`], compressed with lz4.
    pub fn compressed_record(&mut self, value: &[u8]) -> Entry {
        self.record_with(Compression::Lz4, value)
    }

    fn record_with(&mut self, compression: Compression, value: &[u8]) -> Entry {
        let n = self.next.0;
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        builder.append(START_MS + 10 * n, Some(b"user-12345"), Some(value), &[]).expect("a small record");
        let base_sequence = i32::try_from(n / 4).expect("a short ledger");
        let producer = ProducerFields { id: 1_000 + n % 4, epoch: 0, base_sequence };
        self.batches(&[builder.finish(compression, Some(producer)).expect("a small batch")], n % 3)
    }

    /// A `data` entry that was sent while `unconfirmed` earlier ones were not acknowledged yet.
    pub fn batches(&mut self, batches: &[Bytes], unconfirmed: i64) -> Entry {
        let headers: Vec<BatchHeader> =
            batches.iter().map(|b| BatchHeader::parse(b).expect("a batch")).collect();
        let max_timestamp_ms = headers.iter().map(|header| header.max_timestamp).max().unwrap_or(-1);
        self.latest_ms = self.latest_ms.max(max_timestamp_ms);
        let envelope = DataEnvelope {
            count: headers.iter().map(|header| header.count).sum(),
            base_offset: self.offset,
            append_time_ms: START_MS + 10 * self.next.0 + 3,
            max_timestamp_ms,
            max_timestamp_so_far_ms: self.latest_ms,
            state_entry: -1,
        };
        self.offset += i64::from(envelope.count);
        self.entry(&envelope.encode(), batches, unconfirmed)
    }

    /// An entry of any kind.
    pub fn entry(&mut self, envelope: &[u8], body: &[Bytes], unconfirmed: i64) -> Entry {
        let lac = EntryId((self.next.0 - 1 - unconfirmed).max(-1));
        let entry =
            Entry::encode(self.ledger, self.next, lac, self.length, envelope, body).expect("a small entry");
        (self.next, self.length) = (self.next.next(), entry.header().cumulative_length);
        entry
    }
}
