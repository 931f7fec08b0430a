//! The actions of Amazon SNS. A topic is a headers exchange, and a subscription is a binding to a queue.

mod arn;
mod attributes;
mod fifo;
mod filter;
mod message;
mod publish;
mod subscriptions;
mod tags;
mod topics;

use futures::future::BoxFuture;
use serde_json::Value;

use super::Call;
use crate::{
    action::SnsAction,
    error::{Result, SqsError},
    params::Params,
};

pub(super) fn run<'a>(call: &'a Call, action: SnsAction, p: &'a mut Params) -> BoxFuture<'a, Result<Value>> {
    Box::pin(async move {
        let output = match action {
            SnsAction::Publish => publish::one(call, p).await,
            SnsAction::PublishBatch => publish::batch(call, p).await,
            SnsAction::CreateTopic => topics::create(call, p).await,
            SnsAction::DeleteTopic => topics::delete(call, p).await,
            SnsAction::ListTopics => topics::list(call, p).await,
            SnsAction::GetTopicAttributes => topics::get_attributes(call, p).await,
            SnsAction::SetTopicAttributes => topics::set_attribute(call, p).await,
            SnsAction::Subscribe => subscriptions::subscribe(call, p).await,
            SnsAction::Unsubscribe => subscriptions::unsubscribe(call, p).await,
            SnsAction::ListSubscriptions => subscriptions::list(call, p, None).await,
            SnsAction::ListSubscriptionsByTopic => subscriptions::list_by_topic(call, p).await,
            SnsAction::GetSubscriptionAttributes => subscriptions::get_attributes(call, p).await,
            SnsAction::SetSubscriptionAttributes => subscriptions::set_attribute(call, p).await,
            SnsAction::TagResource => tags::add(call, p).await,
            SnsAction::UntagResource => tags::remove(call, p).await,
            SnsAction::ListTagsForResource => tags::list(call, p).await,
        };
        output.map_err(SqsError::for_sns)
    })
}
