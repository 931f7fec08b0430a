//! Receiving and settling at the queue's coordinator.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{HandlerFailures, Received, ReceivedMessage},
    deadline::Deadline,
    error::RequestError,
    metadata::Topic,
};
use tidemill_queue::{Action, Grant, GrantRequest, Now, Options, SettleError, Store};
use tidemill_record::Record;
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{
    bodies::leases::{LeasedRecord, LeasesRead},
    bounds::DEFAULT_BYTES,
    calls::requests::{Receive, Settle},
    catalog::definition::{Definition, unknown_queue},
    headers,
    machines::{
        activity::{Activity, disk_full, on_queue},
        machine::{Changes, QueueMachine, queue_time},
    },
    mover::wait::Moves,
    receipt::{Receipt, Receipts},
    records::{self, signed},
};

/// A waiting request renews a queue that expires this often, and reads the options of a temporary queue again.
const RECHECK: Duration = Duration::from_secs(5);
/// The size of a message's ID, receipt and numbers in a response, besides its topic's name.
const MESSAGE_OVERHEAD: usize = 128;

/// Leases that have not left this broker. Dropping them undoes them, so that they do not count as deliveries.
pub(super) struct Undelivered {
    pub(super) activity: Arc<Activity>,
    pub(super) grants: Vec<(PartitionId, Grant)>,
}

impl Drop for Undelivered {
    fn drop(&mut self) {
        if self.grants.is_empty() {
            return;
        }
        let (grants, name) = (std::mem::take(&mut self.grants), self.activity.name.clone());
        let submitted = self.activity.handle.submit(move |machine, now| {
            for (id, grant) in &grants {
                if let Some(partition) = machine.store.partition_mut(&name, *id) {
                    partition.give_back(grant, queue_time(now));
                }
            }
            Changes::of(machine.store.drain(&name), name)
        });
        if let Err(error) = submitted {
            tracing::debug!(queue = %self.activity.name, %error, "cannot undo leases; they will run out");
        }
    }
}

/// How many of the queue's recent messages fit into `max_bytes`, but at least one.
pub(super) fn fitting(activity: &Activity, max_bytes: u32) -> usize {
    (max_bytes as usize / activity.message_bytes.load(Ordering::Relaxed).max(1)).max(1)
}

fn count_leases(store: &Store, name: &GroupName) -> u64 {
    store
        .queue(name)
        .into_iter()
        .flat_map(|queue| queue.partitions.values())
        .map(|p| p.counts().in_flight)
        .sum()
}

/// The result of one attempt to lease messages.
struct Leasing {
    leases: Undelivered,
    lease_ms: u64,
    /// Whether a partition is at its limit of leases.
    full: bool,
    /// The queue's moves before and after it.
    moves: (Moves, Moves),
}

impl Leasing {
    fn of(store: &mut Store, activity: Arc<Activity>, options: &Options, receive: Receive, now: Now) -> Self {
        let request = GrantRequest {
            max: fitting(&activity, receive.max_bytes).min(receive.max_messages.max(1) as usize),
            lease_ms: receive.lease_ms.unwrap_or(options.lease_ms),
            attempt: receive.attempt,
            spread_groups: receive.spread_groups.0,
        };
        let before = Moves::of(store, &activity.name);
        let (grants, full) = store.queue_mut(&activity.name).map_or((Vec::new(), false), |state| {
            (state.receive(request, options, now), state.partitions.values().any(|p| p.is_full(options)))
        });
        let moves = (before, Moves::of(store, &activity.name));
        Self { leases: Undelivered { activity, grants }, lease_ms: request.lease_ms, full, moves }
    }
}

/// Leases the messages that are available now.
async fn lease_now(
    ctx: &RequestContext,
    activity: &Arc<Activity>,
    options: Arc<Options>,
    receive: Receive,
) -> Result<Leasing, RequestError> {
    let (holder, lease_ms) = (activity.clone(), receive.lease_ms.unwrap_or(options.lease_ms));
    if !activity.handle.disks_are_full() {
        let leasing = activity
            .update(ctx.deadline, move |store, _, now| Leasing::of(store, holder, &options, receive, now));
        return leasing.await;
    }
    // No lease can be stored, but a queue without messages to deliver needs none.
    let is_ready = activity.observe(ctx.deadline, move |store, name, now| {
        store.queue_mut(name).is_some_and(|state| {
            state.advance(&options, now);
            state.is_ready(&options)
        })
    });
    if is_ready.await? {
        return Err(disk_full(&activity.name));
    }
    let leases = Undelivered { activity: holder, grants: Vec::new() };
    Ok(Leasing { leases, lease_ms, full: false, moves: (Moves::default(), Moves::default()) })
}

