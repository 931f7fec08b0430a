//! Validates a request to redrive or delete chosen messages, and sends it to the queue's coordinator.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::position::Position,
    audit::Change,
    error::RequestError,
    limits::MAX_CHOSEN_MESSAGES,
};
use tidemill_queue::SkipReason;

use super::QueueAdmin;
use crate::{
    calls::requests::{DeleteChosen, RedriveChosen},
    catalog::{definition::Definition, grants::authorize_sources},
};

fn parse_positions(texts: &[String]) -> Result<Vec<Position>, RequestError> {
    RequestError::check_count("positions", texts.len(), 1, MAX_CHOSEN_MESSAGES)?;
    let (mut positions, mut seen) = (Vec::new(), BTreeSet::new());
    for (i, text) in texts.iter().enumerate() {
        let field = format!("positions[{i}]");
        let position = Position::parse(&field, text)?;
        if !seen.insert(position) {
            return Err(RequestError::invalid(&field, position, "each position only once"));
        }
        positions.push(position);
    }
    Ok(positions)
}

/// Adds the number of messages that were not skipped.
pub(super) fn with_count(change: Change, results: &[Result<(), SkipReason>]) -> Change {
    change.with("messages", results.iter().flatten().count())
}

impl QueueAdmin {
    /// Moves the waiting messages at `positions` to the queue `destination`, or else each to the queue that gave it up. Returns
    /// one result for each position, once the messages have arrived.
    ///
    /// # Errors
    /// As [`Self::delete_messages`], or `UNSUPPORTED` for a temporary queue. After `OUTCOME_UNKNOWN` the messages may have
    /// moved or still move; none is lost or duplicated.
    pub fn redrive_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        positions: &'a [String],
        destination: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<Result<(), SkipReason>>, RequestError>> {
        Box::pin(async move {
            let (queue, positions) = self.admit_chosen(ctx, name, positions).await?;
            queue.check_stored("redrive")?;
            let destination = self.redrive_destination(ctx, name, destination).await?;
            let change =
                Change::group("redrive messages", name).with_some("destination", destination.as_ref());
            let audit = ctx.audit(change.with_each("position", &positions)).await;
            let results =
                self.calls.call_queue(ctx, queue.name(), RedriveChosen { positions, destination }).await;
            audit.finish_with(results, |results, change| with_count(change, results)).await
        })
    }

    /// Removes the messages at `positions`, except leased ones and those that wait for a redrive, and counts them as purged.
    /// Returns one result for each position. Other queues and consumers of the topics are not affected.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `DISK_FULL`, not 1 to 1000 different valid positions, or the coordinator did
    /// not respond in time.
    pub fn delete_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        positions: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Result<(), SkipReason>>, RequestError>> {
        Box::pin(async move {
            let (queue, positions) = self.admit_chosen(ctx, name, positions).await?;
            queue.check_owner(ctx)?;
            let audit =
                ctx.audit(Change::group("delete messages", name).with_each("position", &positions)).await;
            let results = self.calls.call_queue(ctx, queue.name(), DeleteChosen(positions)).await;
            audit.finish_with(results, |results, change| with_count(change, results)).await
        })
    }

    /// Checks the grants of a purge, and the positions.
    pub(super) async fn admit_chosen(
        &self,
        ctx: &RequestContext,
        name: &str,
        positions: &[String],
    ) -> Result<(Definition, Vec<Position>), RequestError> {
        self.admit_queue_admin(ctx, name).await?;
        let queue = self.catalog.find_queue(ctx, name).await?;
        authorize_sources(ctx, queue.name(), &queue.record.config)?;
        let positions = parse_positions(positions)?;
        ctx.principal.charge_work(Work::Items(positions.len()));
        Ok((queue, positions))
    }
}
