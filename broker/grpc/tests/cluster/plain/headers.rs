//! The request headers that change a write: those of CloudEvents, and `Idempotency-Key`.

use super::*;

const TO_TOPIC: &str = "POST /v1/topics/t/records";
const TO_QUEUE: &str = "POST /v1/queues/q/messages";
const SEND: &str = "POST /tidemill.v1.Queues/Send";
const KEY: &str = "idempotency-key";

/// The headers of each record in the first partition, as `name=value` with spaces in between.
async fn stored_headers(broker: &Broker, topic: &str) -> Vec<String> {
    let text = |h: &tidemill_proto::v1::Header| format!("{}={}", h.key, str::from_utf8(h.value()).unwrap());
    let records = broker.fetch(topic, 0, 0, true, 0).await.records;
    records.iter().map(|record| record.headers.iter().map(text).collect::<Vec<_>>().join(" ")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cloud_event_keeps_its_attributes_as_the_headers_of_the_kafka_binding() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_11);
    client.create("t", 1).await;
    client.call("Queues/CreateQueue", json!({ "name": "q" })).await;
    let binary = [
        ("Ce-Type", "order.paid"),
        ("ce-id", "\"e \\\"1\\\"\""),
        ("ce-subject", "%e2%82%AC+100%,%2541"),
        ("ce-json", "{\"a\":1}"),
        JSON,
    ];
    for (line, topic) in [(TO_TOPIC, "t"), (TO_QUEUE, "q")] {
        client.send(line, &binary, "{}").await.ok();
        client
            .send(line, &[("content-type", "Application/CloudEvents+json; charset=utf-8")], "{}")
            .await
            .ok();
        client
            .send(&format!("{line}?header=ce_id:own"), &[("ce-id", "1"), ("ce-source", "/")], "")
            .await
            .ok();
        client.send(line, &[JSON, ("x-ce-id", "1")], "{}").await.ok();
        client.send(line, &[("ce-id", "%C0%A0")], "").await.ok();
        let expected = [
            "ce_id=e \"1\" ce_json={\"a\":1} ce_subject=€+100%,%41 ce_type=order.paid content-type=application/json",
            "content-type=Application/CloudEvents+json; charset=utf-8",
            "ce_id=own ce_source=/",
            "",
            "ce_id=%C0%A0",
        ];
        assert_eq!(stored_headers(&broker, topic).await, expected);
    }
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_an_idempotency_key_is_stored_once() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_11);
    broker.create("t", 1, &[("dedup.window.ms", "3600000")]).await;
    let settings = json!({ "queue.dedup.window.ms": "3600000" });
    client.call("Queues/CreateQueue", json!({ "name": "q", "settings": settings })).await;
    let publish = json!({ "topic": "t", "records": [{ "value": base64("j") }, { "value": base64("j") }] });
    let send = json!({ "queue": "q", "messages": [{ "body": base64("j") }, { "body": base64("j") }] });
    for (topic, short, (method, request)) in
        [("t", TO_TOPIC, (PUBLISH, publish)), ("q", TO_QUEUE, (SEND, send))]
    {
        for (key, trace, body, offset) in
            [("\"k\"", "1", "a", "0"), ("k", "2", "a", "0"), ("k", "3", "b", "1"), ("l", "4", "a", "2")]
        {
            let reply =
                client.send(short, &[("idempotency-key", key), ("ce-traceparent", trace)], body).await;
            assert_eq!(reply.ok()["results"][0]["offset"], offset, "{short} {key} {body}");
        }
        for _ in 0..2 {
            client.send(method, &[JSON, ("idempotency-key", "k")], request.to_string()).await.ok();
        }
        let long = "k".repeat(129);
        for headers in [&[(KEY, long.as_str())][..], &[(KEY, "k"), (KEY, "l")]].repeat(2) {
            client.send(short, headers, "z").await.ok();
        }
        for _ in 0..2 {
            client.send(short, &[(KEY, "\"\"")], "e").await.ok();
        }
        let values: Vec<String> =
            broker.read_all(topic, 0).await.into_iter().map(|(_, value)| value).collect();
        assert_eq!(values, ["a", "b", "a", "j", "j", "z", "z", "e", "e"]);
    }
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idempotency_key_works_without_a_setting_or_is_refused() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_2);
    broker
        .create("t", 1, &[("max.message.bytes", "1024"), ("message.timestamp.type", "LogAppendTime")])
        .await;
    client.call("Queues/CreateQueue", json!({ "name": "q" })).await;
    client.call("Exchanges/CreateExchange", json!({ "name": "all", "config": { "kind": "fanout" } })).await;
    client
        .call(
            "Exchanges/Bind",
            json!({ "binding": { "source": "all", "destination": { "kind": "queue", "name": "q" } } }),
        )
        .await;
    let records = json!([{ "value": base64("v") }]);
    let messages = json!([{ "body": base64("v") }]);
    let routed = json!({ "exchange": "all", "messages": [{ "routingKey": "q", "body": base64("v") }] });
    let requests = [
        // The key does not count towards the topic's limit.
        ("POST /v1/topics/t/records?timestamp_ms=5", "v".repeat(940)),
        (TO_QUEUE, "w".to_owned()),
        (PUBLISH, json!({ "topic": "t", "records": records }).to_string()),
        (SEND, json!({ "queue": "q", "messages": messages }).to_string()),
        ("POST /tidemill.v1.Exchanges/Publish", routed.to_string()),
    ];
    for (line, body) in requests.iter().chain(&requests) {
        client.send(line, &[JSON, (KEY, "k")], body.clone()).await.ok();
    }
    for (topic, count) in [("t", 2), ("q", 3)] {
        assert_eq!(broker.read_all(topic, 0).await.len(), count, "{topic}");
    }
    assert!(broker.fetch("t", 0, 0, true, 0).await.records[0].timestamp_ms > 5);

    let atomic = json!({ "topic": "t", "records": records, "atomic": true });
    let refused = client.send(PUBLISH, &[JSON, (KEY, "k")], atomic.to_string()).await;
    refused.assert_error(501, "UNSUPPORTED", "atomic");
    stop(cluster, broker).await;
}
