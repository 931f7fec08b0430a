//! A partition of small batches, and what each kind of reader must get from it.

use std::{
    io::{Read, Write},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use tidemill_kafka_wire::{
    Code, MIRROR_CLIENT_PREFIX, RecordBatch,
    messages::{
        FetchPartition, FetchRequest, FetchTopic, FetchedPartition, ProducePartition, ProduceRequest,
        ProduceTopic,
    },
};
use tidemill_record::{
    BatchBuilder, Compression, HeaderRef, Limits, ProducerFields, Record, check_stored, records,
};

use crate::upgrade::kafka::Kafka;

/// Anything that takes longer has hung.
pub(crate) const LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);
/// The last version that names a topic instead of its ID.
const FETCH_VERSION: i16 = 12;
/// Two idempotent producers take turns. The broker assigns no ID as high as these.
const FIRST_PRODUCER: i64 = 7_000_000;
const FIRST_TIMESTAMP: i64 = 1_700_000_000_000;

/// How a partition is fetched.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader {
    pub(crate) is_mirror: bool,
    pub(crate) is_committed: bool,
    pub(crate) max_bytes: i32,
}

pub(crate) const CONSUMER: Reader = Reader { is_mirror: false, is_committed: true, max_bytes: 1 << 20 };
pub(crate) const MIRROR: Reader = Reader { is_mirror: true, ..CONSUMER };

/// The batches that were written to partition 0 of a topic. Each is one entry.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) topic: String,
    pub(crate) batches: Vec<RecordBatch>,
    compression: Compression,
}

/// The records in the first `batches` of a log. Every tenth batch has three, and the others have one.
fn records_before(batches: u16) -> u16 {
    batches + 2 * batches.div_ceil(10)
}

/// Batch `n` of every log. A fixture holds these, so they must not change.
fn batch(n: u16, compression: Compression) -> Result<Bytes> {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    for record in records_before(n)..records_before(n + 1) {
        // Timestamps grow, but not from each record to the next.
        let timestamp = FIRST_TIMESTAMP + i64::from(record) * 100 - i64::from(record % 3) * 250;
        let key = format!("key-{}", record % 7);
        let value = format!("value-{record:.<width$}", width = 100 + usize::from(record % 300));
        let value = match record % 97 {
            5 => None,
            6 => Some(&[][..]),
            _ => Some(value.as_bytes()),
        };
        let headers = [HeaderRef { key: "text", value }, HeaderRef { key: "null", value: None }];
        let headers = if record % 11 == 0 { &headers[..] } else { &[] };
        builder.append(timestamp, (record % 50 != 9).then_some(key.as_bytes()), value, headers)?;
    }
    // The first producer has all batches of three records.
    let base_sequence = if n.is_multiple_of(2) { records_before(n) - n / 2 } else { n / 2 };
    let id = FIRST_PRODUCER + i64::from(n % 2);
    let producer = ProducerFields { id, epoch: 0, base_sequence: base_sequence.into() };
    Ok(builder.finish(compression, Some(producer))?)
}

fn placed(base_offset: i64, batch: &Bytes) -> RecordBatch {
    RecordBatch { base_offset, leader_epoch: -1, rest: batch.slice(RecordBatch::PREFIX..) }
}

fn whole(batch: &RecordBatch) -> Result<Bytes> {
    let (length, epoch) = (i32::try_from(batch.rest.len() + 4)?, batch.leader_epoch);
    let parts =
        [&batch.base_offset.to_be_bytes()[..], &length.to_be_bytes(), &epoch.to_be_bytes(), &batch.rest];
    Ok(parts.concat().into())
}

