//! The grants that each method needs, with a request for it. The rules run in order, and later ones use what earlier ones
//! create.

use anyhow::{Context, Result};
use prost::Message;
use tidemill_e2e::security::with_token;
use tidemill_proto::v1::{
    self, admin_client::AdminClient, messages_client::MessagesClient, reset_offsets_request::To,
    transactions_client::TransactionsClient,
};
use tidemill_record::{BatchBuilder, Compression, Limits};
use tonic::{Streaming, transport::Channel};

use self::Expect::{BrokersOnly, Lists, Open, Passes, Succeeds};
use crate::security::grants::{consume, publish};

/// The services that only roles may call, and a member that serves each.
pub(super) const INTERNAL: [(&str, &str); 4] = [
    ("tidemill.bookie.v1.BookieData", "bookie-0"),
    ("tidemill.bookie.v1.BookieControl", "bookie-0"),
    ("tidemill.meta.v1.Meta", "meta-0"),
    ("tidemill.raft.v1.Raft", "meta-0"),
];
/// The grants of the user that receives [`Fixture::token`].
pub(super) const CONSUMER: [&str; 2] = ["read:group:billing", "read:topic:orders"];
/// The UUID of no member.
const NOBODY: &str = "00000000-0000-4000-8000-000000000001";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expect {
    /// Denied without the grants, and successful with them.
    Succeeds,
    /// Denied without the grants. With them it may fail for another reason, because success is harmful or needs more state.
    Passes,
    /// Always successful, but it shows this name only with the grants.
    Lists(&'static str),
    /// Every user may call it.
    Open,
    /// Denied to every user.
    BrokersOnly,
}

pub(super) struct Rule {
    pub(super) method: String,
    pub(super) grants: Vec<String>,
    pub(super) expect: Expect,
    pub(super) request: Vec<u8>,
}

/// What requests need from the cluster.
#[derive(Default)]
pub(super) struct Fixture {
    token: Vec<u8>,
    publisher: Option<v1::Publisher>,
    transaction: Option<v1::Transaction>,
}

impl Fixture {
    /// The token is valid while the stream is open.
    pub(super) async fn create(
        broker: &Channel,
        admin: &str,
        consumer: &str,
    ) -> Result<(Self, Streaming<v1::ConsumeResponse>)> {
        for name in ["orders", "rejected"] {
            let topic = v1::CreateTopicRequest { name: name.into(), partitions: 1, ..Default::default() };
            AdminClient::new(broker.clone()).create_topic(with_token(admin, topic)?).await?;
        }
        let init = v1::InitTransactionsRequest { transactional_id: "transfer".into(), timeout_ms: 0 };
        let next =
            TransactionsClient::new(broker.clone()).init_transactions(with_token(admin, init)?).await?;
        let mut messages = MessagesClient::new(broker.clone());
        messages.publish(with_token(admin, publish())?).await?;
        let init = v1::InitPublisherRequest { topic: "orders".into(), ..Default::default() };
        let publisher = messages.init_publisher(with_token(admin, init)?).await?.into_inner().publisher;
        let mut stream = messages.consume(with_token(consumer, consume("billing"))?).await?.into_inner();
        let token = stream.message().await?.context("the stream ended")?.token;
        Ok((Self { token, publisher, transaction: next.into_inner().transaction }, stream))
    }
}

fn rule(method: &str, grants: &[&str], expect: Expect, request: &impl Message) -> Rule {
    let grants = grants.iter().map(|&grant| grant.to_owned()).collect();
    Rule { method: format!("tidemill.{method}"), grants, expect, request: request.encode_to_vec() }
}

fn offsets() -> Vec<v1::OffsetToCommit> {
    vec![v1::OffsetToCommit { topic: "orders".into(), offset: 1, ..Default::default() }]
}

pub(super) fn rules(fixture: &Fixture) -> Vec<Rule> {
    [
        records(fixture),
        groups(),
        transactions(fixture),
        queues(),
        exchanges(),
        mirrors(),
        schemas(),
        administration(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

#[rustfmt::skip]
fn records(fixture: &Fixture) -> Vec<Rule> {
    let mut batch = BatchBuilder::new(Limits::DEFAULT);
    batch.append(1, None, Some(b"value"), &[]).unwrap();
    let batches = batch.finish(Compression::None, None).unwrap();
    let partitions = vec![v1::FetchPartition { topic: "orders".into(), ..Default::default() }];
    let fetch = v1::FetchRequest { partitions, ..Default::default() };
    let at = Some(v1::list_offsets_partition::At::Latest(true));
    let latest = v1::ListOffsetsPartition { topic: "orders".into(), at, ..Default::default() };
    let list = v1::RecordList { records: publish().records }.encode_to_vec();
    let start = Some(v1::ConsumeStreamStart { consume: Some(consume("streamers")), ..Default::default() });
    let record = Some(v1::PartitionOffset { topic: "orders".into(), ..Default::default() });
    vec![
        rule("v1.Messages/Commit", &CONSUMER, Succeeds, &v1::CommitRequest { token: fixture.token.clone() }),
        rule("v1.Messages/InitPublisher", &["write:topic:orders"], Succeeds, &v1::InitPublisherRequest { topic: "orders".into(), ..Default::default() }),
        rule("v1.Messages/CommitProgress", &CONSUMER, Succeeds, &v1::CommitProgressRequest { token: fixture.token.clone(), pending: Vec::new() }),
        rule("v1.Messages/Publish", &["write:topic:orders"], Succeeds, &publish()),
        rule("v1.Messages/Consume", &["read:topic:orders", "read:group:readers"], Succeeds, &consume("readers")),
        rule("v1.Messages/PublishBatch", &["write:topic:orders"], Succeeds, &v1::PublishBatchRequest { topic: "orders".into(), records: list.into(), publisher: fixture.publisher, ..Default::default() }),
        rule("v1.Messages/ConsumeStream", &["read:topic:orders", "read:group:streamers"], Succeeds, &v1::ConsumeStreamRequest { start, ..Default::default() }),
        rule("v1.Messages/PublishDeadLetter", &["read:group:billing", "read:topic:orders", "write:topic:rejected"], Succeeds, &v1::PublishDeadLetterRequest { group: "billing".into(), record, dead_letter_topic: "rejected".into(), ..Default::default() }),
        rule("v1.Producer/Produce", &["write:topic:orders"], Succeeds, &v1::ProduceRequest { topic: "orders".into(), records: publish().records, ..Default::default() }),
        rule("v1.Producer/ProduceStream", &["write:topic:orders"], Succeeds, &v1::ProduceFrame { topic: "orders".into(), batches, ..Default::default() }),
        rule("v1.Producer/InitProducer", &["write:topic:orders"], Succeeds, &()),
        rule("v1.Producer/ProducerOutcome", &["write:topic:orders"], Succeeds, &v1::ProducerOutcomeRequest { topic: "orders".into(), ..Default::default() }),
        rule("v1.Consumer/Fetch", &["read:topic:orders"], Succeeds, &fetch),
        rule("v1.Consumer/FetchStream", &["read:topic:orders"], Succeeds, &v1::FetchStreamRequest { fetch: Some(fetch), credit_bytes: 1 << 20 }),
        rule("v1.Consumer/ListOffsets", &["describe:topic:orders"], Succeeds, &v1::ListOffsetsRequest { partitions: vec![latest] }),
    ]
}

#[rustfmt::skip]
fn groups() -> Vec<Rule> {
    let partition = v1::GroupPartition { topic: "orders".into(), ..Default::default() };
    let claim = v1::GroupClaim { uid: "uid".into(), owner: "test".into() };
    let subscription = Some(v1::Subscription { topics: vec!["orders".into()], pattern: String::new() });
    let join = v1::JoinGroupRequest { group: "g".into(), subscription: subscription.clone(), ..Default::default() };
    vec![
        rule("v1.Groups/FindCoordinator", &["describe:group:g"], Succeeds, &v1::FindCoordinatorRequest { group: "g".into() }),
        rule("v1.Groups/CommitOffsets", &["read:group:g", "read:topic:orders"], Succeeds, &v1::CommitOffsetsRequest { group: "g".into(), offsets: offsets(), ..Default::default() }),
        rule("v1.Groups/CheckMarks", &["read:group:g", "read:topic:orders"], Succeeds, &v1::CheckMarksRequest { group: "g".into(), topic: "orders".into(), ..Default::default() }),
        rule("v1.Groups/FetchOffsets", &["describe:group:g", "describe:topic:orders"], Succeeds, &v1::FetchOffsetsRequest { group: "g".into(), partitions: vec![partition], ..Default::default() }),
        rule("v1.Groups/ResetOffsets", &["read:group:g", "read:topic:orders"], Succeeds, &v1::ResetOffsetsRequest { group: "g".into(), to: Some(To::Earliest(true)), execute: true, ..Default::default() }),
        rule("v1.Groups/SetGroupPaused", &["manage:group:g"], Passes, &v1::SetGroupPausedRequest { group: "g".into(), paused: false }),
        rule("v1.Groups/LiftMarks", &["manage:group:g"], Passes, &v1::LiftMarksRequest { group: "g".into() }),
        rule("v1.Groups/DeadLetterRecord", &["read:group:g", "read:topic:orders", "write:topic:jobs"], Passes, &v1::DeadLetterRecordRequest { group: "g".into(), topic: "orders".into(), dead_letter_topic: "jobs".into(), ..Default::default() }),
        rule("v1.Groups/ListGroups", &["describe:group:billing"], Lists("billing"), &()),
        rule("v1.Groups/DescribeGroup", &["describe:group:g"], Succeeds, &v1::DescribeGroupRequest { group: "g".into() }),
        rule("v1.Groups/ConfigureGroup", &["manage:group:g"], Succeeds, &v1::ConfigureGroupRequest { group: "g".into(), config: Some(v1::GroupConfig::default()), version: None }),
        rule("v1.Groups/GetGroupConfig", &["describe:group:g"], Succeeds, &v1::GetGroupConfigRequest { group: "g".into() }),
        rule("v1.Groups/DeclareGroup", &["manage:group:g", "describe:topic:orders"], Succeeds, &v1::DeclareGroupRequest { group: "g".into(), claim: Some(claim), topics: vec!["orders".into()], ..Default::default() }),
        rule("v1.Groups/ReleaseGroup", &["manage:group:g"], Succeeds, &v1::ReleaseGroupRequest { group: "g".into(), claim_uid: "uid".into(), delete: false }),
        rule("v1.Groups/DeleteGroup", &["manage:group:g"], Succeeds, &v1::DeleteGroupRequest { group: "g".into() }),
        rule("v1.Groups/JoinGroup", &["read:group:g", "read:topic:orders"], Succeeds, &join),
        rule("v1.Groups/Subscribe", &["read:group:g", "read:topic:orders"], Succeeds, &v1::SubscribeRequest { request: Some(v1::subscribe_request::Request::Join(join)), leave_on_disconnect: true, exclusive: true }),
        rule("v1.Groups/Heartbeat", &["read:group:g", "read:topic:orders"], Passes, &v1::HeartbeatRequest { group: "g".into(), member: "m".into(), subscription, ..Default::default() }),
        rule("v1.Groups/LeaveGroup", &["read:group:g"], Passes, &v1::LeaveGroupRequest { group: "g".into(), member: "m".into(), ..Default::default() }),
    ]
}

#[rustfmt::skip]
fn transactions(fixture: &Fixture) -> Vec<Rule> {
    let transaction = || fixture.transaction.clone();
    vec![
        rule("v1.Transactions/AddOffsets", &["write:transaction:transfer", "read:group:sums", "read:topic:orders"], Succeeds, &v1::AddOffsetsRequest { transaction: transaction(), group: "sums".into(), offsets: offsets(), ..Default::default() }),
        rule("v1.Transactions/CommitTransaction", &["write:transaction:transfer"], Succeeds, &v1::CommitTransactionRequest { transaction: transaction(), ..Default::default() }),
        rule("v1.Transactions/GetOutcome", &["describe:transaction:transfer"], Succeeds, &v1::GetOutcomeRequest { transaction: transaction() }),
        rule("v1.Transactions/AbortTransaction", &["write:transaction:transfer"], Passes, &v1::AbortTransactionRequest { transaction: transaction() }),
        rule("v1.Transactions/InitTransactions", &["write:transaction:transfer"], Succeeds, &v1::InitTransactionsRequest { transactional_id: "transfer".into(), timeout_ms: 0 }),
        rule("v1.Transactions/ListTransactions", &["describe:transaction:transfer"], Lists("transfer"), &()),
        rule("v1.Transactions/DescribeTransaction", &["describe:transaction:transfer"], Succeeds, &v1::DescribeTransactionRequest { transactional_id: "transfer".into() }),
        rule("v1.Transactions/TerminateTransaction", &["manage:transaction:transfer"], Succeeds, &v1::TerminateTransactionRequest { transactional_id: "transfer".into() }),
    ]
}

#[rustfmt::skip]
fn queues() -> Vec<Rule> {
    let message = v1::OutgoingMessage { body: "job".into(), ..Default::default() };
    // All four requests begin with these fields.
    let settle = v1::AcknowledgeRequest { queue: "jobs".into(), receipts: vec!["00".into()], receive_next: None };
    vec![
        rule("v1.Queues/CreateQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::CreateQueueRequest { name: "jobs".into(), ..Default::default() }),
        rule("v1.Queues/AlterQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::AlterQueueRequest { name: "jobs".into(), settings: [("queue.lease.ms".into(), "60000".into())].into() }),
        rule("v1.Queues/Send", &["describe:group:jobs", "write:topic:jobs"], Succeeds, &v1::SendRequest { queue: "jobs".into(), messages: vec![message; 3], publisher: None }),
        rule("v1.Queues/Receive", &["read:group:jobs", "read:topic:jobs"], Succeeds, &v1::ReceiveRequest { queue: "jobs".into(), ..Default::default() }),
        rule("v1.Queues/ReceiveStream", &["read:group:jobs", "read:topic:jobs"], Succeeds, &v1::ReceiveStreamRequest { queue: "jobs".into(), credit: 1, ..Default::default() }),
        rule("v1.Queues/Acknowledge", &["read:group:jobs", "read:topic:jobs"], Passes, &settle),
        rule("v1.Queues/Release", &["read:group:jobs", "read:topic:jobs"], Passes, &settle),
        rule("v1.Queues/Reject", &["read:group:jobs", "read:topic:jobs"], Passes, &settle),
        rule("v1.Queues/Extend", &["read:group:jobs", "read:topic:jobs"], Passes, &settle),
        rule("v1.Queues/ListQueues", &["describe:group:jobs"], Lists("jobs"), &()),
        rule("v1.Queues/DescribeQueue", &["describe:group:jobs"], Succeeds, &v1::DescribeQueueRequest { name: "jobs".into() }),
        rule("v1.Queues/CountConsumers", &["describe:group:jobs"], Succeeds, &v1::CountConsumersRequest { name: "jobs".into() }),
        rule("v1.Queues/RedriveQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::RedriveQueueRequest { name: "jobs".into(), ..Default::default() }),
        rule("v1.Queues/PeekMessages", &["read:group:jobs", "read:topic:jobs"], Succeeds, &v1::PeekMessagesRequest { queue: "jobs".into(), ..Default::default() }),
        rule("v1.Queues/RedriveMessages", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::RedriveMessagesRequest { queue: "jobs".into(), positions: vec!["1-0-99".into()], ..Default::default() }),
        rule("v1.Queues/DeleteMessages", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::DeleteMessagesRequest { queue: "jobs".into(), positions: vec!["1-0-99".into()], dead_letters: false }),
        rule("v1.Queues/DeadLetterMessages", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::DeadLetterMessagesRequest { queue: "jobs".into(), positions: vec!["1-0-99".into()] }),
        rule("v1.Queues/PauseQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::PauseQueueRequest { name: "jobs".into() }),
        rule("v1.Queues/ResumeQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::ResumeQueueRequest { name: "jobs".into() }),
        rule("v1.Queues/PurgeQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::PurgeQueueRequest { name: "jobs".into(), dead_letters: false }),
        rule("v1.Queues/DeleteQueue", &["manage:group:jobs", "manage:topic:jobs"], Succeeds, &v1::DeleteQueueRequest { name: "jobs".into() }),
        rule("queue.v1.QueuePeer/Call", &["manage:cluster"], BrokersOnly, &()),
    ]
}

#[rustfmt::skip]
fn exchanges() -> Vec<Rule> {
    let destination = Some(v1::Destination { kind: "topic".into(), name: "orders".into() });
    let binding = v1::Binding { source: "events".into(), destination: destination.clone(), key: "a".into(), ..Default::default() };
    let claim = Some(v1::RoutingClaim { uid: "u".into(), owner: "test".into() });
    let whole_host = ["manage:group:depot--*", "manage:topic:depot--*", "manage:exchange:depot--*"];
    let (manage, bind) = (["manage:exchange:events"], ["read:exchange:events", "write:topic:orders"]);
    vec![
        rule("v1.Exchanges/ApplyVirtualHost", &whole_host, Succeeds, &v1::ApplyVirtualHostRequest { virtual_host: Some(v1::VirtualHost { name: "depot".into(), ..Default::default() }), dry_run: false }),
        rule("v1.Exchanges/ApplyPolicy", &whole_host, Succeeds, &v1::ApplyPolicyRequest { policy: Some(v1::Policy { virtual_host: "depot".into(), name: "bounded".into(), ..Default::default() }), dry_run: false }),
        rule("v1.Exchanges/ListPolicies", &["describe:group:depot--*"], Lists("bounded"), &()),
        rule("v1.Exchanges/DeletePolicy", &whole_host, Succeeds, &v1::DeletePolicyRequest { virtual_host: "depot".into(), name: "bounded".into(), ..Default::default() }),
        rule("v1.Exchanges/DeleteVirtualHost", &whole_host, Succeeds, &v1::DeleteVirtualHostRequest { name: "depot".into(), ..Default::default() }),
        rule("v1.Exchanges/CreateExchange", &manage, Succeeds, &v1::CreateExchangeRequest { name: "events".into(), config: None }),
        rule("v1.Exchanges/DescribeExchange", &["describe:exchange:events"], Succeeds, &v1::DescribeExchangeRequest { name: "events".into() }),
        rule("v1.Exchanges/ListExchanges", &["describe:exchange:events"], Lists("events"), &()),
        rule("v1.Exchanges/Bind", &bind, Succeeds, &v1::BindRequest { binding: Some(binding.clone()) }),
        rule("v1.Exchanges/ListBindings", &["describe:exchange:events", "describe:topic:orders"], Lists("orders"), &()),
        rule("v1.Exchanges/ExplainRoute", &["describe:exchange:events"], Succeeds, &v1::ExplainRouteRequest { exchange: "events".into(), ..Default::default() }),
        rule("v1.Exchanges/Publish", &["write:exchange:events"], Succeeds, &v1::PublishToExchangeRequest { exchange: "events".into(), messages: vec![v1::RoutedMessage::default()] }),
        rule("v1.Exchanges/ApplyBindings", &bind, Succeeds, &v1::ApplyBindingsRequest { destination: destination.clone(), claim, bindings: vec![binding.clone()], dry_run: false }),
        rule("v1.Exchanges/ReleaseBindings", &["write:topic:orders"], Succeeds, &v1::ReleaseBindingsRequest { destination, claim_uid: "u".into() }),
        rule("v1.Exchanges/Unbind", &bind, Succeeds, &v1::UnbindRequest { binding: Some(binding) }),
        rule("v1.Exchanges/ApplyExchange", &manage, Succeeds, &v1::ApplyExchangeRequest { name: "events".into(), ..Default::default() }),
        rule("v1.Exchanges/ReleaseExchange", &manage, Succeeds, &v1::ReleaseExchangeRequest { name: "events".into(), claim_uid: "u".into() }),
        rule("v1.Exchanges/DeleteExchange", &manage, Succeeds, &v1::DeleteExchangeRequest { name: "events".into(), ..Default::default() }),
    ]
}

#[rustfmt::skip]
fn schemas() -> Vec<Rule> {
    let definition = || Some(v1::SchemaDefinition { r#type: v1::SchemaType::Avro.into(), text: "\"int\"".into(), references: Vec::new() });
    let subject = || "prices".to_owned();
    let apply = || v1::ApplySchemaRequest { subject: subject(), definition: definition(), ..Default::default() };
    let (read, manage, level) = ("read:subject:prices", "manage:subject:prices", v1::SchemaCompatibility::Full.into());
    vec![
        rule("v1.Schemas/ApplySchema", &["write:subject:prices", manage], Succeeds, &v1::ApplySchemaRequest { compatibility: level, dry_run: true, ..apply() }),
        rule("v1.Schemas/ApplySchema", &["write:subject:prices"], Succeeds, &apply()),
        rule("v1.Schemas/LookUpSchema", &[read], Succeeds, &v1::LookUpSchemaRequest { subject: subject(), definition: definition(), include_deleted: false }),
        rule("v1.Schemas/CheckSchema", &[read], Succeeds, &v1::CheckSchemaRequest { subject: subject(), definition: definition(), ..Default::default() }),
        rule("v1.Schemas/GetSchema", &[read], Succeeds, &v1::GetSchemaRequest { subject: subject(), ..Default::default() }),
        rule("v1.Schemas/ListSchemas", &[read], Lists("prices"), &()),
        rule("v1.Schemas/ListSubjects", &["describe:subject:prices"], Lists("prices"), &()),
        rule("v1.Schemas/DescribeSubject", &["describe:subject:prices"], Succeeds, &v1::DescribeSubjectRequest { subject: subject() }),
        rule("v1.Schemas/ConfigureSubject", &[manage], Succeeds, &v1::ConfigureSubjectRequest { subject: subject(), compatibility: Some(level), ..Default::default() }),
        rule("v1.Schemas/ConfigureSubject", &["manage:cluster"], Succeeds, &v1::ConfigureSubjectRequest { compatibility: Some(level), ..Default::default() }),
        rule("v1.Schemas/ReleaseSubject", &[manage], Succeeds, &v1::ReleaseSubjectRequest { subject: subject(), claim_uid: "u".into() }),
        rule("v1.Schemas/DeleteSubject", &[manage], Succeeds, &v1::DeleteSubjectRequest { subject: subject(), ..Default::default() }),
        rule("v1.Schemas/CheckTopicSchemas", &["describe:topic:orders"], Succeeds, &v1::CheckTopicSchemasRequest { topics: vec!["orders".into()] }),
        rule("v1.Schemas/EraseSchema", &["manage:cluster"], Passes, &v1::EraseSchemaRequest { id: 999 }),
    ]
}

/// The brokers have no source with this name, so nothing is contacted.
#[rustfmt::skip]
fn mirrors() -> Vec<Rule> {
    let config = Some(v1::MirrorConfig { source: "none".into(), ..Default::default() });
    let resync = Some(v1::MirrorResync { id: "1".into(), topics: vec!["absent".into()] });
    vec![
        rule("v1.Mirrors/ApplyMirror", &["manage:cluster"], Succeeds, &v1::ApplyMirrorRequest { name: "m".into(), config, ..Default::default() }),
        rule("v1.Mirrors/DescribeMirror", &["describe:cluster"], Succeeds, &v1::DescribeMirrorRequest { name: "m".into(), summary: false }),
        rule("v1.Mirrors/ListMirrors", &["describe:cluster"], Succeeds, &()),
        rule("v1.Mirrors/PromoteTopics", &["manage:cluster"], Passes, &v1::PromoteTopicsRequest { name: "m".into(), topics: vec!["*".into()], ..Default::default() }),
        rule("v1.Mirrors/ResyncTopics", &["manage:cluster"], Succeeds, &v1::ResyncTopicsRequest { name: "m".into(), resync }),
        rule("v1.Mirrors/SkipBatch", &["manage:cluster"], Passes, &v1::SkipBatchRequest { name: "m".into(), topic: "absent".into(), ..Default::default() }),
        rule("v1.MirrorTools/CompareMirror", &["manage:cluster"], Passes, &v1::CompareMirrorRequest { name: "absent".into(), ..Default::default() }),
        rule("v1.MirrorTools/RevertMirror", &["manage:cluster"], Passes, &v1::RevertMirrorRequest { name: "absent".into(), ..Default::default() }),
        rule("v1.SchemaImport/ImportSchemas", &["manage:cluster"], Passes, &v1::ImportSchemasRequest::default()),
        rule("v1.Mirrors/ReleaseMirror", &["manage:cluster"], Succeeds, &v1::ReleaseMirrorRequest { name: "m".into(), claim_uid: "u".into() }),
        rule("v1.Mirrors/DeleteMirror", &["manage:cluster"], Succeeds, &v1::DeleteMirrorRequest { name: "m".into(), claim_uid: String::new() }),
        rule("v1.Mirrors/CheckReadOnly", &["describe:topic:orders"], Succeeds, &v1::CheckReadOnlyRequest { topics: vec!["orders".into()] }),
    ]
}

#[rustfmt::skip]
fn administration() -> Vec<Rule> {
    let wish = v1::TopicWish { name: "new2".into(), partitions: 1, ..Default::default() };
    let claim = v1::ClaimRelease { name: "new2".into(), claim_uid: "uid".into() };
    let policy = v1::DeletePolicy::Tombstone.into();
    let deletion = v1::TopicDeletion { name: "new2".into(), policy, purge_after_ms: 600_000, ..Default::default() };
    let user = v1::User { name: "carol".into(), ..Default::default() };
    vec![
        rule("v1.Metadata/Describe", &["describe:topic:orders"], Lists("orders"), &()),
        rule("v1.Admin/CreateTopic", &["manage:topic:new"], Succeeds, &v1::CreateTopicRequest { name: "new".into(), partitions: 1, ..Default::default() }),
        rule("v1.Admin/AlterTopic", &["manage:topic:new"], Succeeds, &v1::AlterTopicRequest { name: "new".into(), partitions: 2, ..Default::default() }),
        rule("v1.Admin/DeleteRecords", &["manage:topic:new"], Succeeds, &v1::DeleteRecordsRequest { topic: "new".into(), partition: 0, before: -1 }),
        rule("v1.Admin/OffloadPartition", &["manage:topic:new"], Passes, &v1::TiersRequest { topic: "new".into(), partition: 0 }),
        rule("v1.Admin/DeleteTopic", &["manage:topic:new"], Succeeds, &v1::DeleteTopicRequest { name: "new".into() }),
        rule("v1.Admin/DescribePartition", &["describe:topic:orders"], Succeeds, &v1::DescribePartitionRequest { topic: "orders".into(), partition: 0 }),
        rule("v1.Admin/DescribeTiers", &["describe:topic:orders"], Succeeds, &v1::TiersRequest { topic: "orders".into(), partition: 0 }),
        rule("v1.Admin/ClusterStatus", &["describe:cluster"], Succeeds, &()),
        rule("v1.Admin/DescribeHealth", &["describe:cluster"], Succeeds, &()),
        rule("v1.Admin/ListTopicStatistics", &["describe:topic:orders"], Lists("orders"), &()),
        rule("v1.Admin/ListGroupStatistics", &["describe:topic:orders"], Succeeds, &v1::ListGroupStatisticsRequest { topic: "orders".into(), query: None }),
        rule("v1.Admin/ListQueueStatistics", &["describe:topic:orders"], Succeeds, &v1::ListQueueStatisticsRequest { topic: "orders".into(), query: None }),
        rule("v1.Admin/ListConnections", &[], Open, &()),
        rule("v1.Admin/ListWorkers", &["describe:group:jobs"], Passes, &v1::ListWorkersRequest { queue: "jobs".into(), query: None }),
        rule("v1.Admin/DescribeTraffic", &["describe:cluster"], Succeeds, &()),
        rule("v1.Admin/CollectStatistics", &["manage:cluster"], BrokersOnly, &()),
        rule("v1.Admin/ForgetBucket", &["manage:cluster"], Passes, &()),
        rule("v1.Admin/LowerTime", &["manage:cluster"], Passes, &()),
        rule("v1.Admin/ListLedgers", &["describe:cluster"], Succeeds, &()),
        rule("v1.Admin/DescribeBookie", &["describe:cluster"], Succeeds, &v1::DescribeBookieRequest { bookie: "bookie-0".into() }),
        rule("v1.Admin/DescribeOffload", &["describe:cluster"], Succeeds, &()),
        rule("v1.Admin/ExportOffsets", &["describe:cluster"], Succeeds, &()),
        rule("v1.Admin/DrainBookie", &["manage:cluster"], Succeeds, &v1::DrainBookieRequest { bookie: "bookie-0".into(), undo: true }),
        rule("v1.Admin/MarkBookieLost", &["manage:cluster"], Passes, &v1::MarkBookieLostRequest { bookie: NOBODY.into() }),
        rule("v1.Admin/RetireBookie", &["manage:cluster"], Passes, &v1::RetireBookieRequest { bookie: NOBODY.into() }),
        rule("v1.Admin/ForceCloseLedger", &["manage:cluster"], Passes, &v1::ForceCloseLedgerRequest { ledger: 1 << 40, dry_run: true, accept_loss: false }),
        rule("v1.Admin/RunMirrorRequest", &["manage:cluster"], BrokersOnly, &()),
        rule("v1.Admin/RunRecoveryStep", &["manage:cluster"], BrokersOnly, &()),
        rule("v1.Admin/WriteCatalog", &["manage:cluster"], Passes, &()),
        rule("v1.Control/AcquireOperatorEpoch", &["manage:cluster"], Succeeds, &v1::AcquireOperatorEpochRequest { holder: "test".into() }),
        rule("v1.Control/GetOperatorEpoch", &["describe:cluster"], Succeeds, &()),
        rule("v1.Control/ApplyTopics", &["manage:topic:new2"], Succeeds, &v1::ApplyTopicsRequest { topics: vec![wish], ..Default::default() }),
        rule("v1.Control/ReleaseClaims", &["manage:topic:new2"], Succeeds, &v1::ReleaseClaimsRequest { claims: vec![claim] }),
        rule("v1.Control/DeleteTopics", &["manage:topic:new2"], Succeeds, &v1::DeleteTopicsRequest { topics: vec![deletion], dry_run: false }),
        rule("v1.Control/PurgeTopic", &["manage:topic:new2"], Succeeds, &v1::PurgeTopicRequest { name: "new2".into() }),
        rule("v1.Control/ListTopics", &["describe:topic:orders"], Lists("orders"), &()),
        rule("v1.Control/WatchTopics", &["describe:topic:orders"], Lists("orders"), &()),
        rule("v1.Control/QuorumStatus", &["describe:cluster"], Succeeds, &()),
        rule("v1.Control/ChangeQuorum", &["manage:cluster"], Passes, &v1::ChangeQuorumRequest { change: Some(v1::change_quorum_request::Change::Remove(99)) }),
        rule("v1.Control/AnnounceRestart", &["manage:cluster"], Passes, &v1::AnnounceRestartRequest { member: NOBODY.into(), cancel: true }),
        rule("v1.Control/CheckMember", &["describe:cluster"], Passes, &v1::CheckMemberRequest { member: NOBODY.into(), action: v1::MemberAction::Restart.into() }),
        rule("v1.Control/GetFeatureLevel", &["describe:cluster"], Succeeds, &()),
        rule("v1.Control/RaiseFeatureLevel", &["manage:cluster"], Passes, &v1::RaiseFeatureLevelRequest { level: 1 }),
        rule("v1.Users/ApplyUser", &["manage:cluster"], Succeeds, &v1::ApplyUserRequest { user: Some(user), ..Default::default() }),
        rule("v1.Users/DescribeUser", &["describe:cluster"], Succeeds, &v1::DescribeUserRequest { name: "carol".into() }),
        rule("v1.Users/CheckRoutes", &["describe:cluster"], Succeeds, &v1::CheckRoutesRequest { name: "carol".into(), ..Default::default() }),
        rule("v1.Users/ListUsers", &["describe:cluster"], Succeeds, &()),
        rule("v1.Users/DeleteUser", &["manage:cluster"], Succeeds, &v1::DeleteUserRequest { name: "carol".into(), ..Default::default() }),
        rule("v1.Users/WhoAmI", &[], Open, &()),
        rule("v1.Users/ApplyTenant", &["manage:cluster"], Succeeds, &v1::ApplyTenantRequest { tenant: Some(v1::Tenant { name: "shop".into(), ..Default::default() }) }),
        rule("v1.Users/ListTenants", &["describe:cluster"], Succeeds, &()),
        rule("v1.Users/DescribeTenant", &["describe:cluster"], Succeeds, &v1::DescribeTenantRequest { name: "shop".into() }),
        rule("v1.Users/DeleteTenant", &["manage:cluster"], Succeeds, &v1::DeleteTenantRequest { name: "shop".into() }),
        rule("v1.TransactionPeers/Forward", &["manage:cluster"], BrokersOnly, &()),
    ]
}
