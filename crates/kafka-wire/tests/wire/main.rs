//! The codec on bytes that are written out by hand, on hostile lengths and on arbitrary input.

mod corpus;

use bytes::Bytes;
use proptest::prelude::*;
use tidemill_kafka_wire::{messages::*, *};

use self::corpus::kafka_request;

fn body(frame: &[Bytes]) -> Bytes {
    Bytes::from(frame.concat()).slice(4..)
}

fn decode<R: Request>(frame: Bytes) -> Result<R, DecodeError> {
    R::read(&mut RequestHeader::decode(R::API, frame)?.1)
}

fn header(api: ApiKey, version: i16) -> RequestHeader {
    RequestHeader { api, version, correlation_id: 7, client_id: String::new() }
}

/// A request header with correlation id 7 and a null client id.
fn frame(api: ApiKey, version: i16, rest: &[u8]) -> Bytes {
    let tags: &[u8] = if api.is_flexible(version) { &[0] } else { &[] };
    [&(api as i16).to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 7, 0xff, 0xff], tags, rest]
        .concat()
        .into()
}

#[test]
fn a_request_has_plain_or_compact_lengths_by_version() {
    let request = HeartbeatRequest { group: "g".into(), generation: 2, member: "m".into(), instance: None };
    for (version, bytes) in [
        (0, &b"\0\x01g\0\0\0\x02\0\x01m"[..]),
        (3, b"\0\x01g\0\0\0\x02\0\x01m\xff\xff"),
        (4, b"\x02g\0\0\0\x02\x02m\0\0"),
    ] {
        let expected = frame(ApiKey::Heartbeat, version, bytes);
        assert_eq!(body(&encode_request(version, 7, &request)), expected);
        assert_eq!(decode(expected), Ok(request.clone()));
    }
    let with_unknown_tag = frame(ApiKey::Heartbeat, 4, b"\x02g\0\0\0\x02\x02m\0\x01\x09\x02ab");
    assert_eq!(kafka_request::exercise(&with_unknown_tag), 1);
    assert_eq!(decode(with_unknown_tag), Ok(request));
}

#[test]
fn only_the_api_versions_response_has_no_tags_in_its_header() {
    let heartbeat = encode_response(&header(ApiKey::Heartbeat, 4), &HeartbeatResponse::default());
    assert_eq!(heartbeat.concat(), [0, 0, 0, 12, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0]);
    let versions = ApiVersionsResponse { finalized_features_epoch: 1, ..Default::default() };
    let encoded = body(&encode_response(&header(ApiKey::ApiVersions, 3), &versions));
    assert_eq!(encoded[..], [0, 0, 0, 7, 0, 0, 1, 0, 0, 0, 0, 1, 1, 8, 0, 0, 0, 0, 0, 0, 0, 1]);
    assert_eq!(decode_response::<ApiVersionsRequest>(3, encoded), Ok((7, versions)));
}

#[test]
fn fetched_batches_are_shared_and_not_copied() {
    let stored = Bytes::from(vec![9; 100_000]);
    let records = Records(vec![RecordBatch { base_offset: 5, leader_epoch: 3, rest: stored.clone() }]);
    let partitions = vec![FetchedPartition { records, ..Default::default() }];
    let response = FetchResponse {
        topics: vec![FetchedTopic { partitions, ..Default::default() }],
        ..Default::default()
    };
    for version in ApiKey::Fetch.versions() {
        let buffers = encode_response(&header(ApiKey::Fetch, version), &response);
        assert!(buffers.iter().any(|buffer| buffer.as_ptr() == stored.as_ptr()));
        assert_eq!(decode_response::<FetchRequest>(version, body(&buffers)), Ok((7, response.clone())));
    }
}

#[test]
fn records_may_be_null_or_end_inside_a_batch() {
    let read = |bytes: &[u8]| {
        let field = [&i32::try_from(bytes.len()).unwrap().to_be_bytes()[..], bytes].concat();
        let batches = decode_embedded::<Records>(field.into()).unwrap().0;
        batches.iter().map(|batch| (batch.base_offset, batch.rest.len())).collect::<Vec<_>>()
    };
    let batch = |base_offset| RecordBatch { base_offset, leader_epoch: 0, rest: vec![2; 50].into() };
    let mut two = encode_embedded(&Records(vec![batch(5), batch(6)]))[4..].to_vec();
    assert_eq!(read(&two), [(5, 50), (6, 50)]);
    for cut in 66..two.len() {
        assert_eq!(read(&two[..cut]), [(5, 50)]);
    }
    two[74] = 0xff;
    assert_eq!(read(&two), [(5, 50), (6, 0)], "a negative length");
    assert_eq!(decode_embedded(Bytes::from_static(&[0xff; 4])), Ok(Records::default()));
}

