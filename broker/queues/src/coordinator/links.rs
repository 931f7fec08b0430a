//! Updates and polls of links, at the queue's coordinator.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidemill_broker_base::{
    access::RequestContext,
    api::{Header, Record},
    deadline::Deadline,
    error::RequestError,
};
use tidemill_queue::{Grant, Granted, Poll, Polled, Update, Updated};
use tidemill_types::GroupName;

use super::Coordinator;
use crate::{
    bodies::leases::LeaseRead,
    bounds::LINK_WAIT,
    calls::wire::Leased,
    catalog::definition::{Definition, unknown_queue},
    machines::{
        activity::{Activity, disk_full},
        machine::Changes,
    },
};

/// A poll's wait ends this long before its deadline, so that the records can be read.
const READ_TIME: Duration = Duration::from_secs(15);
/// It waits at least this long, unless its deadline is earlier.
const MIN_WAIT: Duration = Duration::from_secs(5);
/// The response to a poll takes no further message once it has this many bytes.
const POLL_BYTES: usize = 2 << 20;

/// A record that shares no buffer with its batch, which a slow client would otherwise keep in memory.
fn detached(stored: &tidemill_record::Record) -> Record {
    let copy = |bytes: &Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
    let headers =
        stored.headers.iter().map(|h| Header { key: h.key_str().into_owned(), value: copy(&h.value) });
    Record {
        key: copy(&stored.key),
        value: copy(&stored.value),
        headers: headers.collect(),
        timestamp_ms: stored.timestamp,
    }
}

impl Coordinator {
    /// The queue with this name and ID, which this broker coordinates.
    async fn linked_queue(
        &self,
        ctx: &RequestContext,
        (name, id): (&GroupName, u64),
    ) -> Result<(Arc<Activity>, Definition), RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        let queue = self.machines.definition_for(&activity)?;
        if queue.options.id == id { Ok((activity, queue)) } else { Err(unknown_queue(name)) }
    }

    /// Applies an update, and stores it together with the leases that it makes possible. The caller deletes a queue that the
    /// update has abandoned.
    pub(crate) async fn update_link(
        self: &Arc<Self>,
        ctx: &RequestContext,
        (name, id): (&GroupName, u64),
        update: Arc<Update>,
    ) -> Result<Updated, RequestError> {
        let (activity, queue) = self.linked_queue(ctx, (name, id)).await?;
        if activity.handle.disks_are_full() {
            return Err(disk_full(name));
        }
        if update.has_new {
            Box::pin(self.catch_up_to_deliver(ctx, &activity, &queue, Deadline::NONE)).await;
        }
        let options = queue.options.clone();
        let applied = activity.apply(ctx.deadline, move |machine, name, now| {
            if update.has_new && machine.is_closing(&name) {
                return (
                    Changes::default(),
                    Err(RequestError::not_ready("the queue may be about to be deleted")),
                );
            }
            let Some(revision) = machine.live_at(update.session, now) else {
                return (
                    Changes::default(),
                    Err(RequestError::not_ready("it does not know the session of the consumers")),
                );
            };
            let updated = machine.store.queue_mut(&name).map(|state| {
                (
                    state.update(&update, revision, &options, now),
                    state.partitions.values().any(|p| p.has_pending()),
                )
            });
            (Changes::of(machine.store.drain(&name), name), Ok(updated))
        });
        let Some((updated, has_moves)) = applied.await?? else {
            // It has no lease that the link could have to settle.
            if queue.topics.is_empty() {
                return Err(unknown_queue(name));
            }
            self.follow(&activity, &queue);
            return Err(RequestError::not_ready("the queue is being opened"));
        };
        if has_moves {
            self.mover.start_mover(&activity);
        }
        if updated.abandoned && has_moves {
            self.calls.await_dead_letters(ctx, name).await;
        }
        Ok(updated)
    }

    /// Waits for leases that the link has not received, and reads their records.
    pub(crate) async fn poll_link(
        self: &Arc<Self>,
        ctx: &RequestContext,
        (name, id): (&GroupName, u64),
        poll: Arc<Poll>,
    ) -> Result<Leased, RequestError> {
        let (activity, mut queue) = self.linked_queue(ctx, (name, id)).await?;
        let mut reopened = activity.reopened.subscribe();
        let left = ctx.deadline.remaining().unwrap_or_default();
        let wait = left.saturating_sub(READ_TIME).clamp(MIN_WAIT, LINK_WAIT);
        self.follow_for(&activity, &queue, wait);
        let mut watch = activity.link_watches.take(&activity, &poll)?;
        let polled = tokio::select! {
            biased;
            polled = watch.next() => polled,
            () = self.node.stopping().cancelled() => return Err(RequestError::stopping()),
            _ = reopened.changed() => return Ok(Leased::default()),
            () = ctx.deadline.at_most(wait).wait() => return Ok(Leased::default()),
        };
        let Polled::Leases(leases) = polled? else {
            return Ok(Leased { needs_update: true, ..Leased::default() });
        };
        if self.catalog.is_replaced(&queue)
            || leases.iter().any(|granted| queue.topic(granted.lease.partition.topic).is_none())
        {
            queue = self.machines.definition_for(&activity)?;
        }
        activity.link_watches.keep(watch, &leases);
        let (mut messages, mut bytes) = (Vec::with_capacity(leases.len()), 0);
        for granted in leases {
            let message = match self.leased_record(ctx, &activity, &queue, granted).await {
                Ok(message) => message,
                Err(error) if messages.is_empty() => return Err(error),
                Err(_) => break,
            };
            bytes += message.1.as_ref().map_or(0, Record::memory);
            messages.push(message);
            if bytes >= POLL_BYTES {
                break;
            }
        }
        Ok(Leased { needs_update: false, timeout_ms: queue.options.consumer_timeout_ms, messages })
    }

    async fn leased_record(
        &self,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        granted: Granted,
    ) -> Result<(Granted, Option<Record>), RequestError> {
        let Some(deliveries) = granted.deliveries else { return Ok((granted, None)) };
        let lease = granted.lease;
        let grant = Grant { offset: lease.offset, token: lease.token, deliveries, first_ms: 0, repeats: 0 };
        match self.bodies.read_lease(ctx, (activity, queue), lease.partition, grant).await? {
            LeaseRead::Found(leased) => Ok((granted, Some(detached(&leased.record)))),
            LeaseRead::Gone => Ok((Granted { deliveries: None, ..granted }, None)),
            // The link returns it.
            LeaseRead::Withheld => Ok((granted, None)),
            LeaseRead::Failed(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidemill_broker_base::node::test_support::system;
    use tidemill_queue::Link;
    use tidemill_types::SessionId;

    use super::*;
    use crate::coordinator::test_support::SteppedQueue;

    #[tokio::test(start_paused = true)]
    async fn the_poll_of_a_link_does_not_wait_for_queued_operations() {
        let SteppedQueue { coordinator, activity, mut runner, mut machine, .. } = SteppedQueue::open();
        activity.handle.submit(|_, _| Changes::default()).unwrap();
        let (ctx, poll) = (system(), Arc::new(Link::<()>::new(SessionId(1)).poll()));
        let mut polled = Box::pin(coordinator.poll_link(&ctx, (&activity.name, activity.queue_id), poll));
        assert!((&mut polled).now_or_never().is_none());

        runner.answer_polls(&mut machine);
        let leased = polled.now_or_never().expect("the poll overtakes the operation").unwrap();
        assert!(leased.needs_update, "the coordinator does not know the link yet");
    }
}
