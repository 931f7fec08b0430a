//! Reads and commands of the metadata quorum on behalf of a request, within its deadline.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_meta_client::MetaError;
use tidemill_types::{
    Revision, TopicName, TopicRecord,
    meta::{
        Answer, Command, ControlAction, ControlAnswer, ControlCommand, ControlQuery, ControlReply, Query,
        Rejection, Reply,
    },
    replicas::ReplicaCount,
};
use tokio::time::Instant;

use super::Metadata;
use crate::{
    access::{Permission, RequestContext, Resource, Work, authorize},
    error::RequestError,
    follower::{Follower, Table},
};

impl<T: Table> Follower<T> {
    /// Waits until the copy has every change that was acknowledged before this call.
    pub async fn catch_up(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        let refresh = self.refresh(Instant::now(), Duration::ZERO);
        ctx.deadline.bound(refresh).await?
    }
}

/// Waits for the quorum's response to a change. After the deadline its outcome is unknown. `action` names it in errors.
pub async fn await_decision<T>(
    ctx: &RequestContext,
    action: &str,
    sent: BoxFuture<'_, Result<T, MetaError>>,
) -> Result<T, RequestError> {
    let response = ctx.deadline.bound(sent).await.map_err(|_| RequestError::deadline_unknown())?;
    response.map_err(|e| RequestError::quorum(action, &e))
}

impl Metadata {
    /// A linearizable read.
    pub async fn read(&self, ctx: &RequestContext, query: Query) -> Result<Answer, RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        let read = ctx.deadline.bound(self.client.read(&query)).await?;
        read.map(|(answer, _)| answer).map_err(|e| RequestError::quorum("read the metadata", &e))
    }

    /// A topic as the quorum has it now. The local mirror may lag.
    pub async fn current_topic(
        &self,
        ctx: &RequestContext,
        name: &TopicName,
    ) -> Result<Option<TopicRecord>, RequestError> {
        self.check_rebuilt(ctx).await?;
        match self.read(ctx, Query::TopicByName(name.clone())).await? {
            Answer::Topic(topic) => Ok(topic.filter(|t| !t.deleting)),
            _ => Err(RequestError::unexpected_response("read a topic")),
        }
    }

    /// The cluster's feature level as the quorum has it now.
    pub async fn feature_level(&self, ctx: &RequestContext) -> Result<u32, RequestError> {
        match self.read(ctx, Query::Cluster).await? {
            Answer::Cluster(info) => Ok(info.feature_level),
            _ => Err(RequestError::unexpected_response("read the feature level")),
        }
    }

    /// Proposes a command and leaves a rejection to the caller. `action` names it in errors.
    pub async fn try_propose(
        &self,
        ctx: &RequestContext,
        action: &str,
        command: Command,
    ) -> Result<Result<Reply, Rejection>, RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        let audit = self.audit_command(ctx, &command).await;
        audit.finish_command(await_decision(ctx, action, self.client.propose(command)).await).await
    }

    /// Proposes a command; a rejection is an error.
    pub async fn propose(
        &self,
        ctx: &RequestContext,
        action: &str,
        command: Command,
    ) -> Result<Reply, RequestError> {
        self.try_propose(ctx, action, command).await?.map_err(|r| RequestError::rejected(action, &r))
    }

    /// Proposes a control command. The quorum checks the request's operator epoch when it applies the command.
    pub async fn control(
        &self,
        ctx: &RequestContext,
        action: &str,
        command: ControlAction,
    ) -> Result<ControlReply, RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        let audit = self.audit_control(ctx, &command).await;
        let sent = self.client.control(ControlCommand { epoch: ctx.operator_epoch, action: command });
        let reply = audit.finish(await_decision(ctx, action, sent).await, self.node.config()).await?;
        reply.map_err(|r| RequestError::rejected(action, &r))
    }

    /// [`Self::control`], or with `dry_run` the reply that it would get now.
    pub async fn control_or_dry_run(
        &self,
        ctx: &RequestContext,
        action: &str,
        command: ControlAction,
        dry_run: bool,
    ) -> Result<ControlReply, RequestError> {
        if !dry_run {
            return self.control(ctx, action, command).await;
        }
        let command = Box::new(ControlCommand { epoch: ctx.operator_epoch, action: command });
        match self.control_query(ctx, action, ControlQuery::Try(command)).await? {
            (ControlAnswer::Tried(reply), _) => reply.map_err(|r| RequestError::rejected(action, &r)),
            _ => Err(RequestError::unexpected_response(action)),
        }
    }

    /// A linearizable read of claims, tombstones or the operator epoch.
    pub async fn control_query(
        &self,
        ctx: &RequestContext,
        action: &str,
        query: ControlQuery,
    ) -> Result<(ControlAnswer, Revision), RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        if matches!(query, ControlQuery::TopicsNamed(_)) {
            self.check_rebuilt(ctx).await?;
        }
        let answer = ctx.deadline.bound(self.client.control_query(query)).await?;
        answer.map_err(|e| RequestError::quorum(action, &e))
    }

    /// Counts the ledgers that lack replicas. The leader visits every ledger for it.
    pub async fn replicas(&self, ctx: &RequestContext) -> Result<(ReplicaCount, Revision), RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        let count = ctx.deadline.bound(self.client.replicas()).await?;
        count.map_err(|e| RequestError::quorum("count the replicas", &e))
    }

    /// Authorizes an administrative request, and rejects it if it carries an operator epoch that is not the current one.
    pub async fn admit_admin(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Result<(), RequestError> {
        authorize(ctx, permission, resource)?;
        let Some(epoch) = ctx.operator_epoch else { return Ok(()) };
        let action = "check the operator epoch";
        match self.control_query(ctx, action, ControlQuery::Operator).await? {
            (ControlAnswer::Operator(now), _) if now.epoch == epoch => Ok(()),
            (ControlAnswer::Operator(now), _) => {
                let stale = Rejection::StaleOperatorEpoch { current: now.epoch, holder: now.holder };
                Err(RequestError::rejected(action, &stale))
            }
            _ => Err(RequestError::unexpected_response(action)),
        }
    }
}