impl Coordinator {
    pub(crate) async fn deliver(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        receive: Receive,
    ) -> Result<Received, RequestError> {
        let wait = ctx.deadline.at_most(Duration::from_millis(receive.wait_ms));
        let current = || {
            let queue = self.machines.definition_for(activity)?;
            queue.topic(receive.topic).ok_or_else(|| unknown_queue(&activity.name))?;
            Ok::<_, RequestError>(queue)
        };
        let wait = self.catch_up_to_deliver(ctx, activity, &current()?, wait).await;
        let mut awaited: Option<Leasing> = None;
        loop {
            let queue = Arc::new(current()?);
            let Leasing { leases, lease_ms, full, moves } = match awaited.take() {
                Some(leasing) => leasing,
                None => lease_now(ctx, activity, queue.options.clone(), receive).await?,
            };
            let found = !leases.grants.is_empty();
            let ((before, after), gives_up) = (moves, !found && wait.passed());
            // A caller that finds the queue empty expects its messages in the dead-letter topic.
            if found || gives_up {
                self.mover
                    .finish_moves(ctx, activity, if found { after.if_more_than(before) } else { after })
                    .await;
            }
            let messages = self.read_messages(ctx, &queue, leases, receive.max_bytes as usize).await?;
            // An empty response would hide that messages are waiting. The caller retries.
            if gives_up && let Some(error) = activity.bucket_error() {
                return Err(error);
            }
            if !messages.is_empty() || gives_up {
                let in_flight_limit = full && messages.is_empty();
                let lease = Duration::from_millis(lease_ms);
                let read_error = activity.feeds.lock().last_error();
                return Ok(Received { messages, lease, in_flight_limit, paused: false, read_error });
            }
            if found {
                // Their records no longer exist, or they are withheld.
                continue;
            }
            self.follow_for(activity, &queue, wait.remaining().unwrap_or_default());
            let rechecks = queue.options.expires_ms.is_some() || queue.storage.hosted().is_some();
            let until = if rechecks { wait.at_most(RECHECK) } else { wait };
            awaited = self.lease_later(ctx, activity, &queue, receive, until).await?;
            if self.node.stopping().is_cancelled() {
                return Err(RequestError::stopping());
            }
        }
    }

