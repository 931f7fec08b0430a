//! The administrative requests that are sent to protected objects. A test compares the list with the API.

use rand::{RngExt, rngs::StdRng};
use tidemill_client::{Client, ClientError, PolicyChange, v1};
use tidemill_types::protection::{DELETE_ON_ACK, QUEUE_KEY, TOPIC_KEY};

use super::settings::{Object, draw_policy, pick};

/// The topics and queues that requests name. Only those that the scenario creates with protection have it.
const TOPICS: [&str; 4] = ["ledger", "inbox", "orders", "mail"];
const QUEUES: [&str; 5] = ["orders", "mail", "orders-dead", "slow", "fast"];
/// The manifest that claims groups, exchanges and bindings.
const MANIFEST: &str = "manifest:default/oracle";
const EXCHANGES: [&str; 2] = ["dead", "nowhere"];

/// A request, by its name in the API.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    AlterTopic,
    DeleteTopic,
    DeleteTopics,
    PurgeTopic,
    ApplyTopics,
    DeleteRecords,
    OffloadPartition,
    WriteCatalog,
    CreateQueue,
    AlterQueue,
    PurgeQueue,
    DeleteMessages,
    DeleteQueue,
    PauseQueue,
    DeleteGroup,
    ConfigureGroup,
    Unbind,
    DeleteExchange,
    ApplyPolicy,
    DeletePolicy,
    DeclareGroup,
    ReleaseGroup,
    ApplyExchange,
    ApplyBindings,
    DeleteVirtualHost,
}

impl Request {
    pub(super) const ALL: [Self; 25] = [
        Self::AlterTopic,
        Self::DeleteTopic,
        Self::DeleteTopics,
        Self::PurgeTopic,
        Self::ApplyTopics,
        Self::DeleteRecords,
        Self::OffloadPartition,
        Self::WriteCatalog,
        Self::CreateQueue,
        Self::AlterQueue,
        Self::PurgeQueue,
        Self::DeleteMessages,
        Self::DeleteQueue,
        Self::PauseQueue,
        Self::DeleteGroup,
        Self::ConfigureGroup,
        Self::Unbind,
        Self::DeleteExchange,
        Self::ApplyPolicy,
        Self::DeletePolicy,
        Self::DeclareGroup,
        Self::ReleaseGroup,
        Self::ApplyExchange,
        Self::ApplyBindings,
        Self::DeleteVirtualHost,
    ];

