//! The request headers that change a write: those of CloudEvents, and `Idempotency-Key`.

use super::*;

const TO_TOPIC: &str = "POST /v1/topics/t/records";
const TO_QUEUE: &str = "POST /v1/queues/q/messages";
const SEND: &str = "POST /tidemill.v1.Queues/Send";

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
        let overlong = client.send(line, &[("ce-id", "%C0%A0")], "").await;
        overlong.assert_error(400, "INVALID_ARGUMENT", "ce-id");
        let expected = [
            "ce_id=e \"1\" ce_json={\"a\":1} ce_subject=€+100%,%41 ce_type=order.paid content-type=application/json",
            "content-type=Application/CloudEvents+json; charset=utf-8",
            "ce_id=own ce_source=/",
            "",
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
        let values: Vec<String> =
            broker.read_all(topic, 0).await.into_iter().map(|(_, value)| value).collect();
        assert_eq!(values, ["a", "b", "a", "j", "j"]);
    }
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idempotency_key_that_cannot_work_is_refused() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_2);
    client.create("t", 1).await;
    client.call("Queues/CreateQueue", json!({ "name": "q" })).await;
    let key = ("idempotency-key", "k");
    client.send(TO_TOPIC, &[key], "v").await.assert_error(400, "UNSUPPORTED", "dedup.window.ms");
    client.send(TO_QUEUE, &[key], "v").await.assert_error(400, "INVALID_ARGUMENT", "queue.dedup.window.ms");
    let in_query = client.send(&format!("{TO_TOPIC}?idempotency_key=k"), &[], "v").await;
    in_query.assert_error(400, "UNSUPPORTED", "dedup.window.ms");
    let mut request = json!({ "topic": "t", "records": [{}] });
    let reply = client.send(PUBLISH, &[JSON, key], request.to_string()).await;
    reply.assert_error(400, "UNSUPPORTED", "dedup.window.ms");
    request["idempotencyKey"] = json!("k");
    client.send(PUBLISH, &[JSON], request.to_string()).await.assert_error(
        501,
        "UNSUPPORTED",
        "dedup.window.ms",
    );
    let routed = client.send("POST /tidemill.v1.Exchanges/Publish", &[JSON, key], "{}").await;
    routed.assert_error(400, "INVALID_ARGUMENT", "an exchange cannot recognise");

    let long = "k".repeat(129);
    for headers in [&[(key.0, "\"\"")][..], &[(key.0, long.as_str())], &[key, key]] {
        client.send(TO_TOPIC, headers, "v").await.assert_error(400, "INVALID_ARGUMENT", "Idempotency-Key");
    }
    for topic in ["t", "q"] {
        assert_eq!(broker.read_all(topic, 0).await, []);
    }
    stop(cluster, broker).await;
}
