//! Schema validation in the `Producer` and `Messages` services.

use futures::future::join_all;
use tidemill_proto::v1::{self, messages_client::MessagesClient, schemas_client::SchemasClient};
use tidemill_record::ProducerFields;

use crate::{
    harness::{Broker, Cluster, batch, field},
    stream::Stream,
};

const VALIDATED: [(&str, &str); 3] =
    [("schema.value.validation", "Payload"), ("schema.value.framing", "None"), ("dedup.window.ms", "60000")];

/// Creates the topic `t`, which accepts only integers.
pub(crate) async fn create(b: &Broker) {
    let (text, r#type) = (r#"{"type": "integer"}"#.to_owned(), v1::SchemaType::Json.into());
    let definition = Some(v1::SchemaDefinition { r#type, text, ..Default::default() });
    let request = v1::ApplySchemaRequest { subject: "t-value".into(), definition, ..Default::default() };
    SchemasClient::new(b.channel()).apply_schema(request).await.unwrap();
    b.create("t", 1, &VALIDATED).await;
}

fn is_valid(n: u64) -> bool {
    n % 5 != 2
}

fn value(n: u64) -> String {
    if is_valid(n) { n.to_string() } else { "true".to_owned() }
}

async fn stored(b: &Broker) -> Vec<u64> {
    b.read_all("t", 0).await.iter().map(|(_, value)| value.parse().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_keeps_its_order_and_recognises_a_stored_batch() {
    let c = Cluster::start(3).await;
    let b = c.broker("broker-0").await;
    create(&b).await;
    let mut s = Stream::open(&b).await;
    for n in 0..40 {
        s.send(n, "t", 0, batch(&[value(n)], None)).await;
    }
    for (n, result) in (0..).zip(s.results(40).await) {
        let subcode = result.error.map(|e| e.subcode);
        assert_eq!(
            (result.correlation, subcode.as_deref()),
            (n, (!is_valid(n)).then_some("SCHEMA_VIOLATION"))
        );
    }
    let refused = b.produce("t", 0, &[value(1), value(2)]).await.unwrap_err();
    assert_eq!(field(&refused).0, "batches[0].records[1].value");
    assert_eq!(stored(&b).await, (0..40).filter(|n| is_valid(*n)).collect::<Vec<_>>());
    assert_eq!(b.metric("tidemill_broker_schema_violations").to_string(), "9");

    // A stored sequence number is acknowledged again, but does not let other records in.
    for (n, base_sequence) in [(41, 0), (42, 0), (47, 1), (48, 1)] {
        s.send(n, "t", 0, batch(&[value(n)], Some(ProducerFields { id: 7, epoch: 0, base_sequence }))).await;
    }
    let offsets: Vec<_> = s.results(4).await.iter().map(|r| (r.error.is_none(), r.base_offset)).collect();
    assert_eq!(offsets, [(true, 32), (true, 32), (false, -1), (true, 33)]);
    assert_eq!(stored(&b).await[32..], [41, 48]);
    s.finish().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_validated_before_they_are_merged_and_forwarded() {
    let c = Cluster::start(3).await;
    let owner = c.broker("broker-0").await;
    create(&owner).await;
    let other = c.broker("broker-1").await;
    let publish = async |n: u64| {
        let request = v1::PublishRequest {
            topic: "t".into(),
            records: vec![v1::Record { value: Some(value(n).into()), ..Default::default() }],
            idempotency_key: if n % 3 == 1 { n.to_string() } else { String::new() },
            atomic: n == 2,
            ..Default::default()
        };
        let refused = MessagesClient::new(other.channel()).publish(request).await.err();
        assert_eq!(
            refused.map(|status| field(&status).0).as_deref(),
            (!is_valid(n)).then_some("records[0].value")
        );
    };
    join_all((0..30).map(publish)).await;
    let mut found = stored(&owner).await;
    found.sort_unstable();
    assert_eq!(found, (0..30).filter(|n| is_valid(*n)).collect::<Vec<_>>());
    assert_eq!(
        [&owner, &other].map(|b| b.metric("tidemill_broker_schema_violations").to_string()),
        ["0", "6"]
    );
    c.stop().await;
}
