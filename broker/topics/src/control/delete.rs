//! Deletes topics so that they can be restored, and purges them.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{DeletedTopic, DeletionSpec},
    error::RequestError,
    names::topic_name,
};
use tidemill_types::{
    ErrorCode,
    meta::{
        ControlAction, ControlAnswer, ControlQuery, ControlReply, TombstoneRef, TopicDeletion,
        TopicTombstoned,
    },
};

use super::{
    Control,
    topic::{EFFECT_TIMEOUT, check_names, in_request_order},
};

const ACTION: &str = "delete topics";

impl Control {
    /// Deletes topics, keeping their data until they are purged. Returns one result for each spec. Fronts call
    /// `QueueAdmin::delete_topics`, which first refreshes the metadata, decides on `protect_queue`, and lets queues count them.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn delete_topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        specs: Vec<DeletionSpec>,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<Vec<Result<DeletedTopic, RequestError>>, RequestError>> {
        Box::pin(async move {
            check_names("topics", specs.iter().map(|t| t.name.as_str()))?;
            if ctx.deadline.passed() {
                return Err(RequestError::deadline_not_written());
            }
            let (mut results, mut valid) = (Vec::new(), Vec::new());
            for (position, spec) in specs.into_iter().enumerate() {
                let only_if_empty = spec.only_if_empty;
                match self.validate_deletion(ctx, spec).await {
                    Ok(deletion) => valid.push((position, deletion, only_if_empty)),
                    Err(e) => results.push((position, Err(e))),
                }
            }
            if valid.is_empty() {
                return Ok(in_request_order(results));
            }
            let command = ControlAction::TombstoneTopics(
                valid.iter().map(|(_, deletion, _)| deletion.clone()).collect(),
            );
            let each = match self.metadata.control_or_dry_run(ctx, ACTION, command, dry_run).await? {
                ControlReply::Tombstoned(each) if each.len() == valid.len() => each,
                _ => return Err(RequestError::unexpected_response(ACTION)),
            };
            if !dry_run {
                let visible = || {
                    let table = self.metadata.mirror().table();
                    each.iter().all(|result| match result {
                        Ok(TopicTombstoned::Tombstone { topic, .. }) => {
                            table.is_tombstone(topic.id) || table.topic(topic.id).is_none()
                        }
                        _ => true,
                    })
                };
                self.metadata.wait_until(ctx.deadline.at_most(EFFECT_TIMEOUT), visible).await;
            }
            for ((position, deletion, only_if_empty), result) in valid.into_iter().zip(each) {
                let result = match result {
                    Ok(done) if only_if_empty && !dry_run => {
                        self.restore_unless_empty(ctx, &done).await.map(|()| done)
                    }
                    Ok(done) => Ok(done),
                    Err(r) => Err(RequestError::rejected(&format!("delete topic {}", deletion.name), &r)),
                };
                results.push((position, result.map(|done| self.deleted_topic(done))));
            }
            Ok(in_request_order(results))
        })
    }

    /// Removes a deleted topic and its data now.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or `CONFLICT` if the topic is not deleted.
    pub fn purge_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Topic(name))?;
            let query = ControlQuery::TopicsNamed(vec![topic_name(name)?]);
            let action = format!("purge topic {name}");
            let (ControlAnswer::Topics(mut found), _) =
                self.metadata.control_query(ctx, &action, query).await?
            else {
                return Err(RequestError::unexpected_response(&action));
            };
            let (_, control) = found.pop().ok_or_else(|| RequestError::unknown_topic(name))?;
            let Some(control) = control.filter(|c| c.tombstone.is_some()) else {
                return Err(RequestError::new(
                    ErrorCode::Conflict,
                    format!("{action}: it is not deleted; delete it first"),
                ));
            };
            let tombstone = TombstoneRef { topic: control.topic, version: control.version, due: false };
            let reply =
                self.metadata.control(ctx, &action, ControlAction::PurgeTopics(vec![tombstone])).await?;
            let result = if let ControlReply::Each(mut each) = reply { each.pop() } else { None };
            result
                .ok_or_else(|| RequestError::unexpected_response(&action))?
                .map_err(|r| RequestError::rejected(&action, &r))
        })
    }

    async fn validate_deletion(
        &self,
        ctx: &RequestContext,
        spec: DeletionSpec,
    ) -> Result<TopicDeletion, RequestError> {
        authorize(ctx, Permission::Manage, Resource::Topic(&spec.name))?;
        let name = topic_name(&spec.name)?;
        // First, because the operator waits after the other refusals, and keeps the topic after this one.
        let permit = self.metadata.permit_topic_deletion(ctx, &spec.name)?;
        if spec.claim_uid.is_none() || spec.protect_queue != Some(false) {
            self.admin.check_not_own_topic(ctx, &spec.name, spec.claim_uid.is_some())?;
        }
        // Checked beforehand too, so that a topic that has records is not deleted even briefly.
        if spec.only_if_empty {
            self.admin.check_empty(ctx, &name, false).await?;
        }
        Ok(permit.tombstone_topic(name, spec.claim_uid, spec.purge_after_ms))
    }

    /// A record may have arrived between the first check and the deletion. Writes have stopped now, so this check is final.
    async fn restore_unless_empty(
        &self,
        ctx: &RequestContext,
        done: &TopicTombstoned,
    ) -> Result<(), RequestError> {
        let TopicTombstoned::Tombstone { topic, control, news: true } = done else { return Ok(()) };
        let Err(not_empty) = self.admin.check_empty(ctx, &topic.name, true).await else { return Ok(()) };
        let tombstone = TombstoneRef { topic: control.topic, version: control.version, due: false };
        match self
            .metadata
            .control(ctx, "restore the topic", ControlAction::RestoreTopics(vec![tombstone]))
            .await
        {
            Ok(_) => Err(not_empty),
            // The topic may stay deleted, with all its records.
            Err(e) => {
                Err(RequestError::outcome_unknown(format!("{not_empty}; it may still be deleted: {e}")))
            }
        }
    }

    fn deleted_topic(&self, done: TopicTombstoned) -> DeletedTopic {
        match done {
            TopicTombstoned::Tombstone { topic, control, news } => {
                let state = self.topic_state(&topic, Some(&control), None);
                if news { DeletedTopic::Deleted(state) } else { DeletedTopic::AlreadyDeleted(state) }
            }
            TopicTombstoned::Absent => DeletedTopic::Absent,
            TopicTombstoned::NotHolder(holder) => DeletedTopic::NotHolder(holder),
        }
    }
}
