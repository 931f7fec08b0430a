//! Cuts encoded records into the batches of their partitions, without an allocation for each record. No I/O happens here.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidemill_broker_base::{
    api::{EncodedRecords, RecordRef},
    error::RequestError,
    limits::MAX_RECORDS,
    metadata::Topic,
};
use tidemill_record::{
    BatchBuilder, BatchError, Compression, HEADER_BYTES, Limits, ProducerFields, Provenance,
};

use super::{Partitioner, check_record, record_memory};

/// How much longer a record can be than as the first of a batch: 9 bytes for its time, 2 for its offset and 1 for its length.
const GROWTH: usize = 12;
/// The memory that each partition of a request takes while it is encoded and written.
const PARTITION_OVERHEAD: usize = 4 << 10;

/// The plan of one batch.
struct Cut {
    records: i32,
    /// An upper bound on its size.
    bytes: usize,
}

/// Where the records of a request go.
pub(super) struct Split {
    /// The partition of each record.
    pub(super) routes: Vec<u32>,
    /// What the request needs at most, also if its records have to be decoded.
    pub(super) memory: usize,
    /// Whether the topic accepts every record. Only then can they be encoded.
    pub(super) is_valid: bool,
    pub(super) has_keys: bool,
    cuts: BTreeMap<u32, Vec<Cut>>,
}

/// A batch with the number of its records.
pub(super) struct EncodedBatch {
    pub(super) records: u32,
    pub(super) bytes: Bytes,
}

/// The batches of one partition while they are built.
struct PartitionEncoder<'a> {
    cuts: &'a [Cut],
    builder: BatchBuilder,
    /// Those of the batch in `builder`.
    producer: ProducerFields,
    batches: Vec<EncodedBatch>,
}

impl Split {
    pub(super) fn scan(
        records: &dyn EncodedRecords,
        topic: &Topic,
        partitioner: Partitioner,
    ) -> Result<Self, RequestError> {
        let mut split =
            Self { routes: Vec::new(), memory: 0, is_valid: true, has_keys: false, cuts: BTreeMap::new() };
        let empty = BatchBuilder::new(Limits::DEFAULT);
        records.visit(&mut |r: &RecordRef<'_>| {
            let index = split.routes.len();
            if index == MAX_RECORDS {
                let why = format!("the list has more than {MAX_RECORDS} items");
                return Err(RequestError::invalid_because("records", &why, &format!("1 to {MAX_RECORDS}")));
            }
            let size = empty.record_size(r.timestamp_ms, r.key, r.value, r.headers);
            split.is_valid = split.is_valid && check_record(topic, index, r, size).is_ok();
            split.has_keys |= r.key.is_some();
            split.memory += record_memory(size, r.headers.len());
            split.add(partitioner.partition_of(r.key), size, topic.max_batch);
            Ok(())
        })?;
        RequestError::check_count("records", split.routes.len(), 1, MAX_RECORDS)?;
        split.memory += PARTITION_OVERHEAD * split.cuts.len();
        Ok(split)
    }

    #[inline]
    fn add(&mut self, partition: u32, size: usize, max_batch: usize) {
        self.routes.push(partition);
        let cuts = self.cuts.entry(partition).or_default();
        if let Some(cut) = cuts.last_mut().filter(|cut| cut.bytes + size + GROWTH <= max_batch) {
            cut.records += 1;
            cut.bytes += size + GROWTH;
        } else {
            cuts.push(Cut { records: 1, bytes: HEADER_BYTES + size });
        }
    }

    /// The batches of each partition, for the records that were scanned. `producer` describes the first of each.
    pub(super) fn encode(
        &self,
        records: &dyn EncodedRecords,
        producer: ProducerFields,
        now_ms: i64,
    ) -> Result<Vec<(u32, Vec<EncodedBatch>)>, RequestError> {
        let mut encoders = BTreeMap::new();
        for (&index, cuts) in &self.cuts {
            let builder = BatchBuilder::new(Limits { batch: usize::MAX, ..Limits::DEFAULT });
            encoders.insert(index, PartitionEncoder { cuts, builder, producer, batches: Vec::new() });
        }
        let mut routes = self.routes.iter();
        records.visit(&mut |r: &RecordRef<'_>| {
            let Some(encoder) = routes.next().and_then(|index| encoders.get_mut(index)) else {
                return Err(RequestError::internal("encode a batch", "a record has no partition"));
            };
            encoder.append(r, now_ms).map_err(|e| RequestError::internal("encode a batch", &e.to_string()))
        })?;
        Ok(encoders.into_iter().map(|(index, encoder)| (index, encoder.batches)).collect())
    }
}

