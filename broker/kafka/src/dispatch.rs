//! Decodes a request and chooses its handler.

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_broker_core::{ResponseCharge, listener::Meter};
use tidemill_kafka_wire::{
    ApiKey, Code, Reader, Request, RequestHeader, Wire, encode_response,
    messages::{
        ApiRange, ApiVersionsRequest, ApiVersionsResponse, ElectLeadersRequest, FetchRequest,
        FinalizedFeature, MetadataRequest, MetadataTopicRef, ProduceRequest, SupportedFeature,
    },
};

use crate::{
    call::Call,
    connection::Closed,
    failures::IntoResponse,
    handlers::{
        acls, configs, consumers, elections, fetch, groups, members, metadata, offsets, positions, produce,
        quorum, quotas, reassignments, scram, share_fetch, share_groups, share_offsets, tools, topic_pages,
        topics, transactions,
    },
    names,
    responses::CHARGE_FROM,
};

/// An encoded response. It is empty for a request that gets none.
#[derive(Default)]
pub(crate) struct Reply {
    pub(crate) buffers: Vec<Bytes>,
    /// The memory that it holds, if that is charged already.
    pub(crate) charge: Option<ResponseCharge>,
}

impl Reply {
    pub(crate) fn new(header: &RequestHeader, body: &dyn Wire) -> Self {
        Self { buffers: encode_response(header, body), charge: None }
    }

    /// A response that counts against the user's quotas, and says how long the client must pause.
    fn charged<R: Request>(meter: &Meter, header: &RequestHeader, mut body: R::Response) -> Self {
        let reply = Self::new(header, &body);
        let pause = meter.charge_response(reply.buffers.iter().map(Bytes::len).sum());
        match pause.as_micros().div_ceil(1_000).try_into().unwrap_or(i32::MAX) {
            0 => reply,
            ms => {
                R::throttle(&mut body, ms);
                Self::new(header, &body)
            }
        }
    }
}

/// A response that is not ready yet.
pub(crate) type Pending = BoxFuture<'static, Result<Reply, Closed>>;

pub(crate) fn is_sasl(api: ApiKey) -> bool {
    matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
}

/// SASL is left out where it is not offered, so that clients do not send their passwords there.
pub(crate) fn api_versions(meter: &Meter, mut header: RequestHeader, offers_sasl: bool) -> Reply {
    let range = |api: &ApiKey| {
        let (min, max) = api.versions().into_inner();
        // librdkafka turns gzip, snappy and lz4 off unless Produce is advertised from version 0.
        ApiRange { key: *api as i16, min: if *api == ApiKey::Produce { 0 } else { min }, max }
    };
    let apis = ApiKey::ALL.iter().filter(|api| offers_sasl || !is_sasl(**api));
    let mut response = ApiVersionsResponse { apis: apis.map(range).collect(), ..Default::default() };
    announce(&mut response, "transaction.version", 2);
    if !header.api.versions().contains(&header.version) {
        // Every client can read version 0, and then retries with a version that is listed.
        (header.version, response.error) = (0, Code::UNSUPPORTED_VERSION);
    }
    Reply::charged::<ApiVersionsRequest>(meter, &header, response)
}

/// Lists a feature as supported and finalized at `level`. Clients use some APIs only then.
fn announce(response: &mut ApiVersionsResponse, feature: &str, level: i16) {
    response.supported_features.push(SupportedFeature { name: feature.to_owned(), min: 1, max: level });
    response.finalized_features.push(FinalizedFeature { name: feature.to_owned(), min: level, max: level });
    response.finalized_features_epoch = 0;
}

/// Submits the writes of a produce request. The result waits for their acknowledgements.
pub(crate) async fn produce(call: Call, request: ProduceRequest) -> Pending {
    if request.acks == 0 {
        // It has no timeout, because its client would not learn of one.
        let submitted = produce::submit(&call, request).await;
        return Box::pin(async move {
            // Closing the connection is the only way to make such a client refresh its metadata.
            let failure = produce::finish_unacknowledged(&call, submitted).await;
            failure.map_or_else(|| Ok(Reply::default()), |why| Err(Closed::Unacknowledged(why)))
        });
    }
    let call = call.with_timeout(request.timeout_ms);
    let submitted = produce::submit(&call, request).await;
    Box::pin(async move {
        let response = produce::finish(&call, submitted).await;
        Ok(Reply::charged::<ProduceRequest>(&call.meter, &call.header, response))
    })
}

