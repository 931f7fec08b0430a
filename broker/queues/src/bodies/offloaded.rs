//! Keeps messages that wait for the bucket from holding up the others.
//!
//! When the record of a message is only in the bucket and does not arrive, the coordinator withholds all such messages of the
//! partition. A task keeps reading that record, and releases them once it has it. None of this is stored.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    metadata::{Topic, name_of},
};
use tidemill_record::Record;
use tidemill_types::{ErrorCode, PartitionId};
use tokio::time::{sleep, timeout};

use super::{Bodies, storage::Lookup};
use crate::{
    machines::{activity::Activity, withheld::Stall},
    records::unsigned,
    step::step_context,
};

/// How long a receive waits for a read before it checks whether the read needs the bucket.
pub(crate) const PATIENCE: Duration = Duration::from_millis(500);
/// The same while another partition of the queue is waiting for the bucket.
const SHORT_PATIENCE: Duration = Duration::from_millis(20);
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed read.
const RETRY_DELAY: Duration = Duration::from_millis(500);

fn unreadable(topic: &Topic, id: PartitionId, cause: Option<&RequestError>) -> RequestError {
    let cause = cause.map_or_else(|| "it has not responded yet".to_owned(), ToString::to_string);
    let why = format!("messages of {} are waiting for object storage: {cause}", name_of(topic, id));
    RequestError::new(ErrorCode::NotReady, why)
}

impl Bodies {
    /// The end of a partition's records that are only in the bucket, if `offset` is known to be before it.
    pub(crate) async fn bucket_only_end(&self, id: PartitionId, offset: u64) -> Option<u64> {
        match timeout(METADATA_TIMEOUT, self.ownership.logs().tier.bucket_only_end(id)).await.ok()? {
            Ok(end) => end.map(unsigned).filter(|end| offset < *end),
            Err(error) => {
                tracing::debug!(partition = %id, %error, "cannot find out which records are offloaded");
                None
            }
        }
    }

    /// [`Self::body`], but it fails instead of waiting long for the bucket. The message is then withheld.
    pub(crate) async fn body_or_withhold(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        (topic, id): (&Topic, PartitionId),
        offset: u64,
    ) -> Result<Option<Record>, RequestError> {
        if let Lookup::Known(record) = self.look_up(&activity.storage, id, offset) {
            return Ok(record);
        }
        let known = activity.withheld.lock().0.get(&id).map(|stall| stall.end).filter(|end| offset < *end);
        let (end, cause) = match known {
            Some(end) => (end, None),
            None => {
                let patience = if activity.bucket_error().is_some() { SHORT_PATIENCE } else { PATIENCE };
                let stalled = Box::pin(async {
                    sleep(patience).await;
                    self.bucket_only_end(id, offset).await
                });
                let read = Box::pin(self.body(ctx, activity, (topic, id), offset));
                let failed = tokio::select! {
                    biased;
                    read = read => match read {
                        Ok(record) => return Ok(record),
                        Err(error) => Err(error),
                    },
                    Some(end) = stalled => Ok(end),
                };
                match failed {
                    Ok(end) => (end, None),
                    Err(error) => match Box::pin(self.bucket_only_end(id, offset)).await {
                        Some(end) => (end, Some(error)),
                        None => return Err(error),
                    },
                }
            }
        };
        let error = unreadable(topic, id, cause.as_ref());
        let mut withheld = activity.withheld.lock();
        activity.withhold_before(id, end)?;
        let stall = withheld.0.entry(id).or_insert_with(|| {
            self.machines.spawn_for(activity, self.clone().await_bucket(activity.clone(), id, offset));
            Stall { end, error }
        });
        stall.end = end;
        Err(stall.error.clone())
    }

    async fn await_bucket(self: Arc<Self>, activity: Arc<Activity>, id: PartitionId, offset: u64) {
        while Box::pin(self.is_still_unreadable(&activity, id, offset)).await
            || !activity.release_withheld(id)
        {
            sleep(RETRY_DELAY).await;
        }
    }

    /// Reads the record of a message. Returns false if it has arrived or is no longer needed.
    async fn is_still_unreadable(&self, activity: &Activity, id: PartitionId, offset: u64) -> bool {
        let Ok(queue) = self.machines.definition_for(activity) else { return false };
        let Some(topic) = queue.topic(id.topic) else { return false };
        let ctx = step_context();
        let Err(error) = self.body(&ctx, activity, (topic, id), offset).await else { return false };
        // The read continues at the partition's owner, so a later attempt gets the store's own error.
        if error.code() != ErrorCode::DeadlineExceeded
            && let Some(stall) = activity.withheld.lock().0.get_mut(&id)
        {
            stall.error = unreadable(topic, id, Some(&error));
        }
        let is_needed = activity.observe(step_context().deadline, move |store, name, _| {
            store.partition(name, id).is_some_and(|partition| partition.contains(offset))
        });
        // After an error the messages are released, and the next delivery finds out again.
        is_needed.await == Ok(true)
    }
}