impl PartitionEncoder<'_> {
    #[inline]
    fn append(&mut self, r: &RecordRef<'_>, now_ms: i64) -> Result<(), BatchError> {
        let Cut { records, bytes } = self.cuts[self.batches.len()];
        if self.builder.is_empty() {
            self.builder.reserve(bytes);
        }
        let timestamp = if r.timestamp_ms == 0 { now_ms } else { r.timestamp_ms };
        self.builder.append_as(Provenance::Client, timestamp, r.key, r.value, r.headers)?;
        if self.builder.count() == records {
            let bytes = self.builder.finish(Compression::None, Some(self.producer))?;
            self.batches.push(EncodedBatch { records: records.unsigned_abs(), bytes });
            self.producer.base_sequence += records;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use tidemill_broker_base::api::{Header, Record, RecordVisitor};
    use tidemill_record::{check, murmur2};
    use tidemill_types::TopicId;

    use super::*;
    use crate::messages::submission::header_refs;

    const PRODUCER: ProducerFields = ProducerFields { id: 1, epoch: 2, base_sequence: 0 };
    const PARTITIONER: Partitioner =
        Partitioner { fixed: None, keyless: 2, count: NonZeroU32::new(3).unwrap() };
    const NOW_MS: i64 = 1_000;

    struct Listed(Vec<Record>);

    impl EncodedRecords for Listed {
        fn visit(&self, visitor: &mut RecordVisitor<'_>) -> Result<(), RequestError> {
            self.0.iter().try_for_each(|record| visitor(&RecordRef::of(record, &header_refs(record))))
        }

        fn decode(&self) -> Result<Vec<Record>, RequestError> {
            Ok(self.0.clone())
        }
    }

    fn topic(max_batch: usize) -> Topic {
        Topic {
            id: TopicId(1),
            name: "t".into(),
            count: PARTITIONER.count,
            max_batch,
            compacted: false,
            stamps: false,
            merges_batches: false,
            deletes: false,
            retention_ms: None,
            has_default_retention: false,
            schemas: None,
        }
    }

    fn random_record(number: u32) -> Record {
        let [key, value, headers, time] = murmur2(&number.to_be_bytes()).to_be_bytes();
        let header = Header { key: "tidemill-origin-queue".to_owned(), value: Some("q".into()) };
        Record {
            key: (key > 50).then(|| vec![key].into()),
            value: (value > 10).then(|| vec![7; usize::from(value)].into()),
            headers: vec![header; usize::from(headers % 3)],
            timestamp_ms: [0, 1, 5_000, i64::MAX][usize::from(time % 4)],
        }
    }

    #[test]
    fn every_partition_gets_its_records_in_order_in_batches_within_the_limit() {
        for (seed, max_batch) in (0..30).zip([400, 3_000, 1 << 20].repeat(10)) {
            let records = Listed((0..300).map(|n| random_record(300 * seed + n)).collect());
            let split = Split::scan(&records, &topic(max_batch), PARTITIONER).unwrap();
            assert!(split.is_valid);
            let mut expected: BTreeMap<u32, Vec<Record>> = BTreeMap::new();
            for (record, route) in records.0.iter().zip(&split.routes) {
                assert_eq!(*route, PARTITIONER.partition_of(record.key.as_deref()));
                let timestamp_ms = if record.timestamp_ms == 0 { NOW_MS } else { record.timestamp_ms };
                expected.entry(*route).or_default().push(Record { timestamp_ms, ..record.clone() });
            }
            let mut found: BTreeMap<u32, Vec<Record>> = BTreeMap::new();
            for (index, batches) in split.encode(&records, PRODUCER, NOW_MS).unwrap() {
                let stored = found.entry(index).or_default();
                for batch in batches {
                    let limits = Limits { batch: max_batch, ..Limits::DEFAULT };
                    let header = check(&batch.bytes, &limits).unwrap();
                    let base_sequence = i32::try_from(stored.len()).unwrap();
                    assert_eq!(header.producer(), Some(ProducerFields { base_sequence, ..PRODUCER }));
                    assert_eq!(header.count.unsigned_abs(), batch.records);
                    let mut all = tidemill_record::records(&batch.bytes, &limits).unwrap();
                    while let (provenance, Some(record)) = (all.next_provenance(), all.next()) {
                        let record = Record::from(record.unwrap());
                        assert_eq!(provenance == Provenance::Client, !record.headers.is_empty());
                        stored.push(record);
                    }
                }
            }
            assert_eq!(found, expected, "seed {seed}");
        }
    }

    #[test]
    fn the_number_of_records_is_limited_and_an_invalid_one_is_noted() {
        let scan =
            |records| Split::scan(&Listed(records), &topic(400), PARTITIONER).map(|split| split.is_valid);
        for count in [0, MAX_RECORDS + 1] {
            let error = scan(vec![Record::default(); count]).unwrap_err();
            assert_eq!(error.violation(), Some(("records", "1 to 100000")));
        }
        let large = Record { value: Some(vec![0; 400].into()), ..Record::default() };
        assert_eq!(scan(vec![large, Record::default()]), Ok(false));
    }
}
