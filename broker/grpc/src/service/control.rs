//! `Control`: declarative changes by the Kubernetes operator and `tidemill apply`, through any broker.

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    BrokerSlot, RequestError,
    api::{MemberAction, TopicQuery},
    limits,
    names::{member_uuid, topic_name},
};
use tidemill_meta_client::MemberChange;
use tidemill_proto::v1::{self, change_quorum_request::Change, control_server::Control};
use tidemill_types::{Revision, TopicId, meta::ClaimRelease};
use tonic::{Request, Status};

use super::dispatch::{Reply, call_admin, for_each_decoded, listed};
use crate::{
    context,
    convert::{control, error::status, optional},
};

/// The field that lists a request's topics, and its limit.
const TOPICS: (&str, usize) = ("topics", limits::MAX_CONTROL_ITEMS);

/// The service.
pub(crate) struct ControlService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Control for ControlService {
    async fn acquire_operator_epoch(
        &self,
        request: Request<v1::AcquireOperatorEpochRequest>,
    ) -> Reply<v1::AcquireOperatorEpochResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            Ok(v1::AcquireOperatorEpochResponse {
                epoch: broker.control().acquire_operator_epoch(&ctx, r.holder).await?.epoch,
            })
        })
        .await
    }

    async fn get_operator_epoch(
        &self,
        request: Request<v1::GetOperatorEpochRequest>,
    ) -> Reply<v1::GetOperatorEpochResponse> {
        call_admin(&self.0, request, |broker, ctx, _| async move {
            let current = broker.control().operator_epoch(&ctx).await?;
            Ok(v1::GetOperatorEpochResponse { epoch: current.epoch, holder: current.holder })
        })
        .await
    }

    async fn apply_topics(&self, request: Request<v1::ApplyTopicsRequest>) -> Reply<v1::ApplyTopicsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let apply = |specs| broker.control().apply_topics(&ctx, specs, r.dry_run, r.wait_ms);
            let results = for_each_decoded(TOPICS, &r.topics, control::topic_spec, apply).await?;
            Ok(v1::ApplyTopicsResponse { results: results.into_iter().map(control::topic_result).collect() })
        })
        .await
    }

    async fn delete_topics(
        &self,
        request: Request<v1::DeleteTopicsRequest>,
    ) -> Reply<v1::DeleteTopicsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let delete = |specs| broker.queues().admin().delete_topics(&ctx, specs, r.dry_run);
            let results = for_each_decoded(TOPICS, &r.topics, control::deletion_spec, delete).await?;
            Ok(v1::DeleteTopicsResponse {
                results: results.into_iter().map(control::deletion_result).collect(),
            })
        })
        .await
    }

    async fn purge_topic(&self, request: Request<v1::PurgeTopicRequest>) -> Reply<v1::PurgeTopicResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.control().purge_topic(&ctx, &r.name).await?;
            Ok(v1::PurgeTopicResponse {})
        })
        .await
    }

    async fn release_claims(
        &self,
        request: Request<v1::ReleaseClaimsRequest>,
    ) -> Reply<v1::ReleaseClaimsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let claims = r
                .claims
                .into_iter()
                .map(|c| Ok(ClaimRelease { name: topic_name(&c.name)?, uid: c.claim_uid }));
            let claims = claims.collect::<Result<_, RequestError>>()?;
            Ok(v1::ReleaseClaimsResponse { released: broker.control().release_claims(&ctx, claims).await? })
        })
        .await
    }

    async fn list_topics(&self, request: Request<v1::ListTopicsRequest>) -> Reply<v1::ListTopicsResponse> {
        let (ctx, broker) = (context::of_admin(&request)?, self.0.get().map_err(status)?);
        let r = request.into_inner();
        let bytes = broker.metadata().description_bytes(r.names.iter().map(String::as_str));
        listed(broker, &ctx, bytes, async {
            let query = TopicQuery {
                names: r.names,
                after: optional(TopicId(r.after)),
                limit: r.limit,
                claimed_only: r.claimed_only,
            };
            let page = broker.control().list_topics(&ctx, &query).await?;
            Ok(v1::ListTopicsResponse {
                topics: page.topics.into_iter().map(control::topic_state).collect(),
                next_after: page.next_after.map_or(0, |id| id.0),
                revision: page.revision.0,
                defaults: page.defaults,
                max_copies: page.max_copies.map_or(0, u32::from),
            })
        })
        .await
        .map_err(status)
    }

    async fn quorum_status(
        &self,
        request: Request<v1::QuorumStatusRequest>,
    ) -> Reply<v1::QuorumStatusResponse> {
        call_admin(&self.0, request, |broker, ctx, _| async move {
            Ok(control::quorum_status(&broker.admin().quorum_status(&ctx).await?))
        })
        .await
    }

    async fn change_quorum(
        &self,
        request: Request<v1::ChangeQuorumRequest>,
    ) -> Reply<v1::ChangeQuorumResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let change = match r.change {
                Some(Change::Add(address)) => MemberChange::Add(address),
                Some(Change::Remove(node)) => MemberChange::Remove(node),
                Some(Change::Readdress(to)) => MemberChange::Readdress { node: to.node, address: to.address },
                None => return Err(RequestError::missing("change", "one of add, remove, readdress")),
            };
            broker.admin().change_quorum(&ctx, &change).await?;
            Ok(v1::ChangeQuorumResponse {})
        })
        .await
    }

    async fn announce_restart(
        &self,
        request: Request<v1::AnnounceRestartRequest>,
    ) -> Reply<v1::AnnounceRestartResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.control().announce_restart(&ctx, member_uuid(&r.member)?, !r.cancel).await?;
            Ok(v1::AnnounceRestartResponse {})
        })
        .await
    }

    async fn check_member(&self, request: Request<v1::CheckMemberRequest>) -> Reply<v1::CheckMemberResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let member = member_uuid(&r.member)?;
            let action = match v1::MemberAction::try_from(r.action) {
                Ok(v1::MemberAction::Restart) => MemberAction::Restart,
                Ok(v1::MemberAction::Remove) => MemberAction::Remove,
                _ => return Err(RequestError::invalid("action", r.action, "RESTART, REMOVE")),
            };
            broker.control().check_member(&ctx, member, action).await
        })
        .await
    }

    async fn get_feature_level(
        &self,
        request: Request<v1::GetFeatureLevelRequest>,
    ) -> Reply<v1::GetFeatureLevelResponse> {
        call_admin(&self.0, request, |broker, ctx, _| async move {
            let current = broker.admin().feature_level(&ctx).await?;
            Ok(v1::GetFeatureLevelResponse { level: current.level, highest: current.highest })
        })
        .await
    }

    async fn raise_feature_level(
        &self,
        request: Request<v1::RaiseFeatureLevelRequest>,
    ) -> Reply<v1::RaiseFeatureLevelResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            Ok(v1::RaiseFeatureLevelResponse {
                level: broker.admin().raise_feature_level(&ctx, r.level).await?.level,
            })
        })
        .await
    }

    type WatchTopicsStream = BoxStream<'static, Result<v1::TopicEvent, Status>>;

    async fn watch_topics(&self, request: Request<v1::WatchTopicsRequest>) -> Reply<Self::WatchTopicsStream> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let events = broker.control().watch_topics(&ctx, Revision(r.from_revision)).await?;
            Ok(events.map(control::topic_event).map(Ok).boxed())
        })
        .await
    }
}