    /// Half of all draws change a setting, because there are many more of those.
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        if rng.random_bool(0.5) {
            pick(rng, &[Self::AlterTopic, Self::AlterQueue])
        } else {
            pick(rng, &Self::ALL)
        }
    }

    /// Sends it with random arguments, which never lift a protection. Returns those in words, and the result.
    pub(super) async fn send(self, client: &Client, rng: &mut StdRng) -> (String, Result<(), ClientError>) {
        let (topic, queue, exchange) = (pick(rng, &TOPICS), pick(rng, &QUEUES), pick(rng, &EXCHANGES));
        let (key, value) = match self {
            // Without that setting the topic keeps its records, and no longer protects its queue.
            Self::AlterTopic if topic == "mail" => {
                Object::Topic(topic).draw(rng, &[TOPIC_KEY, DELETE_ON_ACK])
            }
            Self::AlterTopic | Self::ApplyTopics => Object::Topic(topic).draw(rng, &[TOPIC_KEY]),
            _ => Object::Queue(queue).draw(rng, &[QUEUE_KEY]),
        };
        let (policy, is_latest) = (draw_policy(rng), rng.random_bool(0.7));
        let shown = format!("{topic} {queue} {exchange} {key}={value} {policy:?} {is_latest}");
        let (admin, control, queues) = (client.admin(), client.control(), client.queues());
        let setting = [(key.to_owned(), value.clone())].into_iter().filter(|(_, value)| !value.is_empty());
        let result = match self {
            Self::AlterTopic => Object::Topic(topic).set(client, key, &value).await,
            Self::DeleteTopic => admin.delete_topic(topic).await,
            Self::DeleteTopics => {
                let topics = vec![v1::TopicDeletion { name: topic.to_owned(), ..Default::default() }];
                control.delete_topics(v1::DeleteTopicsRequest { topics, dry_run: false }).await.map(drop)
            }
            Self::PurgeTopic => {
                control.purge_topic(v1::PurgeTopicRequest { name: topic.to_owned() }).await.map(drop)
            }
            Self::ApplyTopics => {
                let kept = [(TOPIC_KEY, "true"), ("retention.ms", "-1")];
                let config =
                    kept.map(|(k, v)| (k.to_owned(), v.to_owned())).into_iter().chain(setting).collect();
                let topics = vec![v1::TopicWish {
                    name: "ledger".to_owned(),
                    partitions: 1,
                    config,
                    ..Default::default()
                }];
                control.apply_topics(v1::ApplyTopicsRequest { topics, ..Default::default() }).await.map(drop)
            }
            Self::DeleteRecords => admin.delete_records(topic, 0, None).await.map(drop),
            Self::OffloadPartition => admin.offload_partition(topic, 0).await.map(drop),
            Self::WriteCatalog => admin.write_catalog().await.map(drop),
            Self::CreateQueue => {
                let settings = if is_latest { Vec::new() } else { setting.collect() };
                queues.create(reader_of_inbox("fast", is_latest, settings)).await.map(drop)
            }
            Self::AlterQueue => Object::Queue(queue).set(client, key, &value).await,
            Self::PurgeQueue => queues.purge(queue).await.map(drop),
            Self::DeleteMessages => delete_first_messages(client, queue).await,
            Self::DeleteQueue => queues.delete(queue).await,
            Self::PauseQueue => queues.pause(queue).await.map(drop),
            Self::DeleteGroup => client.groups().delete(queue).await,
            Self::ConfigureGroup => client.groups().configure(queue, None, None).await.map(drop),
            Self::Unbind => client.exchanges().unbind(dead_letter_binding()).await.map(drop),
            Self::DeleteExchange => {
                let request = v1::DeleteExchangeRequest { name: exchange.to_owned(), ..Default::default() };
                client.exchanges().delete(request).await.map(drop)
            }
            Self::ApplyPolicy => {
                let change = PolicyChange::Set(mail_policy(policy));
                client.exchanges().change_policy(change, false).await.map(drop)
            }
            Self::DeletePolicy => {
                let (virtual_host, name) = ("/".to_owned(), "mail".to_owned());
                let request = v1::Policy { virtual_host, name, ..Default::default() };
                client.exchanges().change_policy(PolicyChange::Delete(request), false).await.map(drop)
            }
            Self::DeclareGroup => declare_queue(client, queue, key, &value).await,
            Self::ReleaseGroup => client.groups().release(queue, MANIFEST, is_latest).await.map(drop),
            Self::ApplyExchange => apply_exchange(client, exchange, rng).await,
            Self::ApplyBindings => apply_bindings(client, is_latest).await,
            Self::DeleteVirtualHost => {
                let change =
                    PolicyChange::DeleteHost(v1::VirtualHost { name: "/".to_owned(), ..Default::default() });
                client.exchanges().change_policy(change, false).await.map(drop)
            }
        };
        (shown, result)
    }
}

/// Claims a queue, and changes one of its settings in the same request.
async fn declare_queue(client: &Client, queue: &str, key: &str, value: &str) -> Result<(), ClientError> {
    let described = client.queues().describe(queue).await?;
    let mut settings = described.settings;
    settings.insert(key.to_owned(), value.to_owned());
    settings.retain(|_, value| !value.is_empty());
    let request = v1::DeclareGroupRequest {
        group: queue.to_owned(),
        claim: Some(v1::GroupClaim { uid: MANIFEST.to_owned(), owner: MANIFEST.to_owned() }),
        topics: described.topics,
        config: Some(v1::GroupConfig { mode: "queue".to_owned(), settings, ..Default::default() }),
        ..Default::default()
    };
    client.groups().declare(request).await.map(drop)
}

fn routing_claim() -> v1::RoutingClaim {
    v1::RoutingClaim { uid: MANIFEST.to_owned(), owner: MANIFEST.to_owned() }
}

async fn apply_exchange(client: &Client, exchange: &str, rng: &mut StdRng) -> Result<(), ClientError> {
    let config = v1::ExchangeConfig {
        alternate: pick(rng, &["", "nowhere"]).to_owned(),
        internal: rng.random_bool(0.5),
        auto_delete: rng.random_bool(0.5),
        ..Default::default()
    };
    let request = v1::ApplyExchangeRequest {
        name: exchange.to_owned(),
        config: Some(config),
        claim: rng.random_bool(0.5).then(routing_claim),
        adoption: v1::Adoption::Take.into(),
        ..Default::default()
    };
    client.exchanges().apply(request).await.map(drop)
}

