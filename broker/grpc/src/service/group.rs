//! `Groups`: consumer groups and committed offsets.

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    BrokerSlot, RequestError,
    api::FetchedOffset,
    api::{CheckMarks, CommitRequest, DeadLetterRequest, GroupSpec, PassedMarks, claim_to_proto},
    names::{group_name, topic_name},
};
use tidemill_group::{CommitDone, Release, Released};
use tidemill_proto::v1::{self, groups_server::Groups};
use tidemill_types::{Claim, Offset, Version};
use tonic::{Request, Status, Streaming};

use super::dispatch::{Reply, call, call_admin, listed, object_list_bytes};
use crate::{
    context,
    convert::{error, group_config, membership, offsets, optional},
};

/// With this setting, `ConfigureGroup` only validates.
const VALIDATE_ONLY: &str = "queue.validate.only";

/// The service.
pub(crate) struct GroupService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Groups for GroupService {
    async fn find_coordinator(
        &self,
        request: Request<v1::FindCoordinatorRequest>,
    ) -> Reply<v1::FindCoordinatorResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            let c = broker.groups().find_coordinator(&ctx, &group_name(&r.group)?).await?;
            Ok(v1::FindCoordinatorResponse {
                address: c.address,
                name: c.name,
                partition: c.partition,
                epoch: c.epoch.0,
            })
        })
        .await
    }

    type SubscribeStream = BoxStream<'static, Result<v1::SubscribeResponse, Status>>;

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Reply<Self::SubscribeStream> {
        call(&self.0, request, |broker, ctx, requests| async move {
            let (decoder, encoder) = ((broker.clone(), ctx.clone()), (broker.clone(), ctx.clone()));
            let requests = requests.map(move |r| {
                membership::request(&decoder.0, &decoder.1, r.map_err(|s| error::broken_stream(&s))?)
            });
            let encode = move |a| v1::SubscribeResponse {
                assignment: Some(membership::assignment(&encoder.0, &encoder.1, a)),
            };
            Ok(broker
                .groups()
                .subscribe(&ctx, requests.boxed())
                .map(move |a| a.map(&encode).map_err(error::status))
                .boxed())
        })
        .await
    }

    async fn join_group(&self, request: Request<v1::JoinGroupRequest>) -> Reply<v1::GroupAssignment> {
        call(&self.0, request, |broker, ctx, r| async move {
            Ok(membership::assignment(
                broker,
                &ctx,
                broker.groups().join_group(&ctx, membership::join(r)?).await?,
            ))
        })
        .await
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Reply<v1::GroupAssignment> {
        call(&self.0, request, |broker, ctx, r| async move {
            Ok(membership::assignment(
                broker,
                &ctx,
                broker.groups().heartbeat(&ctx, membership::heartbeat(broker, &ctx, r)?).await?,
            ))
        })
        .await
    }

    async fn leave_group(&self, request: Request<v1::LeaveGroupRequest>) -> Reply<v1::LeaveGroupResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            broker.groups().leave_group(&ctx, membership::leave(r)?).await?;
            Ok(v1::LeaveGroupResponse {})
        })
        .await
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Reply<v1::CommitOffsetsResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            let commit = CommitRequest {
                group: group_name(&r.group)?,
                member: offsets::member(&r.member, r.epoch)?,
                number: r.number,
                offsets: r.offsets.iter().map(offsets::to_commit).collect(),
            };
            let done = broker.groups().commit_offsets(&ctx, commit).await?;
            let results = r.offsets.into_iter().zip(done).map(|(o, done)| v1::CommittedResult {
                topic: o.topic,
                partition: o.partition,
                superseded: done == Ok(CommitDone::Superseded),
                error: done.err().as_ref().map(error::item),
            });
            Ok(v1::CommitOffsetsResponse { results: results.collect() })
        })
        .await
    }

    async fn check_marks(&self, request: Request<v1::CheckMarksRequest>) -> Reply<v1::CheckMarksResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            let check = CheckMarks {
                group: group_name(&r.group)?,
                topic: r.topic,
                topic_id: crate::convert::topic_id(r.topic_id),
                reached: r.reached.into_iter().map(|at| (at.partition, Offset(at.offset))).collect(),
            };
            let PassedMarks { passed, committed } = broker.groups().check_marks(&ctx, check).await?;
            Ok(v1::CheckMarksResponse { passed, committed })
        })
        .await
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Reply<v1::FetchOffsetsResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            let (name, member) = (group_name(&r.group)?, offsets::member(&r.member, r.epoch)?);
            let partitions = r.partitions.into_iter().map(offsets::partition).collect();
            // A member starts reading at these offsets, even if its client knows nothing of transactions.
            let is_implied = member.is_some() && !r.require_stable;
            let report = |e| if is_implied { offsets::unstable_as_not_ready(e) } else { e };
            let found = broker.groups().fetch_offsets(
                &ctx,
                &name,
                member,
                partitions,
                r.require_stable || is_implied,
            );
            let found = found
                .await
                .map_err(report)?
                .into_iter()
                .map(|f| FetchedOffset { result: f.result.map_err(report), ..f });
            Ok(v1::FetchOffsetsResponse { offsets: found.map(offsets::fetched).collect() })
        })
        .await
    }

    async fn list_groups(&self, request: Request<v1::ListGroupsRequest>) -> Reply<v1::ListGroupsResponse> {
        let ctx = context::of(&request)?;
        let broker = self.0.get().map_err(error::status)?;
        let list = broker.groups().list_groups(&ctx);
        listed(broker, &ctx, object_list_bytes(broker), list).await.map_err(error::status)
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Reply<v1::DescribeGroupResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            broker.groups().describe_group(&ctx, &group_name(&r.group)?).await
        })
        .await
    }

    async fn reset_offsets(
        &self,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> Reply<v1::ResetOffsetsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.groups().reset_offsets(&ctx, offsets::reset_request(r)?).await
        })
        .await
    }

    async fn lift_marks(&self, request: Request<v1::LiftMarksRequest>) -> Reply<v1::LiftMarksResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let topics = broker.groups().lift_marks(&ctx, &group_name(&r.group)?).await?;
            Ok(v1::LiftMarksResponse { topics })
        })
        .await
    }

    async fn set_group_paused(
        &self,
        request: Request<v1::SetGroupPausedRequest>,
    ) -> Reply<v1::SetGroupPausedResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.queues().admin().set_group_paused(&ctx, &group_name(&r.group)?, r.paused).await?;
            Ok(v1::SetGroupPausedResponse {})
        })
        .await
    }

    async fn dead_letter_record(
        &self,
        request: Request<v1::DeadLetterRecordRequest>,
    ) -> Reply<v1::DeadLetterRecordResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let request = DeadLetterRequest {
                group: r.group,
                record: (r.topic, r.partition, Offset(r.offset)),
                dead_letter_topic: r.dead_letter_topic,
                attempts: 0,
                rejected: true,
                error: String::new(),
            };
            Ok(v1::DeadLetterRecordResponse {
                gone: !broker.queues().sends().give_up_record(&ctx, request).await?,
            })
        })
        .await
    }

    async fn delete_group(&self, request: Request<v1::DeleteGroupRequest>) -> Reply<v1::DeleteGroupResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.queues().configs().delete_group(&ctx, &group_name(&r.group)?).await?;
            Ok(v1::DeleteGroupResponse {})
        })
        .await
    }

    async fn configure_group(
        &self,
        request: Request<v1::ConfigureGroupRequest>,
    ) -> Reply<v1::ConfigureGroupResponse> {
        call_admin(&self.0, request, |broker, ctx, mut r| async move {
            let validate_only = r.config.as_mut().and_then(|config| config.settings.remove(VALIDATE_ONLY));
            let (name, config) = (group_name(&r.group)?, r.config.map(group_config::from_proto).transpose()?);
            if let (Some(value), Some(config)) = (validate_only, &config) {
                if value != "true" {
                    return Err(RequestError::invalid_because(VALIDATE_ONLY, "it has another value", "true"));
                }
                let version = broker.queues().configs().validate_group(&ctx, &name, config).await?;
                return Ok(v1::ConfigureGroupResponse { version: version.0 });
            }
            let version =
                broker.queues().configs().configure_group(&ctx, name, r.version.map(Version), config).await?;
            Ok(v1::ConfigureGroupResponse { version: version.0 })
        })
        .await
    }

    async fn get_group_config(
        &self,
        request: Request<v1::GetGroupConfigRequest>,
    ) -> Reply<v1::GetGroupConfigResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            Ok(match broker.queues().configs().describe_group_config(&ctx, &group_name(&r.group)?).await? {
                Some(g) => v1::GetGroupConfigResponse {
                    config: Some(group_config::to_proto(g.config)),
                    version: g.version.0,
                },
                None => v1::GetGroupConfigResponse::default(),
            })
        })
        .await
    }

    async fn declare_group(
        &self,
        request: Request<v1::DeclareGroupRequest>,
    ) -> Reply<v1::DeclareGroupResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let spec = GroupSpec {
                group: group_name(&r.group)?,
                claim: r
                    .claim
                    .map(|c| Claim { uid: c.uid, owner: c.owner })
                    .ok_or_else(|| RequestError::missing("claim", "the owner of the group"))?,
                from_uid: optional(r.from_uid),
                config: group_config::from_proto(r.config.unwrap_or_default())?,
                topics: r.topics.iter().map(|t| topic_name(t)).collect::<Result<_, _>>()?,
            };
            let (version, changed) = broker.queues().configs().declare_group(&ctx, spec).await?;
            Ok(v1::DeclareGroupResponse { changed, version: version.0 })
        })
        .await
    }

    async fn release_group(
        &self,
        request: Request<v1::ReleaseGroupRequest>,
    ) -> Reply<v1::ReleaseGroupResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let release = Release { group: group_name(&r.group)?, uid: r.claim_uid, delete: r.delete };
            let (done, held_by) = match broker.groups().release_group(&ctx, release).await? {
                Released::Done => (v1::ReleaseDone::Done, None),
                Released::Absent => (v1::ReleaseDone::Absent, None),
                Released::NotHolder(claim) => (v1::ReleaseDone::NotHolder, claim),
            };
            Ok(v1::ReleaseGroupResponse { done: done.into(), held_by: held_by.map(claim_to_proto) })
        })
        .await
    }
}