/// Decodes any other request. Its handler starts when the result is first polled.
pub(crate) fn other(call: Call, body: &mut Reader) -> Result<Pending, Closed> {
    match call.header.api {
        // The connection serves these itself.
        api @ (ApiKey::Produce | ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => {
            Err(Closed::Unsupported { key: api as i16, version: call.header.version })
        }
        ApiKey::Fetch => {
            let request = FetchRequest::read(body)?;
            Ok(Box::pin(async move {
                let (header, meter) = (call.header.clone(), call.meter.clone());
                let (response, charge) = fetch::fetch(call, request).await;
                check_current(&meter)?;
                Ok(Reply {
                    charge: Some(charge),
                    ..Reply::charged::<FetchRequest>(&meter, &header, response)
                })
            }))
        }
        ApiKey::ListOffsets => run(call, body, positions::list_offsets),
        ApiKey::OffsetForLeaderEpoch => run(call, body, positions::offset_for_leader_epoch),
        ApiKey::DeleteRecords => run(call, body, positions::delete_records),
        ApiKey::Metadata => run_list(call, body, metadata::metadata, metadata_bytes),
        ApiKey::DescribeCluster => run(call, body, metadata::describe_cluster),
        ApiKey::FindCoordinator => run(call, body, metadata::find_coordinator),
        ApiKey::JoinGroup => run(call, body, members::join),
        ApiKey::SyncGroup => run(call, body, members::sync),
        ApiKey::Heartbeat => run(call, body, members::heartbeat),
        ApiKey::LeaveGroup => run(call, body, members::leave),
        ApiKey::ConsumerGroupHeartbeat => run(call, body, consumers::heartbeat),
        ApiKey::ConsumerGroupDescribe => run(call, body, consumers::describe),
        ApiKey::ShareGroupHeartbeat => run(call, body, share_groups::heartbeat),
        ApiKey::ShareGroupDescribe => run(call, body, share_groups::describe),
        ApiKey::ShareFetch => run(call, body, share_fetch::fetch),
        ApiKey::ShareAcknowledge => run(call, body, share_fetch::acknowledge),
        ApiKey::DescribeShareGroupOffsets => run(call, body, share_offsets::describe),
        ApiKey::AlterShareGroupOffsets => run(call, body, share_offsets::alter),
        ApiKey::DeleteShareGroupOffsets => run(call, body, share_offsets::delete),
        ApiKey::OffsetCommit => run(call, body, offsets::commit),
        ApiKey::OffsetFetch => run(call, body, offsets::fetch),
        ApiKey::OffsetDelete => run(call, body, offsets::delete),
        ApiKey::DescribeGroups => run(call, body, groups::describe),
        ApiKey::ListGroups => run_list(call, body, groups::list, cluster_bytes),
        ApiKey::DeleteGroups => run(call, body, groups::delete),
        ApiKey::CreateTopics => run(call, body, topics::create),
        ApiKey::DeleteTopics => run(call, body, topics::delete),
        ApiKey::CreatePartitions => run(call, body, topics::add_partitions),
        ApiKey::DescribeConfigs => run(call, body, configs::describe),
        ApiKey::AlterConfigs => run(call, body, configs::replace),
        ApiKey::IncrementalAlterConfigs => run(call, body, configs::alter),
        ApiKey::ListConfigResources => run_list(call, body, configs::list, cluster_bytes),
        ApiKey::DescribeTopicPartitions => run_list(call, body, topic_pages::describe, cluster_bytes),
        ApiKey::AlterPartitionReassignments => run(call, body, reassignments::alter),
        ApiKey::ListPartitionReassignments => run_list(call, body, reassignments::list, cluster_bytes),
        ApiKey::ElectLeaders => run_list(call, body, elections::elect, election_bytes),
        ApiKey::DescribeQuorum => run(call, body, quorum::describe),
        ApiKey::DescribeClientQuotas => run_list(call, body, quotas::describe, user_bytes),
        ApiKey::AlterClientQuotas => run(call, body, quotas::alter),
        ApiKey::DescribeUserScramCredentials => run_list(call, body, scram::describe, user_bytes),
        ApiKey::AlterUserScramCredentials => run(call, body, scram::alter),
        ApiKey::DescribeAcls => run_list(call, body, acls::describe, cluster_bytes),
        ApiKey::CreateAcls => run_acl_change(call, body, acls::create),
        ApiKey::DeleteAcls => run_acl_change(call, body, acls::delete),
        ApiKey::DescribeLogDirs => run_list(call, body, tools::describe_log_dirs, cluster_bytes),
        ApiKey::InitProducerId => run(call, body, transactions::init_producer),
        ApiKey::AddPartitionsToTxn => run(call, body, transactions::add_partitions),
        ApiKey::AddOffsetsToTxn => run(call, body, transactions::add_group),
        ApiKey::TxnOffsetCommit => run(call, body, transactions::commit_offsets),
        ApiKey::EndTxn => run(call, body, transactions::end),
        ApiKey::ListTransactions => run_list(call, body, tools::list_transactions, cluster_bytes),
        ApiKey::DescribeTransactions => run(call, body, tools::describe_transactions),
        ApiKey::DescribeProducers => run(call, body, tools::describe_producers),
    }
}

/// A handler whose principal has ended sees nothing, so its response could report denials or missing topics. Closing the
/// connection instead makes the client authenticate again and retry.
fn check_current(meter: &Meter) -> Result<(), Closed> {
    Ok(meter.principal().check_current()?)
}

/// As [`run`], but a change that ends the caller's own authentication, such as a denial for `User:*`, still gets its response.
fn run_acl_change<R, F>(call: Call, body: &mut Reader, handler: fn(Call, R) -> F) -> Result<Pending, Closed>
where
    R: Request + Send + 'static,
    F: Future<Output = R::Response> + Send + 'static,
{
    let request = R::read(body)?;
    Ok(Box::pin(async move {
        let (header, meter) = (call.header.clone(), call.meter.clone());
        check_current(&meter)?;
        Ok(Reply::charged::<R>(&meter, &header, handler(call.started(), request).await))
    }))
}

fn run<R, F>(call: Call, body: &mut Reader, handler: fn(Call, R) -> F) -> Result<Pending, Closed>
where
    R: Request + Send + 'static,
    F: Future<Output: IntoResponse<R::Response>> + Send + 'static,
{
    let request = R::read(body)?;
    Ok(Box::pin(async move {
        let (header, meter) = (call.header.clone(), call.meter.clone());
        let response: R::Response = handler(call.started(), request).await.into_response();
        check_current(&meter)?;
        Ok(Reply::charged::<R>(&meter, &header, response))
    }))
}

/// As [`run`], for a response that grows with the cluster. `bytes` estimates the memory that it takes to build.
fn run_list<R, F>(
    call: Call,
    body: &mut Reader,
    handler: fn(Call, R) -> F,
    bytes: fn(&Call, &R) -> usize,
) -> Result<Pending, Closed>
where
    R: Request + Send + 'static,
    F: Future<Output: IntoResponse<R::Response>> + Send + 'static,
{
    let request = R::read(body)?;
    Ok(Box::pin(async move {
        let (header, meter, memory) = (call.header.clone(), call.meter.clone(), call.memory.clone());
        let bytes = bytes(&call, &request);
        let _building = call.broker.metadata().reserve_listing(&call.ctx, bytes).await?;
        let response: R::Response = handler(call.started(), request).await.into_response();
        check_current(&meter)?;
        let mut reply = Reply::charged::<R>(&meter, &header, response);
        let bytes = reply.buffers.iter().map(Bytes::len).sum();
        while bytes >= CHARGE_FROM && reply.charge.is_none() {
            match memory.reserve_response(bytes).await {
                Ok(charge) => reply.charge = Some(charge),
                Err(error) => tracing::debug!(%error, "a Kafka response waits for memory"),
            }
        }
        Ok(reply)
    }))
}

fn cluster_bytes<R>(call: &Call, _: &R) -> usize {
    call.broker.metadata().listing_bytes()
}

fn user_bytes<R>(_: &Call, _: &R) -> usize {
    tidemill_broker_core::Users::PAGE_BYTES
}

fn election_bytes(call: &Call, request: &ElectLeadersRequest) -> usize {
    match request.topics.as_deref() {
        None => cluster_bytes(call, request),
        Some([]) => 0,
        Some(topics) => {
            call.broker.metadata().description_bytes(topics.iter().map(|topic| topic.name.as_str()))
        }
    }
}

fn metadata_bytes(call: &Call, request: &MetadataRequest) -> usize {
    let topics = request.topics.as_deref().unwrap_or_default();
    if request.topics.is_some() && topics.is_empty() && call.header.version > 0 {
        return 0;
    }
    let name = |topic: &MetadataTopicRef| {
        topic
            .name
            .clone()
            .filter(|name| !name.is_empty())
            .or_else(|| Some(names::topic_of(call, topic.id)?.0))
    };
    let names: Vec<String> = topics.iter().map(|topic| name(topic).unwrap_or_default()).collect();
    call.broker.metadata().description_bytes(names.iter().map(String::as_str))
}
