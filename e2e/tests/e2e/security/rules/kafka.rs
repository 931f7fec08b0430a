//! The Kafka APIs. [`rule`] does not compile while an API is missing from it.

use std::{
    collections::HashMap,
    fmt::Debug,
    io::{ErrorKind, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustls::{ClientConnection, StreamOwned};
use tidemill_e2e::security::{SecureCluster, tls_stream};
use tidemill_kafka_wire::{ApiKey, Code, Request, Uuid, decode_response, encode_request, messages::*};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const TRANSACTION: &str = "payment";
/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(120);

/// How a response shows that a grant is missing.
#[derive(Clone, Copy)]
enum Denial {
    Error(Code),
    Omits(&'static str),
}

type Needs = (&'static str, Denial);

const NO_TOPIC: Denial = Denial::Error(Code::TOPIC_AUTHORIZATION_FAILED);
const NO_GROUP: Denial = Denial::Error(Code::GROUP_AUTHORIZATION_FAILED);
const NO_TRANSACTION: Denial = Denial::Error(Code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
const NO_CLUSTER: Denial = Denial::Error(Code::CLUSTER_AUTHORIZATION_FAILED);
const SEE_TOPIC: Needs = ("describe:topic:orders*", NO_TOPIC);
const READ_TOPIC: Needs = ("read:topic:orders*", NO_TOPIC);
const WRITE_TOPIC: Needs = ("write:topic:orders*", NO_TOPIC);
const MANAGE_TOPIC: Needs = ("manage:topic:orders*", NO_TOPIC);
const SEE_GROUP: Needs = ("describe:group:billing*", NO_GROUP);
const READ_GROUP: Needs = ("read:group:billing*", NO_GROUP);
const MANAGE_GROUP: Needs = ("manage:group:billing*", NO_GROUP);
const SEE_TRANSACTION: Needs = ("describe:transaction:payment", NO_TRANSACTION);
const WRITE_TRANSACTION: Needs = ("write:transaction:payment", NO_TRANSACTION);
const SEE_CLUSTER: Needs = ("describe:cluster", NO_CLUSTER);
const MANAGE_CLUSTER: Needs = ("manage:cluster", NO_CLUSTER);
const LIST_TOPIC: Needs = (SEE_TOPIC.0, Denial::Omits(TOPIC));

impl Denial {
    fn is_in(self, response: &str) -> bool {
        match self {
            Self::Error(code) => response.contains(&format!("{code:?}")),
            Self::Omits(name) => !response.contains(name),
        }
    }
}

struct Client(StreamOwned<ClientConnection, TcpStream>);

impl Client {
    fn anonymous(secure: &SecureCluster) -> Result<Self> {
        tls_stream(secure.kafka, &secure.ca_file()).map(Self)
    }

    fn login(secure: &SecureCluster, name: &str, token: &str) -> Result<Self> {
        let mut client = Self::anonymous(secure)?;
        client.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() })?;
        let response =
            client.call(&SaslAuthenticateRequest { token: format!("\0{name}\0{token}").into() })?;
        ensure!(response.error == Code::NONE, "{response:?}");
        Ok(client)
    }

    fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        // Later versions of Fetch name topics by id.
        let version = if R::API == ApiKey::Fetch { 12 } else { *R::API.versions().end() };
        self.0.write_all(&encode_request(version, 1, request).concat())?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length).try_into()?];
        self.0.read_exact(&mut frame)?;
        Ok(decode_response::<R>(version, frame.into())?.1)
    }

    /// Repeats a request until its response is as expected.
    fn until<R: Request<Response: Debug>>(
        &mut self,
        request: &R,
        holds: fn(&R::Response) -> bool,
    ) -> Result<R::Response> {
        let began = Instant::now();
        loop {
            let response = self.call(request)?;
            if holds(&response) {
                return Ok(response);
            }
            ensure!(began.elapsed() < LIMIT, "{response:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Sends a request and returns the text of its response.
type Sender = Box<dyn Fn(&mut Client) -> Result<String>>;

/// A request, and the grants that it needs in the order in which they are checked.
struct Case(ApiKey, Sender, Vec<Needs>);

fn case<R: Request<Response: Debug> + 'static>(request: R, needs: &[Needs]) -> Case {
    Case(R::API, Box::new(move |client| Ok(format!("{:?}", client.call(&request)?))), needs.to_vec())
}

/// A structure with some fields, and defaults for the others.
macro_rules! of {
    ($name:ident $(, $field:ident: $value:expr)*) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion, reason = "depends on the fields")]
        let value = $name { $($field: $value.into(),)* ..Default::default() };
        value
    }};
}

