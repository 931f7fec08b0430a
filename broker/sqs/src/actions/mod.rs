//! The actions. Each reads its parameters, calls the core, and returns its output in the shape of the JSON protocol.

mod batch;
mod list;
mod moves;
mod permissions;
mod queues;
mod receive;
mod send;
mod settle;
mod sns;
mod tags;

use std::sync::Arc;

use axum::http::HeaderValue;
use serde_json::Value;
use tidemill_broker_core::{Broker, Pause, RequestCharge, RequestContext, StopTokens, api::QueueInfo};
use tidemill_types::{TopicName, user::Permission};

use crate::{
    action::Action,
    address::{self, Endpoint},
    error::{Kind, Result, SqsError},
    params::Params,
    queue_attributes::Change,
};

/// What every action needs besides its parameters.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) broker: Arc<Broker>,
    pub(crate) ctx: RequestContext,
    /// What the action needs on the queues that it looks up.
    pub(crate) permission: Permission,
    pub(crate) endpoint: Endpoint,
    pub(crate) tokens: StopTokens,
    /// The request's header `X-Amzn-Trace-Id`.
    pub(crate) trace: Option<HeaderValue>,
}

/// `charge` covers `params`. `pause` is what the quota of bytes out asks for; only a receive waits for it.
pub(crate) async fn run(
    call: &Call,
    action: Action,
    mut params: Params,
    charge: RequestCharge,
    pause: Option<Pause>,
) -> Result<Value> {
    let p = &mut params;
    match action {
        Action::SendMessage => send::one(call, p).await,
        Action::SendMessageBatch => send::batch(call, p).await,
        Action::ReceiveMessage => {
            let receive = receive::Receive::parse(call, p).await?;
            // A long poll must not hold the memory of other requests.
            drop((params, charge));
            if let Some(pause) = pause {
                pause.await;
            }
            tokio::select! {
                biased;
                error = call.ctx.principal().ended() => Err(error.into()),
                output = receive.run(call) => output,
            }
        }
        Action::DeleteMessage => settle::one(call, p, settle::delete).await,
        Action::DeleteMessageBatch => settle::batch(call, p, settle::delete).await,
        Action::ChangeMessageVisibility => settle::one(call, p, settle::change_visibility).await,
        Action::ChangeMessageVisibilityBatch => settle::batch(call, p, settle::change_visibility).await,
        Action::CreateQueue => queues::create(call, p).await,
        Action::DeleteQueue => queues::delete(call, p).await,
        Action::PurgeQueue => queues::purge(call, p).await,
        Action::GetQueueUrl => queues::get_url(call, p).await,
        Action::GetQueueAttributes => queues::get_attributes(call, p).await,
        Action::SetQueueAttributes => queues::set_attributes(call, p).await,
        Action::ListQueues => list::queues(call, p).await,
        Action::ListDeadLetterSourceQueues => list::dead_letter_sources(call, p).await,
        Action::StartMessageMoveTask => moves::start(call, p).await,
        Action::CancelMessageMoveTask => moves::cancel(call, p).await,
        Action::ListMessageMoveTasks => moves::list(call, p).await,
        Action::TagQueue => tags::add(call, p).await,
        Action::UntagQueue => tags::remove(call, p).await,
        Action::ListQueueTags => tags::list(call, p).await,
        Action::AddPermission => permissions::add(call, p).await,
        Action::RemovePermission => permissions::remove(call, p).await,
        Action::Sns(action) => sns::run(call, action, p).await,
    }
}

impl Call {
    /// The queue that the parameter `QueueUrl` names.
    async fn queue(&self, params: &mut Params) -> Result<QueueInfo> {
        let url = params.required("QueueUrl")?;
        self.queue_named(address::name_in_url(&url)?).await
    }

    async fn queue_named(&self, name: &str) -> Result<QueueInfo> {
        if !is_addressable(name) {
            return Err(SqsError::no_queue());
        }
        let found = self.broker.queues().catalog().queue_info(&self.ctx, name).await;
        Ok(found.map_err(|error| self.ctx.queue_denial(self.permission, name, error))?)
    }

    /// The same request, for looking up a queue that messages are moved to.
    fn for_destination(&self) -> Self {
        Self { permission: Permission::Write, ..self.clone() }
    }

    /// The queue that `arn` names, or `None` if there is no such queue.
    async fn queue_at(&self, arn: &str) -> Result<Option<QueueInfo>> {
        match self.queue_named(address::name_in_arn(arn).unwrap_or_default()).await {
            Err(error) if error.kind == Kind::QueueDoesNotExist => Ok(None),
            found => found.map(Some),
        }
    }

    /// Changes a queue's settings. The output is that of an action without a result.
    async fn configure(&self, queue: &QueueInfo, changes: &[Change]) -> Result<Value> {
        let changed = self.broker.queues().admin().configure_queue(&self.ctx, &queue.name, changes).await?;
        self.broker.queues().catalog().log_warnings(&changed, Some(queue));
        Ok(Value::Null)
    }
}

/// A queue that was not created through SQS may have a name that cannot be part of a URL.
fn is_addressable(name: &str) -> bool {
    TopicName::new(name).is_ok()
}

/// A JSON object of the fields that have a value. SDKs expect the others to be absent, not null.
fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    Value::Object(present.map(|(name, value)| (name.to_owned(), value)).collect())
}

/// Null for an empty list or map, which SQS leaves out.
fn unless_empty(value: impl Into<Value>) -> Value {
    match value.into() {
        Value::Array(items) if items.is_empty() => Value::Null,
        Value::Object(map) if map.is_empty() => Value::Null,
        value => value,
    }
}
