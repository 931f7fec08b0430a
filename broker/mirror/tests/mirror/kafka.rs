//! What an application does, through the Kafka listener of a cluster with one broker.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
};

use bytes::Bytes;
use tidemill_kafka_wire::{
    Code, Records, Request, decode_response, encode_embedded, encode_request, messages::*,
};
use tidemill_record::{BatchBuilder, BatchOptions, Compression, HeaderRef, Limits, ProducerFields, Record};

use crate::harness::{PATIENCE, eventually};

const TIMEOUT_MS: i32 = 30_000;
const TOPIC: i8 = 2;
const TRANSACTIONAL_ID: &str = "app";
/// After these, nothing was written and a retry can help.
const TEMPORARY: [Code; 5] = [
    Code::UNKNOWN_TOPIC_OR_PARTITION,
    Code::NOT_LEADER_OR_FOLLOWER,
    Code::NOT_ENOUGH_REPLICAS,
    Code::CONCURRENT_TRANSACTIONS,
    Code::COORDINATOR_NOT_AVAILABLE,
];

pub(crate) struct Kafka(TcpStream);

fn check(code: Code) -> Result<(), Code> {
    if code == Code::NONE { Ok(()) } else { Err(code) }
}

/// A compressed batch whose records have a timestamp, a key and a header besides these values.
pub(crate) fn batch(values: &[&str], options: &BatchOptions) -> Bytes {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    for (value, timestamp) in values.iter().zip(1_700_000_000_000_i64..) {
        let header = HeaderRef { key: "trace", value: Some(b"1") };
        builder.append(timestamp, Some(value.as_bytes()), Some(value.as_bytes()), &[header]).unwrap();
    }
    builder.finish_with(&BatchOptions { compression: Compression::Lz4, ..*options }).unwrap()
}

/// A batch as a redrive writes it.
pub(crate) fn redriven_batch() -> Bytes {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    let header = HeaderRef { key: "tidemill-redrive-to", value: Some(b"7") };
    builder.append(1_700_000_000_000, None, Some(b"again"), &[header]).unwrap();
    builder.finish(Compression::None, None).unwrap()
}