fn commit() -> OffsetCommitRequest {
    let topic = of!(CommitTopic, name: TOPIC, partitions: [of!(CommitPartition)]);
    of!(OffsetCommitRequest, group: GROUP, topics: [topic])
}

fn init_transactions() -> InitProducerIdRequest {
    of!(InitProducerIdRequest, transactional_id: TRANSACTION.to_owned(), timeout_ms: 60_000)
}

fn create(name: &str) -> CreateTopicsRequest {
    of!(CreateTopicsRequest, topics: [of!(NewTopic, name: name)], timeout_ms: 60_000)
}

fn metadata() -> MetadataRequest {
    of!(MetadataRequest, topics: vec![of!(MetadataTopicRef, name: TOPIC.to_owned())])
}

/// The cases of an API. Those that come before authentication have none.
#[rustfmt::skip]
fn rule(api: ApiKey, id: Uuid) -> Vec<Case> {
    let partitions = || vec![of!(TopicPartitions, name: TOPIC, partitions: [0])];
    let groups = || vec![GROUP.to_owned()];
    let topics = || vec![TOPIC.to_owned()];
    let resources = [(2_i8, TOPIC, MANAGE_TOPIC), (32, "billing-share", MANAGE_GROUP)];
    let any = of!(DescribeAclsRequest, resource_type: 1_i8, pattern_type: 1_i8, operation: 1_i8, permission: 1_i8);
    match api {
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => Vec::new(),
        ApiKey::DescribeCluster => vec![case(of!(DescribeClusterRequest), &[])],
        ApiKey::Metadata => vec![
            case(metadata(), &[SEE_TOPIC]),
            case(of!(MetadataRequest), &[LIST_TOPIC]),
            case(of!(MetadataRequest, topics: vec![of!(MetadataTopicRef, id: id)]), &[LIST_TOPIC]),
        ],
        ApiKey::Produce => {
            let plain = of!(ProduceRequest, topics: [of!(ProduceTopic, name: TOPIC, partitions: [of!(ProducePartition)])]);
            let transactional = ProduceRequest { transactional_id: Some(TRANSACTION.into()), ..plain.clone() };
            vec![case(plain, &[WRITE_TOPIC]), case(transactional, &[WRITE_TRANSACTION, WRITE_TOPIC])]
        }
        ApiKey::Fetch => vec![case(of!(FetchRequest, topics: [of!(FetchTopic, name: TOPIC, partitions: [of!(FetchPartition)])]), &[READ_TOPIC])],
        ApiKey::ListOffsets => vec![case(of!(ListOffsetsRequest, topics: [of!(ListOffsetsTopic, name: TOPIC, partitions: [of!(ListOffsetsPartition)])]), &[SEE_TOPIC])],
        ApiKey::OffsetForLeaderEpoch => vec![case(of!(OffsetForLeaderEpochRequest, topics: [of!(EpochTopic, name: TOPIC, partitions: [of!(EpochPartition)])]), &[SEE_TOPIC])],
        ApiKey::DeleteRecords => vec![case(of!(DeleteRecordsRequest, topics: [of!(DeleteRecordsTopic, name: TOPIC, partitions: [of!(DeleteRecordsPartition)])]), &[MANAGE_TOPIC])],
        ApiKey::DescribeProducers => vec![case(of!(DescribeProducersRequest, topics: partitions()), &[READ_TOPIC])],
        ApiKey::DescribeLogDirs => vec![case(of!(DescribeLogDirsRequest), &[SEE_CLUSTER])],
        ApiKey::CreateTopics => vec![
            case(create("orders-new"), &[MANAGE_TOPIC]),
            case(CreateTopicsRequest { validate_only: true, ..create(TOPIC) }, &[MANAGE_TOPIC]),
        ],
        ApiKey::DeleteTopics => vec![case(of!(DeleteTopicsRequest, topics: [of!(TopicToDelete, name: "orders-new".to_owned())]), &[MANAGE_TOPIC])],
        ApiKey::CreatePartitions => vec![case(of!(CreatePartitionsRequest, topics: [of!(TopicGrowth, name: TOPIC, count: 2)], validate_only: true), &[MANAGE_TOPIC])],
        ApiKey::DescribeConfigs => [(2_i8, TOPIC, SEE_TOPIC), (32, GROUP, SEE_GROUP), (4, "0", SEE_CLUSTER)]
            .map(|(kind, name, needs)| case(of!(DescribeConfigsRequest, resources: [of!(ConfigQuery, kind: kind, name: name)]), &[needs])).into(),
        ApiKey::AlterConfigs => resources
            .map(|(kind, name, needs)| case(of!(AlterConfigsRequest, resources: [of!(ReplacedConfig, kind: kind, name: name)]), &[needs])).into(),
        ApiKey::IncrementalAlterConfigs => resources
            .map(|(kind, name, needs)| case(of!(IncrementalAlterConfigsRequest, resources: [of!(ConfigChanges, kind: kind, name: name)]), &[needs])).into(),

        ApiKey::FindCoordinator => vec![
            case(of!(FindCoordinatorRequest, keys: groups()), &[SEE_GROUP]),
            case(of!(FindCoordinatorRequest, key_type: 1_i8, keys: [TRANSACTION.to_owned()]), &[SEE_TRANSACTION]),
        ],
        ApiKey::JoinGroup => vec![case(of!(JoinGroupRequest, group: GROUP), &[READ_GROUP])],
        ApiKey::SyncGroup => vec![case(of!(SyncGroupRequest, group: GROUP), &[READ_GROUP])],
        ApiKey::Heartbeat => vec![case(of!(HeartbeatRequest, group: GROUP), &[READ_GROUP])],
        ApiKey::LeaveGroup => vec![case(of!(LeaveGroupRequest, group: GROUP, members: [of!(LeavingMember)]), &[READ_GROUP])],
        ApiKey::DescribeGroups => vec![case(of!(DescribeGroupsRequest, groups: groups()), &[SEE_GROUP])],
        ApiKey::ListGroups => vec![case(of!(ListGroupsRequest), &[(SEE_GROUP.0, Denial::Omits(GROUP))])],
        ApiKey::DeleteGroups => vec![case(of!(DeleteGroupsRequest, groups: ["billing-old".to_owned()]), &[MANAGE_GROUP])],
        ApiKey::OffsetCommit => vec![case(commit(), &[READ_GROUP, READ_TOPIC])],
        ApiKey::OffsetFetch => vec![
            case(of!(OffsetFetchRequest, groups: [of!(OffsetFetchGroup, group: GROUP, topics: partitions())]), &[SEE_GROUP, SEE_TOPIC]),
            case(of!(OffsetFetchRequest, groups: [of!(OffsetFetchGroup, group: GROUP)]), &[SEE_GROUP, LIST_TOPIC]),
        ],
        ApiKey::OffsetDelete => vec![case(of!(OffsetDeleteRequest, group: GROUP, topics: partitions()), &[MANAGE_GROUP, READ_TOPIC])],
        ApiKey::ConsumerGroupHeartbeat => vec![case(of!(ConsumerGroupHeartbeatRequest, group: "billing-new", topics: topics()), &[READ_GROUP, READ_TOPIC])],
        ApiKey::ConsumerGroupDescribe => vec![case(of!(ConsumerGroupDescribeRequest, groups: ["billing-new".to_owned()]), &[SEE_GROUP, LIST_TOPIC])],

        ApiKey::ShareGroupHeartbeat => vec![case(of!(ShareGroupHeartbeatRequest, group: "billing-share", member: "m", topics: topics()), &[READ_GROUP, READ_TOPIC])],
        ApiKey::ShareGroupDescribe => vec![case(of!(ShareGroupDescribeRequest, groups: ["billing-share".to_owned()]), &[SEE_GROUP, LIST_TOPIC])],
        ApiKey::ShareFetch => {
            let topic = of!(ShareTopic, id: id, partitions: [of!(SharePartition)]);
            vec![case(of!(ShareFetchRequest, group: "billing-share", member: "m", max_records: 1, max_bytes: 1, topics: [topic]), &[READ_GROUP, READ_TOPIC])]
        }
        ApiKey::ShareAcknowledge => vec![case(of!(ShareAcknowledgeRequest, group: "billing-share", member: "m", session_epoch: 1), &[READ_GROUP])],
        ApiKey::DescribeShareGroupOffsets => vec![
            case(of!(DescribeShareGroupOffsetsRequest, groups: [of!(ShareOffsetsQuery, group: "billing-share", topics: partitions())]), &[SEE_GROUP, SEE_TOPIC]),
            case(of!(DescribeShareGroupOffsetsRequest, groups: [of!(ShareOffsetsQuery, group: "billing-share")]), &[SEE_GROUP, LIST_TOPIC]),
        ],
        ApiKey::AlterShareGroupOffsets => vec![case(of!(AlterShareGroupOffsetsRequest, group: "billing-idle", topics: [of!(ShareStartsOfTopic, name: TOPIC, partitions: [of!(ShareStart)])]), &[MANAGE_GROUP, READ_TOPIC])],
        ApiKey::DeleteShareGroupOffsets => vec![case(of!(DeleteShareGroupOffsetsRequest, group: "billing-idle", topics: [of!(ShareTopicName, name: TOPIC)]), &[MANAGE_GROUP, READ_TOPIC])],

        ApiKey::InitProducerId => vec![case(of!(InitProducerIdRequest), &[(WRITE_TOPIC.0, NO_CLUSTER)]), case(init_transactions(), &[WRITE_TRANSACTION])],
        ApiKey::AddPartitionsToTxn => vec![case(of!(AddPartitionsToTxnRequest, transactional_id: TRANSACTION, topics: partitions()), &[WRITE_TRANSACTION, WRITE_TOPIC])],
        ApiKey::AddOffsetsToTxn => vec![case(of!(AddOffsetsToTxnRequest, transactional_id: TRANSACTION, group: GROUP), &[WRITE_TRANSACTION, READ_GROUP])],
        ApiKey::TxnOffsetCommit => {
            let topic = of!(TxnCommitTopic, name: TOPIC, partitions: [of!(TxnCommitPartition)]);
            vec![case(of!(TxnOffsetCommitRequest, transactional_id: TRANSACTION, group: GROUP, topics: [topic]), &[WRITE_TRANSACTION, READ_GROUP, READ_TOPIC])]
        }
        ApiKey::EndTxn => vec![case(of!(EndTxnRequest, transactional_id: TRANSACTION), &[WRITE_TRANSACTION])],
        ApiKey::DescribeTransactions => vec![case(of!(DescribeTransactionsRequest, transactional_ids: [TRANSACTION.to_owned()]), &[SEE_TRANSACTION])],
        ApiKey::ListTransactions => vec![case(of!(ListTransactionsRequest), &[(SEE_TRANSACTION.0, Denial::Omits(TRANSACTION))])],

        ApiKey::DescribeTopicPartitions => vec![
            case(of!(DescribeTopicPartitionsRequest, topics: [of!(TopicToDescribe, name: TOPIC)]), &[SEE_TOPIC]),
            case(of!(DescribeTopicPartitionsRequest, partition_limit: 100), &[LIST_TOPIC]),
        ],
        ApiKey::ListConfigResources => vec![case(of!(ListConfigResourcesRequest), &[SEE_CLUSTER])],
        ApiKey::DescribeQuorum => vec![case(of!(DescribeQuorumRequest), &[SEE_CLUSTER])],
        ApiKey::ListPartitionReassignments => vec![case(of!(ListPartitionReassignmentsRequest), &[SEE_CLUSTER])],
        ApiKey::AlterPartitionReassignments => vec![case(of!(AlterPartitionReassignmentsRequest), &[MANAGE_CLUSTER])],
        ApiKey::ElectLeaders => vec![case(of!(ElectLeadersRequest), &[MANAGE_CLUSTER])],

        ApiKey::DescribeClientQuotas => vec![case(of!(DescribeClientQuotasRequest), &[SEE_CLUSTER])],
        ApiKey::AlterClientQuotas => vec![case(of!(AlterClientQuotasRequest, entries: [of!(QuotaChanges)]), &[MANAGE_CLUSTER])],
        ApiKey::DescribeUserScramCredentials => vec![case(of!(DescribeUserScramCredentialsRequest), &[SEE_CLUSTER])],
        ApiKey::AlterUserScramCredentials => vec![case(of!(AlterUserScramCredentialsRequest, deletions: [of!(ScramDeletion)]), &[MANAGE_CLUSTER])],
        ApiKey::DescribeAcls => vec![case(any, &[SEE_CLUSTER])],
        ApiKey::CreateAcls => vec![case(of!(CreateAclsRequest, acls: [of!(NewAcl)]), &[MANAGE_CLUSTER])],
        ApiKey::DeleteAcls => vec![case(of!(DeleteAclsRequest, filters: [of!(DescribeAclsRequest)]), &[MANAGE_CLUSTER])],
    }
}