/// Each record with its offset, without the markers of transactions. It verifies the checksums, as a consumer does.
pub(crate) fn decode(batches: &[RecordBatch]) -> Result<Vec<(i64, Record)>> {
    let mut found = Vec::new();
    for batch in batches {
        let bytes = whole(batch)?;
        if check_stored(&bytes, &Limits::DEFAULT)?.attributes.is_control() {
            continue;
        }
        for record in records(&bytes, &Limits::DEFAULT)? {
            let record = record?;
            let offset = batch.base_offset + i64::from(record.offset_delta);
            found.push((offset, Record { offset_delta: 0, ..record }));
        }
    }
    Ok(found)
}

/// Names the first difference, because the lists are too long to print.
pub(crate) fn same<T: PartialEq + std::fmt::Debug>(found: &[T], expected: &[T]) -> Result<()> {
    let at = found.iter().zip(expected).take_while(|(a, b)| a == b).count();
    let (count, all) = (found.len(), expected.len());
    let (found, expected) = (found.get(at), expected.get(at));
    ensure!(found == expected, "{count} of {all} items; item {at} is {found:?} instead of {expected:?}");
    Ok(())
}

/// Repeats a request while a partition is being opened.
fn retried<T>(mut request: impl FnMut() -> Result<Result<T, String>>) -> Result<T> {
    let end = Instant::now() + LIMIT;
    loop {
        match request()? {
            Ok(value) => return Ok(value),
            Err(refusal) => ensure!(Instant::now() < end, "still refused after {LIMIT:?}: {refusal}"),
        }
        std::thread::park_timeout(PAUSE);
    }
}

/// Writes one batch to each of these topics in one request, and returns the offsets.
pub(crate) fn produce(kafka: &mut Kafka<impl Read + Write>, batches: &[(&str, Bytes)]) -> Result<Vec<i64>> {
    let topics = batches.iter().map(|(name, records)| ProduceTopic {
        name: (*name).to_owned(),
        partitions: vec![ProducePartition { index: 0, records: records.clone() }],
    });
    let request = ProduceRequest { timeout_ms: 60_000, topics: topics.collect(), ..Default::default() };
    retried(|| {
        let response = kafka.call(&request)?;
        let partitions = || response.topics.iter().flat_map(|topic| &topic.partitions);
        let is_written = partitions().all(|partition| partition.error == Code::NONE);
        Ok(if is_written {
            Ok(partitions().map(|p| p.base_offset).collect())
        } else {
            Err(format!("{response:?}"))
        })
    })
}

/// Adds `count` batches to each log, in turn, so that their entries are scattered on the bookies.
pub(crate) fn write(kafka: &mut Kafka<impl Read + Write>, logs: &mut [Log], count: u16) -> Result<()> {
    for _ in 0..count {
        let mut batches = Vec::new();
        for log in &*logs {
            batches.push((log.topic.as_str(), batch(log.batches.len().try_into()?, log.compression)?));
        }
        let offsets = produce(kafka, &batches)?;
        let written: Vec<_> =
            offsets.into_iter().zip(&batches).map(|(at, (_, bytes))| placed(at, bytes)).collect();
        for (log, batch) in logs.iter_mut().zip(written) {
            log.batches.push(batch);
        }
    }
    Ok(())
}

impl Log {
    /// A log that got `count` batches and nothing else.
    pub(crate) fn with(topic: &str, count: u16) -> Result<Self> {
        let compression = Compression::None;
        let batches = (0..count).map(|n| Ok(placed(records_before(n).into(), &batch(n, compression)?)));
        Ok(Self { topic: topic.to_owned(), batches: batches.collect::<Result<_>>()?, compression })
    }

    /// The same log, whose further batches are compressed with lz4.
    pub(crate) fn compressed(self) -> Self {
        Self { compression: Compression::Lz4, ..self }
    }

    /// The same log from batch `n` on.
    pub(crate) fn from(&self, n: usize) -> Self {
        Self { topic: self.topic.clone(), batches: self.batches[n..].to_vec(), compression: self.compression }
    }

    pub(crate) fn start(&self) -> i64 {
        self.batches.first().map_or(0, |batch| batch.base_offset)
    }

