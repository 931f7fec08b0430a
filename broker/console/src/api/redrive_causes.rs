//! Finds out why a redrive has left messages where they were.

use std::collections::BTreeSet;

use tidemill_broker_core::{api::ListedMessage, quoted};
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind},
};

use super::{Call, dead_letters, messages};

/// A sentence for each cause that applies to the messages that `is_left` selects on the request's page of the queue.
/// It leaves out what it cannot find out, because an error would hide the result of the redrive.
pub(super) async fn find(call: &Call<'_>, is_left: impl Fn(&ListedMessage) -> bool) -> BTreeSet<String> {
    let mut causes = BTreeSet::new();
    if !call.ctx.permits(Permission::Read, ResourceKind::Group, call.text("name")) {
        return causes;
    }
    let Ok(page) = messages::read(call, messages::PAGE_MESSAGES).await else { return causes };
    let mut destinations = BTreeSet::new();
    for listed in &page.messages {
        if !is_left(listed) {
            continue;
        }
        if listed.state.as_str() == "leased" {
            causes.insert("A message stays while it is leased to a worker.".to_owned());
        } else if let Some(name) = messages::optional(call.text("destination")).or(messages::origin(listed)) {
            destinations.insert(name);
        } else {
            causes.insert("A message that is not a dead letter has no queue to return to.".to_owned());
        }
    }
    let groups = Box::pin(dead_letters::groups_among(call, destinations.clone())).await;
    for name in destinations {
        if groups.contains(name) {
            causes.insert(format!("The dead letters of group {} need \"Redrive to group\".", quoted(name)));
        } else if let Some(cause) = Box::pin(of_destination(call, name)).await {
            causes.insert(cause);
        }
    }
    causes
}

async fn of_destination(call: &Call<'_>, name: &str) -> Option<String> {
    if !call.ctx.permits(Permission::Describe, ResourceKind::Group, name) {
        return None;
    }
    let (queue, stats) = match call.broker.queues().admin().describe_queue(&call.ctx, name).await {
        Ok(described) => described,
        Err(error) if error.code() == ErrorCode::UnknownQueue => {
            return Some(format!(
                "Queue {} does not exist. Create it, or redrive selected messages to another queue.",
                quoted(name)
            ));
        }
        Err(_) => return None,
    };
    let limit = match (queue.options.max_length, queue.options.max_length_bytes) {
        (Some(max), _) if stats.messages() >= max => format!("length limit is {max}"),
        (_, Some(max)) => format!("limit is {max} bytes"),
        _ => return None,
    };
    Some(format!("Queue {} is full: its {limit}.", quoted(name)))
}
