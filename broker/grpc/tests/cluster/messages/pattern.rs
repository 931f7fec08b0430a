//! Streams that select their topics with a pattern.

use tidemill_proto::v1::start_at::At;

use super::*;
use crate::harness::field;

fn matching(pattern: &str, group: &str) -> v1::ConsumeRequest {
    v1::ConsumeRequest { pattern: pattern.into(), group: group.into(), ..Default::default() }
}

async fn write(b: &Broker, topic: &str, value: usize) {
    let request = to_topic(topic, numbered(value..value + 1));
    assert_eq!(stub(b).publish(request).await.unwrap().into_inner().failed, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_follows_topics_that_come_and_go() {
    let cluster = Cluster::start(3).await;
    let b = cluster.start_broker(BrokerConfig { internal_partitions: 1, ..cluster.config("a") }).await;
    within("a broker", b.sup.health().ready()).await;
    for (topic, value) in [("log-a", 1), ("other-log-a", 2)] {
        b.create(topic, 1, &[]).await;
        write(&b, topic, value).await;
    }
    let mut streams = [consume(&b, matching("log-.", "")).await, consume(&b, matching("log-.", GROUP)).await];
    let mut expect = async |topic: &str, value: usize, is_recreated: bool| {
        for stream in &mut streams {
            let response = next(stream).await;
            let records: Vec<_> = response.records.iter().map(|r| (r.topic.as_str(), number(r))).collect();
            assert_eq!(records, [(topic, value)]);
            assert_eq!(response.recreated_topics.len(), usize::from(is_recreated));
        }
    };
    expect("log-a", 1, false).await;

    // A new topic is read from its first record, even by a stream that starts at the end.
    let start_at = Some(v1::StartAt { at: Some(At::Latest(true)) });
    let mut latest = consume(&b, v1::ConsumeRequest { start_at, ..matching("log-b|__.*", "") }).await;
    b.create("log-b", 1, &[]).await;
    write(&b, "log-b", 3).await;
    expect("log-b", 3, false).await;
    assert_numbered(&next(&mut latest).await.records, 3..4);

    b.admin().delete_topic(v1::DeleteTopicRequest { name: "log-a".into() }).await.unwrap();
    write(&b, "log-b", 4).await;
    expect("log-b", 4, false).await;
    let create = v1::CreateTopicRequest { name: "log-a".into(), partitions: 1, ..Default::default() };
    eventually("the new topic", async || b.admin().create_topic(create.clone()).await.ok()).await;
    write(&b, "log-a", 5).await;
    expect("log-a", 5, true).await;

    let both = v1::ConsumeRequest { topics: vec!["log-a".into()], ..matching("log-.", "") };
    for request in [both, matching("(", GROUP), matching("a\0b", ""), matching(&"a".repeat(1_025), "")] {
        assert_eq!(field(&stub(&b).consume(request).await.unwrap_err()).0, "pattern");
    }
    b.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_starts_at_the_end_reads_a_topic_that_was_created_while_it_was_stopped() {
    let cluster = Cluster::start(3).await;
    let b = cluster.start_broker(BrokerConfig { internal_partitions: 1, ..cluster.config("a") }).await;
    within("a broker", b.sup.health().ready()).await;
    b.create("log-a", 1, &[]).await;
    write(&b, "log-a", 1).await;
    let start_at = Some(v1::StartAt { at: Some(At::Latest(true)) });
    let request = v1::ConsumeRequest { start_at, ..matching("log-.", GROUP) };
    let stream = consume(&b, request.clone()).await;
    group_when(&b, |g| g.offsets.iter().any(|o| o.committed == 1)).await;
    drop(stream);
    group_when(&b, |g| g.members.is_empty()).await;

    b.create("log-b", 1, &[]).await;
    write(&b, "log-b", 2).await;
    assert_numbered(&next(&mut consume(&b, request).await).await.records, 2..3);
    b.kill().await;
    cluster.stop().await;
}
