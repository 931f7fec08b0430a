//! Topics as server-sent events.

use std::collections::BTreeSet;

use tidemill_proto::v1;

use super::*;

#[derive(Debug, Default)]
struct Event {
    /// Empty for a record.
    kind: String,
    id: Option<String>,
    data: Value,
}

struct Events {
    body: Incoming,
    buffer: Vec<u8>,
}

impl Events {
    /// Returns the stream with the id of its first event.
    async fn open(client: Client<'_>, query: &str, last_id: Option<&str>) -> (Self, String) {
        let headers = last_id.map(|id| ("last-event-id", id));
        let line = format!("GET /v1/topics/t/records{query}");
        let response = Box::pin(client.open(&line, headers.as_slice(), Body::empty())).await;
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        assert_eq!(response.headers()["x-accel-buffering"], "no");
        let mut events = Self { body: response.into_body(), buffer: Vec::new() };
        let start = events.next().await;
        assert_eq!(start.kind, "start");
        (events, start.id.unwrap())
    }

    /// Splits lines as a browser does, also at a single carriage return.
    async fn next(&mut self) -> Event {
        let mut event = Event::default();
        loop {
            let Some(end) = self.buffer.iter().position(|byte| b"\r\n".contains(byte)) else {
                let frame = within("an event", self.body.frame()).await.unwrap().unwrap();
                self.buffer.extend_from_slice(frame.data_ref().unwrap());
                continue;
            };
            let line = String::from_utf8(self.buffer.drain(..=end).take(end).collect()).unwrap();
            match line.split_once(": ") {
                Some(("event", kind)) => event.kind = kind.to_owned(),
                Some(("id", id)) => event.id = Some(id.to_owned()),
                Some(("data", data)) => event.data = serde_json::from_str(data).unwrap(),
                None if line.is_empty() && !event.data.is_null() => return event,
                _ => assert!(line.is_empty() || line == ":", "{line}"),
            }
        }
    }

    /// The next records or gaps. Warnings depend on the load of the machine.
    async fn take(&mut self, count: usize) -> Vec<Event> {
        let mut events = Vec::new();
        while events.len() < count {
            events.extend(Some(self.next().await).filter(|event| event.kind != "warning"));
        }
        events
    }
}

async fn publish(client: Client<'_>, partition: u32, value: &str) {
    client
        .send(&format!("POST /v1/topics/t/records?partition={partition}"), &[], value.to_owned())
        .await
        .ok();
}

fn values(events: &[Event]) -> BTreeSet<&str> {
    events.iter().map(|event| event.data["value"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_resumes_after_any_event() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_11);
    client.create("t", 3).await;
    for (partition, value) in [(0, "a"), (1, "b"), (2, "c"), (0, "d"), (1, "e")] {
        publish(client, partition, value).await;
    }
    let all = Events::open(client, "", None).await.0.take(5).await;
    assert_eq!(values(&all), BTreeSet::from(["a", "b", "c", "d", "e"]));
    for (seen, version) in (1..5).zip(VERSIONS.into_iter().cycle()) {
        let (mut resumed, _) = Events::open(Client(&broker, version), "", all[seen - 1].id.as_deref()).await;
        assert_eq!(values(&resumed.take(5 - seen).await), values(&all[seen..]));
    }
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tail_resumes_in_partitions_that_were_quiet_or_did_not_exist() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_2);
    client.create("t", 2).await;
    for partition in 0..2 {
        publish(client, partition, "old").await;
    }
    let (mut tail, _) = Events::open(client, "?from=latest", None).await;
    publish(client, 0, "live").await;
    let live = tail.take(1).await.remove(0);
    assert_eq!(live.data["value"], "live");
    drop(tail);

    let grow = v1::AlterTopicRequest { name: "t".into(), partitions: 3, ..Default::default() };
    broker.admin().alter_topic(grow).await.unwrap();
    broker.owners_when("t", |owners| owners.len() == 3).await;
    publish(client, 1, "quiet").await;
    publish(client, 2, "added").await;
    let (mut resumed, _) = Events::open(client, "?from=latest", live.id.as_deref()).await;
    assert_eq!(values(&resumed.take(2).await), BTreeSet::from(["added", "quiet"]));

    let (last, ()) = tokio::join!(resumed.take(1), broker.stop());
    assert_eq!((last[0].kind.as_str(), &last[0].data["retryable"]), ("failure", &json!(true)));
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_cannot_forge_an_event() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_11);
    client.create("t", 1).await;
    let forged = "x\n\nevent: failure\rid: 1:9\r\ndata: {}\n\n";
    let text = json!({ "key": base64(forged), "value": base64(forged), "timestampMs": 7,
        "headers": [{ "key": forged, "value": base64(forged) }] });
    let binary = json!({ "value": base64(b"\xff\n\n") });
    client.call("Messages/Publish", json!({ "topic": "t", "records": [text, binary] })).await;
    let events = Events::open(client, "", None).await.0.take(2).await;
    let expected = json!({ "topic": "t", "partition": 0, "offset": 0, "timestamp": 7, "key": forged,
        "value": forged, "headers": [{ "key": forged, "value": forged }] });
    assert_eq!((events[0].kind.as_str(), &events[0].data), ("", &expected));
    assert_eq!(events[1].data["value"], json!({ "base64": base64(b"\xff\n\n") }));
    assert_eq!(events[1].data["key"], Value::Null);
    stop(cluster, broker).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_reports_deleted_records_and_refuses_foreign_ids() {
    let (cluster, broker) = start().await;
    let client = Client(&broker, Version::HTTP_11);
    client.create("t", 1).await;
    for value in ["a", "b", "c"] {
        publish(client, 0, value).await;
    }
    let first = Events::open(client, "", None).await.0.take(1).await.remove(0).id.unwrap();
    let delete = v1::DeleteRecordsRequest { topic: "t".into(), before: 2, ..Default::default() };
    broker.admin().delete_records(delete).await.unwrap();
    let events = Events::open(client, &format!("?last_event_id={first}"), None).await.0.take(2).await;
    let gap = json!({ "topic": "t", "partition": 0, "from": 1, "to": 2, "kind": "TRIMMED" });
    assert_eq!((events[0].kind.as_str(), &events[0].data), ("gap", &gap));
    assert_eq!(events[1].data["value"], "c");

    let line = "GET /v1/topics/t/records";
    for id in ["x".to_owned(), format!("{first},0"), first.replace(':', ":-")] {
        let reply = client.send(line, &[("last-event-id", &id)], "").await;
        reply.assert_error(400, "INVALID_ARGUMENT", "Last-Event-ID");
    }
    let other = client.send(line, &[("last-event-id", &format!("9{first}"))], "").await;
    other.assert_error(404, "UNKNOWN_TOPIC", "another topic");
    client.send(&format!("{line}?from=now"), &[], "").await.assert_error(400, "INVALID_ARGUMENT", "from");
    client.send("GET /v1/topics/u/records", &[], "").await.assert_error(404, "UNKNOWN_TOPIC", "\"u\"");

    // An EventSource reconnects only after a stream.
    let late = [("accept", "text/event-stream"), ("connect-timeout-ms", "0")];
    let response = Box::pin(client.open(line, &late, Body::empty())).await;
    assert_eq!(response.status(), 200);
    let failure = Events { body: response.into_body(), buffer: Vec::new() }.next().await;
    assert_eq!(
        (failure.kind.as_str(), &failure.data["tidemillCode"]),
        ("failure", &json!("DEADLINE_EXCEEDED"))
    );
    stop(cluster, broker).await;
}