/// Claims the binding of the dead letters, and then removes it or replaces its key.
async fn apply_bindings(client: &Client, is_replaced: bool) -> Result<(), ClientError> {
    let other = is_replaced.then(|| v1::Binding { key: "other".to_owned(), ..dead_letter_binding() });
    for bindings in [vec![dead_letter_binding()], other.into_iter().collect()] {
        let (destination, claim) = (dead_letter_binding().destination, Some(routing_claim()));
        let request = v1::ApplyBindingsRequest { destination, claim, bindings, dry_run: false };
        client.exchanges().apply_bindings(request).await?;
    }
    Ok(())
}

async fn delete_first_messages(client: &Client, queue: &str) -> Result<(), ClientError> {
    let request = v1::PeekMessagesRequest { queue: queue.to_owned(), ..Default::default() };
    let positions = client.queues().peek(request).await?.messages.into_iter().map(|m| m.position).collect();
    client.queues().delete_messages(queue, positions).await.map(drop)
}

pub(super) fn reader_of_inbox(
    name: &str,
    is_latest: bool,
    settings: Vec<(String, String)>,
) -> v1::CreateQueueRequest {
    v1::CreateQueueRequest {
        name: name.to_owned(),
        settings: settings.into_iter().chain([("queue.topics".to_owned(), "inbox".to_owned())]).collect(),
        start_at: is_latest.then_some(v1::StartAt { at: Some(v1::start_at::At::Latest(true)) }),
        if_not_exists: true,
        ..Default::default()
    }
}

pub(super) fn dead_letter_binding() -> v1::Binding {
    let destination = Some(v1::Destination { kind: "queue".to_owned(), name: "orders-dead".to_owned() });
    v1::Binding { source: "dead".to_owned(), destination, key: "failed".to_owned(), ..Default::default() }
}

pub(super) fn mail_policy(definition: (String, String)) -> v1::Policy {
    v1::Policy {
        virtual_host: "/".to_owned(),
        name: "mail".to_owned(),
        pattern: "^mail$".to_owned(),
        apply_to: "queues".to_owned(),
        definition: [definition].into(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const API: [&str; 5] = [
        include_str!("../../../../../proto/tidemill/v1/admin.proto"),
        include_str!("../../../../../proto/tidemill/v1/control.proto"),
        include_str!("../../../../../proto/tidemill/v1/exchanges.proto"),
        include_str!("../../../../../proto/tidemill/v1/group.proto"),
        include_str!("../../../../../proto/tidemill/v1/queues.proto"),
    ];
    /// The first words of the requests that change nothing.
    const READS: &str = "List Describe Get Watch Count Peek Explain Export Find Fetch Check Collect";
    /// Those that concern no topic, queue or route, that only add or release something, or that settle or move messages as a
    /// consumer may.
    const REMOVE_NOTHING: &str = "ClusterStatus ForgetBucket DrainBookie MarkBookieLost RetireBookie ForceCloseLedger \
        RunRecoveryStep RunMirrorRequest AcquireOperatorEpoch QuorumStatus ChangeQuorum AnnounceRestart RaiseFeatureLevel \
        LowerTime CreateTopic CreateExchange Bind ApplyVirtualHost ResumeQueue ReleaseClaims ReleaseExchange ReleaseBindings Send Publish \
        Receive ReceiveStream Acknowledge Release Reject Extend RedriveQueue RedriveMessages Subscribe JoinGroup Heartbeat \
        LeaveGroup CommitOffsets ResetOffsets SetGroupPaused LiftMarks DeadLetterRecord DeadLetterMessages";

    #[test]
    fn every_request_of_the_api_is_drawn_or_listed() {
        let lines = API.iter().flat_map(|file| file.lines());
        for name in lines.filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next()) {
            let is_known = Request::ALL.iter().any(|request| format!("{request:?}") == name)
                || READS.split(' ').any(|verb| name.starts_with(verb))
                || REMOVE_NOTHING.split(' ').any(|listed| listed == name);
            assert!(is_known, "draw {name}, or say why it cannot remove records");
        }
    }
}