/// One connection for each set of grants. Every user also has grants on other resources.
struct Users<'a>(&'a SecureCluster, HashMap<Vec<String>, Client>);

impl Users<'_> {
    async fn with(&mut self, grants: Vec<String>) -> Result<&mut Client> {
        if !self.1.contains_key(&grants) {
            let (name, others) =
                (format!("user-{}", self.1.len()), ["read,manage:queue:other", "all:transaction:other"]);
            let all: Vec<_> = grants.iter().map(String::as_str).chain(others).collect();
            let token = self.0.user(&name, &all).await?;
            self.1.insert(grants.clone(), Client::login(self.0, &name, &token)?);
        }
        self.1.get_mut(&grants).context("no client")
    }
}

/// Creates the resources, waits for their coordinators, and returns the topic's id.
fn prepare(secure: &SecureCluster) -> Result<Uuid> {
    let mut admin = Client::login(secure, "admin", &secure.admin)?;
    admin.call(&create(TOPIC))?;
    admin.until(&commit(), |r| r.topics[0].partitions[0].error == Code::NONE)?;
    admin.until(&init_transactions(), |r| r.error == Code::NONE)?;
    admin.until(&of!(ListGroupsRequest), |r| !r.groups.is_empty())?;
    admin.until(&of!(ListTransactionsRequest), |r| !r.transactions.is_empty())?;
    Ok(admin.until(&metadata(), |r| r.topics[0].error == Code::NONE)?.topics[0].id)
}