impl Kafka {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Self(stream)
    }

    fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.0.write_all(&encode_request(version, 1, request).concat()).unwrap();
        let mut len = [0; 4];
        self.0.read_exact(&mut len).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(len) as usize];
        self.0.read_exact(&mut frame).unwrap();
        decode_response::<R>(version, frame.into()).unwrap().1
    }

    pub(crate) fn create(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let config = |&(key, value): &(&str, &str)| ConfigValue {
            name: key.to_owned(),
            value: Some(value.to_owned()),
        };
        let configs = configs.iter().map(config).collect();
        let topics = vec![NewTopic { name: name.to_owned(), partitions, configs, ..Default::default() }];
        let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        // A deleted topic keeps its name for a moment.
        eventually(|| check(self.call(7, &request).topics[0].error));
    }

    pub(crate) fn delete(&mut self, name: &str) {
        let request = DeleteTopicsRequest {
            names: vec![name.to_owned()],
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        check(self.call(5, &request).topics[0].error).unwrap();
    }

    pub(crate) fn delete_group(&mut self, name: &str) {
        let request = DeleteGroupsRequest { groups: vec![name.to_owned()] };
        eventually(|| check(self.call(1, &request).groups[0].error));
    }

    pub(crate) fn grow(&mut self, name: &str, count: i32) {
        let topics = vec![TopicGrowth { name: name.to_owned(), count, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        check(self.call(3, &request).topics[0].error).unwrap();
    }

    pub(crate) fn topics(&mut self) -> Vec<String> {
        self.call(12, &MetadataRequest::default()).topics.into_iter().filter_map(|topic| topic.name).collect()
    }

    pub(crate) fn set_config(&mut self, topic: &str, key: &str, value: &str) {
        let configs =
            vec![ConfigChange { name: key.to_owned(), operation: 0, value: Some(value.to_owned()) }];
        let resources = vec![ConfigChanges { kind: TOPIC, name: topic.to_owned(), configs }];
        let response = self.call(1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
        assert_eq!(response.resources[0].error, Code::NONE, "{response:?}");
    }

    pub(crate) fn config(&mut self, topic: &str, key: &str) -> Option<String> {
        let resources =
            vec![ConfigQuery { kind: TOPIC, name: topic.to_owned(), keys: Some(vec![key.to_owned()]) }];
        let mut response = self.call(4, &DescribeConfigsRequest { resources, ..Default::default() });
        response.resources.pop()?.configs.pop()?.value
    }

    fn produce(&mut self, topic: &str, index: i32, records: Bytes, id: Option<&str>) -> Result<i64, Code> {
        let topics = vec![ProduceTopic {
            name: topic.to_owned(),
            partitions: vec![ProducePartition { index, records }],
        }];
        let request = ProduceRequest {
            transactional_id: id.map(str::to_owned),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topics,
        };
        eventually(|| {
            let written = self.call(9, &request).topics.remove(0).partitions.remove(0);
            if TEMPORARY.contains(&written.error) {
                return Err(written.message);
            }
            Ok(check(written.error).map(|()| written.base_offset))
        })
    }

    /// Returns the offset of the first value.
    pub(crate) fn write(&mut self, topic: &str, partition: i32, values: &[&str]) -> Result<i64, Code> {
        self.produce(topic, partition, batch(values, &BatchOptions::default()), None)
    }

    /// Writes a client's copy of a redriven message to partition 0.
    pub(crate) fn forward_redriven(&mut self, topic: &str) -> Result<i64, Code> {
        self.produce(topic, 0, redriven_batch(), None)
    }

    /// Writes to partition 0 of a topic that has just been made writable.
    pub(crate) fn write_when_allowed(&mut self, topic: &str, values: &[&str]) -> i64 {
        eventually(|| self.write(topic, 0, values))
    }

    /// Writes `values` to partition 0 in a transaction of their own, and waits for its marker.
    pub(crate) fn transact(&mut self, topic: &str, values: &[&str], commit: bool) {
        let transactional_id = TRANSACTIONAL_ID.to_owned();
        let init = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            timeout_ms: 2 * TIMEOUT_MS,
            ..Default::default()
        };
        let (producer_id, producer_epoch) = eventually(|| {
            let response = self.call(4, &init);
            check(response.error).map(|()| (response.producer_id, response.producer_epoch))
        });
        let topics = vec![TopicPartitions { name: topic.to_owned(), partitions: vec![0] }];
        let add = AddPartitionsToTxnRequest {
            transactional_id: transactional_id.clone(),
            producer_id,
            producer_epoch,
            topics,
        };
        eventually(|| check(self.call(3, &add).topics[0].partitions[0].error));
        let producer = Some(ProducerFields { id: producer_id, epoch: producer_epoch, base_sequence: 0 });
        let records =
            batch(values, &BatchOptions { producer, transactional: true, ..BatchOptions::default() });
        let first = self.produce(topic, 0, records, Some(TRANSACTIONAL_ID)).unwrap();
        let end = EndTxnRequest { transactional_id, producer_id, producer_epoch, commit };
        eventually(|| check(self.call(3, &end).error));
        let marker = first + i64::try_from(values.len()).unwrap();
        eventually(|| (self.bound(topic, 0, -1) > marker).then_some(()).ok_or("no marker"));
    }

    fn bound(&mut self, topic: &str, index: i32, timestamp: i64) -> i64 {
        let partitions = vec![ListOffsetsPartition { index, timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
        let request = ListOffsetsRequest { topics, ..Default::default() };
        eventually(|| {
            let found = self.call(7, &request).topics.remove(0).partitions.remove(0);
            check(found.error).map(|()| found.offset)
        })
    }

    pub(crate) fn log_start(&mut self, topic: &str, partition: i32) -> i64 {
        self.bound(topic, partition, -2)
    }

    pub(crate) fn delete_records(&mut self, topic: &str, index: i32, offset: i64) {
        let partitions = vec![DeleteRecordsPartition { index, offset }];
        let topics = vec![DeleteRecordsTopic { name: topic.to_owned(), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS };
        check(self.call(2, &request).topics[0].partitions[0].error).unwrap();
    }

    /// The committed records with their offsets. Their own offset deltas are 0, because a batch may have been trimmed.
    pub(crate) fn read(&mut self, topic: &str, index: i32) -> Vec<(i64, Record)> {
        let (start, end) = (self.log_start(topic, index), self.bound(topic, index, -1));
        let (mut offset, mut found) = (start, Vec::new());
        while offset < end {
            let partitions = vec![FetchPartition { index, offset, max_bytes: 1 << 20, ..Default::default() }];
            let topics = vec![FetchTopic { name: topic.to_owned(), partitions, ..Default::default() }];
            let request = FetchRequest { max_wait_ms: 100, isolation_level: 1, topics, ..Default::default() };
            let records: Records = eventually(|| {
                let fetched = self.call(12, &request).topics.remove(0).partitions.remove(0);
                if fetched.records.0.is_empty() { Err(fetched.error) } else { Ok(fetched.records) }
            });
            for batch in tidemill_record::batches(encode_embedded(&records).slice(4..)).map(Result::unwrap) {
                let all = batch.records(&Limits::DEFAULT).unwrap().map(Result::unwrap);
                let placed = all.map(|r| {
                    (batch.header.base_offset.0 + i64::from(r.offset_delta), Record { offset_delta: 0, ..r })
                });
                found.extend(placed.filter(|(at, _)| *at >= offset && !batch.header.attributes.is_control()));
                offset = batch.header.next_offset().0;
            }
        }
        found
    }

    /// The records of partition 0, as in `0:a 2:b`.
    pub(crate) fn values(&mut self, topic: &str) -> String {
        let text = |(offset, record): (i64, Record)| {
            format!("{offset}:{}", String::from_utf8_lossy(&record.value.unwrap()))
        };
        self.read(topic, 0).into_iter().map(text).collect::<Vec<_>>().join(" ")
    }

    /// Commits an offset in partition 0, with the metadata `note` and a leader epoch.
    pub(crate) fn commit(&mut self, group: &str, topic: &str, offset: i64) {
        let partitions = vec![CommitPartition {
            offset,
            leader_epoch: 1,
            metadata: Some("note".to_owned()),
            ..Default::default()
        }];
        let topics = vec![CommitTopic { name: topic.to_owned(), partitions }];
        let request = OffsetCommitRequest { group: group.to_owned(), topics, ..Default::default() };
        eventually(|| check(self.call(8, &request).topics[0].partitions[0].error));
    }

    /// The offset in partition 0, its metadata and its leader epoch.
    pub(crate) fn committed(&mut self, group: &str, topic: &str) -> (i64, String, i32) {
        let topics = Some(vec![TopicPartitions { name: topic.to_owned(), partitions: vec![0] }]);
        let request = OffsetFetchRequest { group: group.to_owned(), topics, ..Default::default() };
        let found = eventually(|| {
            let mut response = self.call(7, &request);
            check(response.error).map(|()| response.topics.remove(0).partitions.remove(0))
        });
        (found.offset, found.metadata, found.leader_epoch)
    }

    /// Creates a share group if necessary, and lets it start at this offset of partition 0.
    pub(crate) fn start_queue(&mut self, group: &str, topic: &str, start_offset: i64) {
        let topics = vec![ShareStartsOfTopic {
            name: topic.to_owned(),
            partitions: vec![ShareStart { index: 0, start_offset }],
        }];
        let request = AlterShareGroupOffsetsRequest { group: group.to_owned(), topics };
        eventually(|| check(self.call(0, &request).error));
    }

    pub(crate) fn queue_start(&mut self, group: &str) -> Option<i64> {
        let groups = vec![ShareOffsetsQuery { group: group.to_owned(), topics: None }];
        let response = self.call(1, &DescribeShareGroupOffsetsRequest { groups });
        Some(response.groups.first()?.topics.first()?.partitions.first()?.start_offset)
    }
}
