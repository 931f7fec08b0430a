//! The offsets topic, created by the first broker that needs it.

use tidemill_types::{CleanupPolicy, ErrorCode, OFFSETS_TOPIC, meta::Rejection};

use super::Groups;
use crate::{deadline::Deadline, error::RequestError, metadata::Topic, names::topic_name};

/// Returns the offsets topic, and creates it if necessary. Its partition count never changes, because groups would move to
/// other coordinators.
pub(super) async fn get_or_create(groups: &Groups, deadline: Deadline) -> Result<Topic, RequestError> {
    if let Ok(topic) = groups.metadata.topic(OFFSETS_TOPIC) {
        return Ok(topic);
    }
    let name = topic_name(OFFSETS_TOPIC)?;
    let mut reply = groups.metadata.create_internal_topic(&name, CleanupPolicy::Compact, deadline).await?;
    // Below the feature level of compaction, coordinators write snapshots instead.
    if let Err(Rejection::FeatureLevel { .. }) = reply {
        reply = groups.metadata.create_internal_topic(&name, CleanupPolicy::Delete, deadline).await?;
    }
    // If it exists, another broker was faster.
    if let Err(e) = reply.map_err(|r| RequestError::rejected(&format!("create topic {name}"), &r))
        && e.code() != ErrorCode::TopicExists
    {
        return Err(e);
    }
    groups.metadata.wait_until(deadline, || groups.metadata.topic(OFFSETS_TOPIC).is_ok()).await;
    groups.metadata.topic(OFFSETS_TOPIC).map_err(|_| being_created())
}

fn being_created() -> RequestError {
    RequestError::not_ready(&format!("topic {OFFSETS_TOPIC} is being created"))
}
