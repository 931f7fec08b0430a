//! Connects batches to the partition's transaction state, and encodes markers (`docs/formats/transactions.md`).

use bytes::Bytes;
use tidemill_record::{
    Batch, BatchBuilder, BatchError, BatchHeader, BatchOptions, Limits, ProducerFields, records,
};
use tidemill_transaction::{Marker, PartitionTransactions, Producer, Rules};
use tidemill_types::Offset;

use super::Producers;

/// Version 1 of a marker's value adds the transaction's number after the coordinator epoch, which is always 0.
const VALUE_PREFIX: [u8; 6] = [0, 1, 0, 0, 0, 0];

/// A producer's last batch in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerSummary {
    /// The batch's producer id and epoch.
    pub producer: Producer,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// Its append time, in ms since the Unix epoch.
    pub last_append_ms: i64,
    /// The first offset of the producer's open transaction.
    pub transaction_start: Option<Offset>,
}

/// The producer id and epoch in a batch header.
#[must_use]
pub fn producer_of(header: &BatchHeader) -> Producer {
    Producer { id: header.producer_id, epoch: header.producer_epoch }
}

/// Encodes a marker. It has no timestamp, so that searches by time never find it.
pub(crate) fn encode_marker(marker: Marker) -> Result<Batch, BatchError> {
    let value = [&VALUE_PREFIX[..], &marker.number.to_be_bytes()].concat();
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    builder.append(-1, Some(&[0, 0, 0, marker.commit.into()]), Some(&value), &[])?;
    let Producer { id, epoch } = marker.producer;
    let producer = Some(ProducerFields { id, epoch, base_sequence: -1 });
    let bytes = builder.finish_with(&BatchOptions {
        producer,
        transactional: true,
        control: true,
        ..BatchOptions::default()
    })?;
    Ok(Batch { header: BatchHeader::parse(&bytes)?, bytes })
}

/// Decodes a control batch.
pub(crate) fn decode_marker(batch: &Bytes) -> Result<Marker, BatchError> {
    let mut records = records(batch, &Limits::DEFAULT)?;
    let producer = producer_of(records.header());
    let record = records.next().transpose()?;
    let (key, value) = record.map_or((None, None), |record| (record.key, record.value));
    let number = value.as_ref().and_then(|value| value.get(VALUE_PREFIX.len()..)?.first_chunk().copied());
    match (key.as_deref(), number) {
        (Some(&[0, 0, 0, kind @ (0 | 1)]), Some(number)) => {
            Ok(Marker { producer, number: u64::from_be_bytes(number), commit: kind == 1 })
        }
        _ => Err(BatchError::Control {
            field: "bytes of the marker",
            found: batch.len() as i64,
            allowed: "a commit or abort marker with a number",
        }),
    }
}

impl Producers {
    /// The transaction state. A partition that never saw a transaction has none, and stores none.
    pub(crate) fn transactions(&mut self) -> Option<&mut PartitionTransactions> {
        self.transactions.as_deref_mut()
    }

    /// The transaction state, which begins at `offset` if there is none yet.
    pub(crate) fn transactions_from(&mut self, offset: Offset) -> &mut PartitionTransactions {
        self.transactions
            .get_or_insert_with(|| Box::new(PartitionTransactions::new(offset, Rules::default())))
    }

    /// Whether a batch fits its producer's transaction. Markers always do.
    #[inline]
    pub(crate) fn fits_transaction(&self, header: &BatchHeader) -> bool {
        match (&self.transactions, header.attributes.is_transactional()) {
            (None, transactional) => !transactional,
            (Some(t), true) => header.attributes.is_control() || t.admits(producer_of(header)),
            (Some(t), false) => header.producer_id < 0 || t.open(header.producer_id).is_none(),
        }
    }

    /// Notes a transactional batch or a marker that has been given `offset`.
    pub(crate) fn push_transactional(
        &mut self,
        batch: &Batch,
        offset: Offset,
        time_ms: i64,
    ) -> Result<(), BatchError> {
        if batch.header.attributes.is_control() {
            let marker = decode_marker(&batch.bytes)?;
            self.transactions_from(offset).push_marker(marker, offset, time_ms);
        } else {
            self.transactions_from(offset).push_batch(producer_of(&batch.header), offset, time_ms);
        }
        Ok(())
    }

    /// At most `max` producers by id, those with an open transaction first.
    pub(crate) fn summaries(&self, max: usize) -> Vec<ProducerSummary> {
        let summary = |(&id, known): (&i64, &std::collections::VecDeque<super::Known>)| {
            let last = known.back()?;
            Some(ProducerSummary {
                producer: Producer { id, epoch: last.epoch },
                last_sequence: last.last,
                last_append_ms: last.append_time_ms,
                transaction_start: self.transactions.as_ref().and_then(|t| t.open(id)).map(|open| open.first),
            })
        };
        let mut all: Vec<_> = self.map.iter().filter_map(summary).collect();
        all.sort_unstable_by_key(|p| (p.transaction_start.is_none(), p.producer));
        all.truncate(max);
        all
    }
}

#[cfg(test)]
mod tests {
    use tidemill_record::control::{self, ControlRecord, MarkerKind};

    use super::*;
    use crate::producers::SnapshotReader;

    const MARKER: Marker = Marker { producer: Producer { id: 7, epoch: 3 }, number: 258, commit: true };

    #[test]
    fn a_marker_keeps_its_bytes_and_is_a_valid_control_batch() {
        let batch = encode_marker(MARKER).unwrap();
        let record = [48, 0, 0, 0, 8, 0, 0, 0, 1, 28, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0];
        assert_eq!(batch.bytes[tidemill_record::HEADER_BYTES..], record);
        assert_eq!(decode_marker(&batch.bytes).unwrap(), MARKER);
        let standard = control::Marker { kind: MarkerKind::Commit, coordinator_epoch: 0 };
        assert_eq!(
            control::parse(&batch.bytes, &Limits::DEFAULT).unwrap(),
            ControlRecord::EndOfTransaction(standard)
        );
        assert!(tidemill_record::check(&batch.bytes, &Limits::DEFAULT).is_err(), "a producer cannot send it");
    }

    #[test]
    fn a_snapshot_has_a_transaction_piece_only_after_the_first_transaction() {
        let mut producers = Producers::default();
        assert_eq!(producers.snapshot(Offset(5)).len(), 1);
        producers.transactions_from(Offset(4)).push_batch(MARKER.producer, Offset(4), 1);
        let pieces = producers.snapshot(Offset(5));
        assert_eq!(
            pieces[1][..],
            [1, 1, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 1, 2, 0, 8, 8, 0, 1, 14, 6, 8, 2]
        );
        let mut reader = SnapshotReader::default();
        assert_eq!((reader.add(&pieces[0]), reader.add(&pieces[1])), (Ok(false), Ok(true)));
        assert_eq!(reader.finish().transactions().unwrap().first_unstable(), Some(Offset(4)));
    }
}
