//! Publishes the messages of one request, for fronts without a lasting channel.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::exchanges::{PublishEvent, PublishOutcome, PublishTarget, RoutedMessage},
    error::RequestError,
    limits,
    routing::with_retry_deadline,
};
use tidemill_broker_queues::sends::implicit;

use super::{Exchanges, message};

fn in_message(index: usize, error: RequestError) -> RequestError {
    let mut details = error.into_details();
    details.message = format!("messages[{index}]: {}", details.message);
    details.field = details.field.map(|(field, allowed)| (format!("messages[{index}].{field}"), allowed));
    details.into()
}

fn unfinished(blocked_by: Option<&RequestError>) -> RequestError {
    let cause = blocked_by.map(|cause| format!(" ({cause})")).unwrap_or_default();
    RequestError::outcome_unknown(format!("not every copy was stored in time{cause}, and some may still be"))
}

fn request_of(key: &str, messages: &[RoutedMessage]) -> u128 {
    let exchange = match messages.first().map(|first| &first.target) {
        Some(PublishTarget::Exchange(name)) => name.as_str(),
        _ => "",
    };
    let records = messages.iter().map(|routed| routed.record.clone()).collect();
    implicit::request(&format!("{exchange} {key}"), records)
}

impl Exchanges {
    /// Publishes messages in order, and returns the outcome of each. One that is unfinished shortly before the deadline is
    /// refused with `OUTCOME_UNKNOWN`. With an idempotency `key`, a stored queue or topic recognises the copies of a repeated request.
    ///
    /// # Errors
    /// Nothing is stored: a message is invalid, or [`Publisher::publish`](crate::Publisher::publish) does not accept the first.
    pub fn publish_messages<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        messages: Vec<RoutedMessage>,
        key: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<PublishOutcome>, RequestError>> {
        Box::pin(async move {
            let total = messages.len();
            RequestError::check_count("messages", total, 1, limits::MAX_QUEUE_MESSAGES)?;
            for (index, routed) in messages.iter().enumerate() {
                message::validate(routed).map_err(|error| in_message(index, error))?;
            }
            let ctx = &with_retry_deadline(ctx);
            let (mut publisher, mut events) = self.publisher();
            publisher.request = key.map(|key| request_of(key, &messages));
            let (mut accepted, mut refusal) = (0, None);
            for routed in messages {
                match publisher.publish(ctx, routed).await {
                    Ok(_) => accepted += 1,
                    Err(error) if accepted == 0 => return Err(error),
                    // A later message must not overtake this one.
                    Err(error) => {
                        refusal = Some(error);
                        break;
                    }
                }
            }
            let (mut outcomes, mut blocked_by) = (Vec::with_capacity(total), None);
            while outcomes.len() < accepted {
                match ctx.deadline.bound(events.recv()).await {
                    Ok(Some(PublishEvent::Finished { outcome, .. })) => outcomes.push(outcome),
                    Ok(Some(PublishEvent::Blocked(cause))) => blocked_by = Some(cause),
                    Ok(Some(PublishEvent::Unblocked)) => blocked_by = None,
                    Ok(None) | Err(_) => {
                        outcomes.resize(accepted, PublishOutcome::Refused(unfinished(blocked_by.as_ref())));
                    }
                }
            }
            if let Some(error) = refusal {
                outcomes.resize(total, PublishOutcome::Refused(error));
            }
            Ok(outcomes)
        })
    }
}