#[test]
fn a_request_can_have_a_client_id() {
    for version in [0, 4] {
        let sent = RequestHeader { client_id: "mirror".into(), ..header(ApiKey::Heartbeat, version) };
        let frame = body(&encode_request_with(&sent, &HeartbeatRequest::default()));
        assert_eq!(RequestHeader::decode(ApiKey::Heartbeat, frame).unwrap().0, sent);
    }
}

#[test]
fn a_response_may_have_more_elements_than_a_request() {
    let partitions = vec![MetadataPartition { replicas: vec![0; MAX_ELEMENTS], ..Default::default() }];
    let topics = vec![MetadataTopic { partitions, ..Default::default() }];
    let response = MetadataResponse { topics, ..Default::default() };
    let frame = body(&encode_response(&header(ApiKey::Metadata, 4), &response));
    assert!(decode_response::<MetadataRequest>(4, frame).is_ok());
}

#[test]
fn counts_and_lengths_are_bounded() {
    let groups =
        |version, bytes: &[u8]| decode::<DeleteGroupsRequest>(frame(ApiKey::DeleteGroups, version, bytes));
    assert_eq!(groups(0, b"\x7f\xff\xff\xff"), Err(DecodeError::Truncated));
    assert_eq!(groups(0, b"\xff\xff\xff\xfe"), Err(DecodeError::Length));
    assert_eq!(groups(2, b"\xff\xff\xff\xff\x0f"), Err(DecodeError::Truncated));
    assert_eq!(groups(2, b"\xff\xff\xff\xff\xff\x01"), Err(DecodeError::Length));
    assert_eq!(groups(0, b"\0\0\0\x01\0\x02a\xff").unwrap().groups, ["a?"]);

    // The limit is on the sum over all arrays.
    let topic = TopicPartitions { name: "t".into(), partitions: vec![0; MAX_ELEMENTS / 2] };
    let request =
        |n| body(&encode_request(0, 7, &DescribeProducersRequest { topics: vec![topic.clone(); n] }));
    assert!(decode::<DescribeProducersRequest>(request(1)).is_ok());
    assert_eq!(decode::<DescribeProducersRequest>(request(2)), Err(DecodeError::TooManyElements));
}

#[test]
fn a_reader_can_have_a_lower_limit_of_elements() {
    let read = |max| {
        let topic = TopicPartitions { name: "t".to_owned(), partitions: vec![0; 10] };
        let frame = body(&encode_request(0, 7, &DescribeProducersRequest { topics: vec![topic] }));
        let (_, mut reader) = RequestHeader::decode(ApiKey::DescribeProducers, frame).unwrap();
        reader.limit_elements(max);
        DescribeProducersRequest::read(&mut reader).map(drop)
    };
    assert_eq!((read(11), read(10)), (Ok(()), Err(DecodeError::OverLimit(10))));
}

#[test]
fn a_name_that_no_topic_can_have_is_limited_by_its_number_of_partitions() {
    let elements = |name_len, partitions| {
        let topic = TopicPartitions { name: "t".repeat(name_len), partitions: vec![0; partitions] };
        let frame = body(&encode_request(0, 7, &DescribeProducersRequest { topics: vec![topic] }));
        let (_, mut reader) = RequestHeader::decode(ApiKey::DescribeProducers, frame).unwrap();
        DescribeProducersRequest::read(&mut reader).map(|_| reader.elements())
    };
    assert_eq!(elements(249, 100_000), Ok(100_001));
    assert_eq!(elements(16_384, 512), Ok(513));
    assert_eq!(elements(16_384, 513), Err(DecodeError::LongName));
}

fn join_request() -> impl Strategy<Value = JoinGroupRequest> {
    let protocol = (".{0,9}", prop::collection::vec(any::<u8>(), 0..300))
        .prop_map(|(name, metadata)| JoinProtocol { name, metadata: metadata.into() });
    (".{0,200}", any::<i32>(), prop::option::of(".{0,9}"), prop::collection::vec(protocol, 0..4)).prop_map(
        |(group, session_timeout_ms, instance, protocols)| JoinGroupRequest {
            group,
            session_timeout_ms,
            instance,
            protocols,
            ..Default::default()
        },
    )
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..200)) {
        for api in ApiKey::ALL {
            let _ = RequestHeader::decode(*api, bytes.clone().into());
            for version in api.versions() {
                kafka_request::exercise(&frame(*api, version, &bytes));
            }
        }
    }

    #[test]
    fn a_request_round_trips_and_no_prefix_of_it_decodes(request in join_request(), version in 5..=9_i16, cut: prop::sample::Index) {
        let encoded = body(&encode_request(version, 7, &request));
        prop_assert!(decode::<JoinGroupRequest>(encoded.slice(..cut.index(encoded.len()))).is_err());
        prop_assert_eq!(decode(encoded), Ok(request));
    }
}
