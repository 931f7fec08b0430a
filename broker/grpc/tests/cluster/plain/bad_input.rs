//! Requests that are refused, and write nothing.

use std::convert::Infallible;

use http_body::Frame;
use http_body_util::StreamBody;

use super::*;

/// A body of unknown size.
fn chunked(chunk: &'static [u8], count: usize) -> Body {
    let frames = (0..count).map(move |_| Ok::<_, Infallible>(Frame::data(Bytes::from_static(chunk))));
    Body::new(StreamBody::new(futures::stream::iter(frames)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_request_names_its_field() {
    let (cluster, broker) = start().await;
    Client(&broker, Version::HTTP_11).create("t", 1).await;
    let after_a_good_record =
        |record: &str| format!(r#"{{"topic":"t","records":[{{"value":"YQ=="}},{record}]}}"#);
    for version in VERSIONS {
        let client = Client(&broker, version);
        for (record, field, text) in [
            (r#"{"value":"not base64!"}"#, "records[1].value", "expected a string in base64"),
            (r#"{"vaule":""}"#, "records[1].vaule", "unknown field"),
            (r#"{"key":"","key":""}"#, "records[1].key", "given twice"),
            (r#"{"timestampMs":1.5}"#, "records[1].timestampMs", "expected an integer"),
            (r#"{"headers":{}}"#, "records[1].headers", "expected an array"),
        ] {
            let reply = client.send(PUBLISH, &[JSON], after_a_good_record(record)).await;
            reply.assert_error(400, "INVALID_ARGUMENT", text);
            assert_eq!(reply.json["field"], field);
        }
        for (body, text) in [
            (after_a_good_record("{").into_bytes(), "invalid JSON"),
            ("[".repeat(1_000).into_bytes(), "invalid JSON"),
            (b"[]".to_vec(), "expected an object"),
            (b"{\"topic\":\"\xff\"}".to_vec(), "UTF-8"),
        ] {
            client.send(PUBLISH, &[JSON], body).await.assert_error(400, "INVALID_ARGUMENT", text);
        }
        for (query, text) in [
            ("kee=1", "expected one of key, header, partition"),
            ("key=1&key=2", "invalid key"),
            ("partition=-1", "invalid partition \"-1\""),
            ("header=name", "expected NAME:VALUE"),
        ] {
            let reply = client.send(&format!("POST /v1/topics/t/records?{query}"), &[], "v").await;
            reply.assert_error(400, "INVALID_ARGUMENT", text);
        }
        for (line, header, status, code, text) in [
            (PUBLISH, ("content-type", "text/plain"), 415, "INVALID_ARGUMENT", "application/json"),
            (
                "POST /v1/topics/t/records",
                ("content-encoding", "gzip"),
                501,
                "UNSUPPORTED",
                "Content-Encoding",
            ),
            (
                "POST /v1/topics/t/records",
                ("connect-timeout-ms", "1s"),
                400,
                "INVALID_ARGUMENT",
                "Timeout-Ms",
            ),
            ("POST /v1/topics/%FF/records", JSON, 400, "INVALID_ARGUMENT", "invalid topic"),
            ("PUT /v1/topics/t/records", JSON, 405, "UNSUPPORTED", "GET or POST"),
            ("PUT /tidemill.v1.Messages/Publish", JSON, 405, "UNSUPPORTED", "must be POST"),
            ("POST /tidemill.v1.Messages/Consume", JSON, 404, "UNSUPPORTED", "not served"),
            ("POST /tidemill.v1.TransactionPeers/Forward", JSON, 404, "UNSUPPORTED", "not served"),
            ("POST /tidemill.v1.Control/DeleteTopics", JSON, 404, "UNSUPPORTED", "not served"),
            ("POST /tidemill.v1.Admin/RunRecoveryStep", JSON, 404, "UNSUPPORTED", "not served"),
        ] {
            client.send(line, &[header], after_a_good_record("{}")).await.assert_error(status, code, text);
        }
    }
    assert_eq!(broker.read_all("t", 0).await, []);
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_request_names_its_limit() {
    static CHUNK: [u8; 1 << 16] = [b' '; 1 << 16];
    let (cluster, broker) = start().await;
    Client(&broker, Version::HTTP_11).create("t", 1).await;
    let short = "POST /v1/topics/t/records";
    for version in VERSIONS {
        let client = Client(&broker, version);
        let announced = client.send(PUBLISH, &[JSON], vec![b' '; (16 << 20) + 1]).await;
        announced.assert_error(413, "MESSAGE_TOO_LARGE", "16777216 bytes");
        let streamed = client.send_body(short, &[], chunked(&CHUNK, 257)).await;
        streamed.assert_error(413, "MESSAGE_TOO_LARGE", "16777216 bytes");
        let record = client.send_body(short, &[], chunked(&CHUNK, 40)).await;
        record.assert_error(413, "MESSAGE_TOO_LARGE", "max.message.bytes");
    }
    let client = Client(&broker, Version::HTTP_11);
    for (records, text) in [(130_000, "250000 JSON values"), (90_000, "bytes of memory")] {
        let body = format!(r#"{{"topic":"t","records":[{}{{}}]}}"#, "{},".repeat(records));
        client.send(PUBLISH, &[JSON], body).await.assert_error(413, "MESSAGE_TOO_LARGE", text);
    }
    assert_eq!(broker.read_all("t", 0).await, []);

    client.send_body(short, &[], chunked(&CHUNK[..1_000], 100)).await.ok();
    assert_eq!(broker.read_all("t", 0).await, [(0, " ".repeat(100_000))]);
    stop(cluster, broker).await;
}