    /// Waits for messages, and leases them in the write that makes them available. `None` if `until` has passed, the queue has
    /// changed or the disks are full.
    fn lease_later<'a>(
        &'a self,
        ctx: &'a RequestContext,
        activity: &'a Arc<Activity>,
        queue: &'a Arc<Definition>,
        receive: Receive,
        until: Deadline,
    ) -> BoxFuture<'a, Result<Option<Leasing>, RequestError>> {
        let (name, options) = (activity.name.clone(), queue.options.clone());
        let is_ready = move |machine: &QueueMachine| {
            // A temporary queue has a state until it ends.
            machine.store.queue(&name).map_or(machine.is_temporary(), |state| state.is_ready(&options))
        };
        let (catalog, holder, read) = (self.catalog.clone(), activity.clone(), queue.clone());
        let operation = move |machine: &mut QueueMachine, now: tidemill_group::Now| {
            if catalog.is_replaced(&read) || holder.handle.disks_are_full() {
                return (Changes::default(), None);
            }
            let id = (holder.name.clone(), holder.queue_id);
            on_queue(machine, id, queue_time(now), |machine, name, now| {
                let leasing = Leasing::of(&mut machine.store, holder, &read.options, receive, now);
                (Changes::of(machine.store.drain(&name), name), leasing)
            })
        };
        Box::pin(async move {
            let ended: BoxFuture<'_, ()> = Box::pin(async {
                // The metadata changes for many reasons, so this compares only what is cheap.
                self.metadata.wait_until(until, || self.catalog.is_replaced(queue)).await;
            });
            let key = activity.name.clone();
            let _waiting = activity.waiting_receives.add(receive.max_messages.max(1).into());
            Ok(activity.handle.apply_when(ctx.deadline, ended, key, is_ready, operation).await?.flatten())
        })
    }

    /// Reads the records of leased messages, and undoes the leases of those that do not fit or cannot be read.
    pub(super) async fn read_messages(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        mut leases: Undelivered,
        max_bytes: usize,
    ) -> Result<Vec<ReceivedMessage>, RequestError> {
        let overhead = |topic: &Topic| topic.name.len() + MESSAGE_OVERHEAD;
        let read =
            self.bodies.read_leases(ctx, (&leases.activity, queue), &leases.grants, (max_bytes, overhead));
        let LeasesRead { found, rest } = read.await?;
        leases.grants = rest;
        let receipts = Receipts::of(self.node.cluster_id(), queue.name());
        let received = |LeasedRecord { topic, partition, grant, record }| {
            self.received((queue, &receipts), (topic, partition), grant, record)
        };
        Ok(found.into_iter().map(received).collect())
    }

    pub(super) fn received(
        &self,
        (queue, receipts): (&Definition, &Receipts),
        (topic, id): (&Topic, PartitionId),
        grant: Grant,
        record: Record,
    ) -> ReceivedMessage {
        ReceivedMessage {
            id: headers::id_of(&record, self.node.cluster_id(), id, grant.offset),
            receipt: receipts.encode(&Receipt { partition: id, offset: grant.offset, token: grant.token }),
            topic: topic.name.to_string(),
            partition: id.index,
            offset: signed(grant.offset),
            headers: headers::of_user(&record),
            sent_ms: record.timestamp,
            first_received_ms: grant.first_ms,
            deliveries: grant.deliveries,
            priority: headers::number(&record, headers::PRIORITY)
                .unwrap_or(0)
                .min(queue.options.max_priority),
            dedup_id: headers::text(&record, headers::DEDUP_ID).map(str::to_owned),
            dead_letter: headers::dead_letter(&record),
            key: record.key,
            body: record.value.unwrap_or_default(),
        }
    }

    /// Takes the first messages of each partition in turn, and returns them in the order in which they were sent.
    pub(crate) async fn peek(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        max: usize,
    ) -> Result<Received, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let queue = self.catalog.definition(name)?;
        let _ends = self.catch_up(ctx, activity, &queue, FAR_BEHIND).await;
        let first = activity.observe(ctx.deadline, move |store, name, _| {
            let mut first = Vec::new();
            for (id, partition) in store.queue(name).into_iter().flat_map(|state| &state.partitions) {
                first.extend(
                    partition.peek(max).into_iter().enumerate().map(|(rank, grant)| (rank, *id, grant)),
                );
                first.sort_by_key(|(rank, ..)| *rank);
                first.truncate(max);
            }
            first
        });
        let (receipts, mut messages, mut bytes) =
            (Receipts::of(self.node.cluster_id(), queue.name()), Vec::new(), 0);
        for (_, id, grant) in first.await? {
            let Some(topic) = queue.topic(id.topic) else { continue };
            let Some(record) = self.bodies.body(ctx, activity, (topic, id), grant.offset).await? else {
                continue;
            };
            bytes += records::size(&record) + topic.name.len() + MESSAGE_OVERHEAD;
            if bytes > DEFAULT_BYTES as usize && !messages.is_empty() {
                break;
            }
            let message = self.received((&queue, &receipts), (topic, id), grant, record);
            messages.push(ReceivedMessage { receipt: String::new(), ..message });
        }
        messages.sort_by_key(|message| message.sent_ms);
        Ok(Received { messages, ..Received::default() })
    }

    pub(crate) async fn settle(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        settle: Settle,
    ) -> Result<Vec<Result<(), SettleError>>, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        Ok(self.settle_then(ctx, activity, settle, |_, _, _| ()).await?.0)
    }

    /// Settles messages, and runs `then` in the same write. That gets the number of leases which the settlements have ended.
    pub(super) async fn settle_then<T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        Settle { items, visibility_rules, worker }: Settle,
        then: impl FnOnce(&mut Store, Now, usize) -> T + Send + 'static,
    ) -> Result<(Vec<Result<(), SettleError>>, T), RequestError> {
        let name = &activity.name;
        let options = self.catalog.definition(name)?.options;
        let is_named = !worker.0.is_empty();
        let settled = activity.update(ctx.deadline, move |store, name, now| {
            let before = Moves::of(store, name);
            let failures = |store: &Store| if is_named { store.queue(name)?.failures() } else { None };
            let earlier = failures(store).map_or(0, |failures| failures.count);
            if let Some(queue) = store.queue_mut(name) {
                queue.advance(&options, now);
            }
            let leases = count_leases(store, name);
            let settle = |(receipt, action): (Receipt, Action)| {
                let partition = store.partition_mut(name, receipt.partition).ok_or(SettleError::Expired)?;
                partition.settle((receipt.offset, receipt.token), action, visibility_rules, &options, now)
            };
            let results: Vec<_> = items.into_iter().map(settle).collect();
            // A repeated request adds no failure.
            let added = failures(store).filter(|all| all.count > earlier);
            let added = added.map(|all| HandlerFailures { count: all.count - earlier, ..all });
            let moves = Moves::of(store, name).if_more_than(before);
            let ended = usize::try_from(leases.saturating_sub(count_leases(store, name))).unwrap_or(0);
            (results, moves, added, then(store, now, ended))
        });
        let (results, moves, failures, value) = settled.await?;
        if let Some(failures) = failures {
            self.workers.lock().add_failures((name.clone(), activity.queue_id), worker.0, failures);
        }
        self.mover.finish_moves(ctx, activity, moves).await;
        Ok((results, value))
    }
}