#[tokio::test]
async fn every_api_needs_authentication_and_its_grants() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let (id, mut users, mut faults) = (prepare(&secure)?, Users(&secure, HashMap::new()), Vec::new());
    assert_eq!(Client::anonymous(&secure)?.call(&of!(ApiVersionsRequest))?.apis.len(), ApiKey::ALL.len());
    for api in ApiKey::ALL {
        for Case(sent, send, needs) in rule(*api, id) {
            assert_eq!(sent, *api);
            let anonymous = send(&mut Client::anonymous(&secure)?);
            let kind = anonymous.as_ref().err().and_then(|e| e.downcast_ref()).map(std::io::Error::kind);
            if !matches!(kind, Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)) {
                faults.push(format!("{api:?} without authentication: {anonymous:?}"));
            }
            let mut held = Vec::new();
            for (grant, denial) in &needs {
                // Where more is needed, describing the resource must not be enough.
                let weaker = grant.split_once(':').filter(|(permission, _)| *permission != "describe");
                let grants =
                    held.iter().cloned().chain(weaker.map(|(_, resource)| format!("describe:{resource}")));
                let response = send(users.with(grants.collect()).await?)?;
                if !denial.is_in(&response) {
                    faults.push(format!("{api:?} without {grant}: {response}"));
                }
                let mut denied = super::everything_but(grant);
                if *api == ApiKey::InitProducerId && grant.contains(":topic:") {
                    denied.extend(super::NO_PRODUCER.map(str::to_owned));
                }
                let response = send(users.with(denied).await?)?;
                if !denial.is_in(&response) {
                    faults.push(format!("{api:?} with a denial of {grant}: {response}"));
                }
                held.push((*grant).to_owned());
            }
            let response = send(users.with(held).await?)?;
            let mut denials =
                needs.iter().map(|needs| needs.1).chain([NO_TOPIC, NO_GROUP, NO_TRANSACTION, NO_CLUSTER]);
            if denials.any(|denial| denial.is_in(&response)) {
                faults.push(format!("{api:?} with its grants: {response}"));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}
