//! A program that creates its topic and its queue at every start, while an operator alters them.

use std::collections::HashMap;

use tidemill_proto::v1::{self, IfExists, queues_client::QueuesClient};

use crate::harness::Cluster;

fn map(pairs: &[(&str, &str)]) -> HashMap<String, String> {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_altered_topic_is_accepted_as_far_as_the_request_allows_and_stays_as_it_is() {
    let cluster = Cluster::start(3).await;
    let broker = cluster.broker("a").await;
    let create = async |partitions: u32, config: &[(&str, &str)], if_exists: i32| {
        let (name, config) = ("t".to_owned(), map(config));
        let request = v1::CreateTopicRequest { name, partitions, config, if_not_exists: true, if_exists };
        let response = broker.admin().create_topic(request).await;
        response.map(|r| r.into_inner().topic.unwrap()).map_err(|status| status.message().to_owned())
    };
    let (size, other_size) = ([("max.message.bytes", "2048")], [("max.message.bytes", "4096")]);
    let (named, keep) = (IfExists::MatchNamed.into(), IfExists::Keep.into());
    create(2, &size, named).await.unwrap();
    let config = map(&[("retention.ms", "259200000")]);
    let alter = v1::AlterTopicRequest { name: "t".into(), partitions: 3, config };
    let altered = broker.admin().alter_topic(alter).await.unwrap().into_inner().topic.unwrap();

    for accepted in
        [create(2, &size, named).await, create(3, &[], named).await, create(9, &other_size, keep).await]
    {
        let topic = accepted.unwrap();
        assert_eq!(
            (topic.version, topic.partitions.len(), &topic.config),
            (altered.version, 3, &altered.config)
        );
    }
    for (refused, why) in [
        (
            create(2, &size, IfExists::Unspecified.into()).await,
            "a different partition count or configuration",
        ),
        (create(4, &size, named).await, "fewer than 4 partitions"),
        (create(2, &other_size, named).await, "max.message.bytes"),
        (create(2, &[("no.such.key", "1")], keep).await, "no.such.key"),
        (create(2, &size, 7).await, "if_exists"),
    ] {
        let message = refused.unwrap_err();
        assert!(message.contains(why), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_altered_queue_is_accepted_as_far_as_the_request_allows_and_stays_as_it_is() {
    let cluster = Cluster::start(3).await;
    let broker = cluster.broker("a").await;
    let queues = || QueuesClient::new(broker.channel());
    let create = async |fifo: bool, settings: &[(&str, &str)], if_exists: IfExists| {
        let (name, settings, if_exists) = ("q".to_owned(), map(settings), if_exists.into());
        let request = v1::CreateQueueRequest {
            name,
            fifo,
            settings,
            if_not_exists: true,
            if_exists,
            ..Default::default()
        };
        let response = queues().create_queue(request).await;
        response.map(|r| r.into_inner().settings).map_err(|status| status.message().to_owned())
    };
    let (lease, other_lease) = ([("queue.lease.ms", "5000")], [("queue.lease.ms", "6000")]);
    create(false, &lease, IfExists::MatchNamed).await.unwrap();
    let alter = v1::AlterQueueRequest { name: "q".into(), settings: map(&[("queue.backoff.ms", "1000")]) };
    let altered = queues().alter_queue(alter).await.unwrap().into_inner().settings;

    assert_eq!(create(false, &lease, IfExists::MatchNamed).await.unwrap(), altered);
    assert_eq!(create(false, &[], IfExists::MatchNamed).await.unwrap(), altered);
    assert_eq!(create(false, &other_lease, IfExists::Keep).await.unwrap(), altered);
    for (refused, why) in [
        (create(false, &lease, IfExists::Unspecified).await, "other settings"),
        (create(false, &other_lease, IfExists::MatchNamed).await, "queue.lease.ms"),
        (create(true, &lease, IfExists::Keep).await, "is not FIFO"),
    ] {
        let message = refused.unwrap_err();
        assert!(message.contains(why), "{message}");
    }
}