    pub(crate) fn records(&self) -> Result<Vec<(i64, Record)>> {
        decode(&self.batches)
    }

    /// Sends the first batch again, and returns the offset that the broker reports.
    pub(crate) fn retry_first(&self, kafka: &mut Kafka<impl Read + Write>) -> Result<i64> {
        let first = RecordBatch { base_offset: 0, ..self.batches.first().context("no batch")?.clone() };
        Ok(produce(kafka, &[(&self.topic, whole(&first)?)])?[0])
    }

    /// The response to one fetch, which may be an error.
    pub(crate) fn fetch(
        &self,
        kafka: &mut Kafka<impl Read + Write>,
        reader: Reader,
        offset: i64,
    ) -> Result<FetchedPartition> {
        let partitions = vec![FetchPartition { offset, max_bytes: reader.max_bytes, ..Default::default() }];
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            isolation_level: reader.is_committed.into(),
            topics: vec![FetchTopic { name: self.topic.clone(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let client =
            if reader.is_mirror { format!("{MIRROR_CLIENT_PREFIX}test") } else { "reader".to_owned() };
        let topic = kafka.call_as(&client, FETCH_VERSION, &request)?.topics.pop();
        topic.and_then(|mut topic| topic.partitions.pop()).context("a response without the partition")
    }

    /// The batches that a reader gets from the start of this log to the end of the partition.
    pub(crate) fn read(
        &self,
        kafka: &mut Kafka<impl Read + Write>,
        reader: Reader,
    ) -> Result<Vec<RecordBatch>> {
        let (mut offset, mut found) = (self.start(), Vec::new());
        loop {
            let end = |p: &FetchedPartition| {
                if reader.is_committed { p.last_stable_offset } else { p.high_watermark }
            };
            let fetched = retried(|| {
                let fetched = self.fetch(kafka, reader, offset)?;
                let has_progress = !fetched.records.0.is_empty() || offset >= end(&fetched);
                let is_done = fetched.error == Code::NONE && has_progress;
                Ok(if is_done {
                    Ok(fetched)
                } else {
                    Err(format!("{} at {offset}: {fetched:?}", self.topic))
                })
            })?;
            let (end, batches) = (end(&fetched), fetched.records.0);
            let bytes: usize = batches.iter().map(|batch| RecordBatch::PREFIX + batch.rest.len()).sum();
            // Only a batch that was written with that size may exceed the limit.
            let is_original = || self.batches.iter().any(|own| batches.iter().all(|b| b.rest == own.rest));
            ensure!(bytes <= reader.max_bytes.try_into()? || is_original(), "{bytes} bytes for {reader:?}");
            for batch in batches {
                offset = check_stored(&whole(&batch)?, &Limits::DEFAULT)?.next_offset().0;
                found.push(RecordBatch { leader_epoch: -1, ..batch });
            }
            if offset >= end {
                return Ok(found);
            }
        }
    }

    /// Checks that a reader gets exactly the records of this log.
    pub(crate) fn check_records(&self, kafka: &mut Kafka<impl Read + Write>, reader: Reader) -> Result<()> {
        let found = decode(&self.read(kafka, reader)?)?;
        same(&found, &self.records()?)
            .with_context(|| format!("the records of {} for {reader:?}", self.topic))
    }

    /// Checks that a reader gets the batches as they were written, with their producers.
    pub(crate) fn check_batches(&self, kafka: &mut Kafka<impl Read + Write>, reader: Reader) -> Result<()> {
        let found = self.read(kafka, reader)?;
        same(&found, &self.batches).with_context(|| format!("the batches of {} for {reader:?}", self.topic))
    }

    /// Checks what a consumer and a mirror get.
    pub(crate) fn check(&self, kafka: &mut Kafka<impl Read + Write>) -> Result<()> {
        self.check_records(kafka, CONSUMER)?;
        self.check_batches(kafka, MIRROR)
    }
}
