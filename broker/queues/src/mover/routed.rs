//! Moves dead letters through a queue's dead-letter exchange.
//!
//! A letter's first stored destination gets it exactly once, by a move. All others are written before that, at least once. A
//! letter that reaches nothing goes to the queue's own dead letters. If the queue does not keep it, it is dropped, and counted under
//! the reason for which it was given up. With the strategy `at-least-once` it is set aside instead, like one that a destination
//! refuses. Retries leave out the destinations that have it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, api::Record, error::RequestError};
use tidemill_queue::{Copied, Pending, Reason};
use tidemill_record::{HEADER_BYTES, Record as Stored};
use tidemill_routing::{Deaths, Envelope};
use tidemill_types::{ErrorCode, PartitionId, exchange::Destination, gate::Cause};

use super::{
    letter::Letter,
    others::{OtherCopy, Others, copy_target},
    partition::{MAX_READ_BYTES, PartitionMover, Plan},
};
use crate::{
    catalog::definition::dead_letter_queue,
    records::{encoded_size, size},
    sends::{
        copies::{Sink, Target, Writer},
        routes::Missed,
    },
    step::step_context,
};

/// The destinations that one round has looked up. `None` is one that does not exist.
type Sinks = BTreeMap<Destination, Option<Arc<Sink>>>;

/// A letter as one destination gets it.
struct Addressed {
    sink: Arc<Sink>,
    partition: PartitionId,
    record: Record,
}

/// What one round does with the first marked messages.
#[derive(Default)]
struct Round {
    /// The move.
    plan: Plan,
    others: Others,
    /// The messages that have no stored destination.
    without_move: Vec<u64>,
    /// The messages with copies that were left out to end a cycle, and their number.
    cycles: Vec<(u64, u64)>,
    /// The messages that a stopped binding keeps from some destinations, with those targets.
    stopped: Vec<(u64, Vec<Target>)>,
}

fn unroutable(cycles: u64) -> RequestError {
    let why = match cycles {
        0 => "the dead-letter exchange does not exist, or routes a message to no queue",
        _ => "the dead-letter exchange routes a message only to queues that have given it up",
    };
    RequestError::new(ErrorCode::WrongState, why)
}

impl PartitionMover<'_> {
    pub(super) fn uses_exchange(&self, message: &Pending) -> bool {
        self.queue.options.dead_letter_exchange.is_some() && !matches!(message.reason, Reason::Redrive { .. })
    }

    fn letter(&self, stored: &Stored, message: &Pending) -> Letter {
        let (queue, now_ms) = ((self.queue.name().as_str(), &*self.queue.options), self.mover.node.now_ms());
        Letter::new(stored, self.moved(stored, message), queue, now_ms)
    }

    /// Moves or sets aside some of these messages, which all use the exchange.
    pub(super) fn move_routed<'b>(
        &'b self,
        ctx: &'b RequestContext,
        pending: &'b [Pending],
        copied: &'b Copied,
    ) -> BoxFuture<'b, Result<(), RequestError>> {
        Box::pin(async move {
            let Round { mut plan, others, mut without_move, cycles, stopped } =
                self.plan_round(ctx, pending, copied).await?;
            // Two temporary queues that send each other their dead letters would wait for each other.
            let holds_up_others = others.len() > 1 || plan.target.is_some() || self.queue.is_temporary();
            let failed = self.write_others(others, holds_up_others).await?;
            without_move.retain(|offset| !failed.contains(offset));
            plan.messages.retain(|(offset, _)| !failed.contains(offset));
            plan.target = plan.target.filter(|_| !plan.messages.is_empty());
            // The other copies may have taken longer than a step.
            let (ctx, metrics) = (&step_context(), &self.mover.node.metrics().exchanges);
            let mut kept = Vec::new();
            if !without_move.is_empty() {
                let options = self.queue.options.clone();
                let ended = self.activity.update_partition(ctx.deadline, self.id, move |partition, now| {
                    let (delivered, unrouted): (Vec<u64>, Vec<u64>) =
                        without_move.into_iter().partition(|offset| partition.copied().any(*offset));
                    let is_kept =
                        |offset: &u64| partition.reason(*offset).is_some_and(|why| options.keeps_own(why));
                    let (kept, dropped): (Vec<u64>, Vec<u64>) = unrouted.into_iter().partition(is_kept);
                    partition.end_without_move(delivered, now);
                    if let Some(permit) = options.permit(Cause::UnroutedDeadLetter) {
                        partition.drop_pending(&dropped, now, permit);
                    }
                    (kept, dropped.len() as u64)
                });
                let (unrouted, dropped) = ended.await?.unwrap_or_default();
                kept.extend(pending.iter().filter(|message| unrouted.contains(&message.offset)).cloned());
                metrics.dead_letters_unroutable.inc_by(dropped);
            }
            let ended_cycles = cycles.iter().filter(|(offset, _)| !failed.contains(offset));
            metrics.dead_letter_cycles.inc_by(ended_cycles.map(|(_, count)| count).sum());
            self.execute(ctx, plan).await?;
            if !kept.is_empty() {
                let ctx = &step_context();
                self.execute(ctx, self.plan(ctx, &kept).await?).await?;
            }
            self.count_missed(stopped).await
        })
    }

    /// Counts what stopped bindings have kept from their destinations. A message that is still in the queue is routed again.
    async fn count_missed(&self, mut stopped: Vec<(u64, Vec<Target>)>) -> Result<(), RequestError> {
        if stopped.is_empty() {
            return Ok(());
        }
        let gone = self.activity.update_partition(step_context().deadline, self.id, move |partition, _| {
            stopped.retain(|(offset, _)| !partition.contains(*offset));
            stopped
        });
        let mut missed = Missed::default();
        gone.await?.unwrap_or_default().iter().for_each(|(_, targets)| missed.add(targets));
        self.mover.sends.report_missed(missed).await;
        Ok(())
    }

    /// Takes the messages whose move goes to the same partition as the first, as many as fit one batch.
    async fn plan_round(
        &self,
        ctx: &RequestContext,
        pending: &[Pending],
        copied: &Copied,
    ) -> Result<Round, RequestError> {
        if !self.mover.metadata.may_route() {
            return Err(RequestError::not_ready("its session with the metadata quorum is not valid"));
        }
        let (mut round, mut sinks) = (Round::default(), Sinks::new());
        let (mut batch_bytes, mut read_bytes, mut blocked_bytes) = (HEADER_BYTES, 0, 0);
        // The partitions that a message for a later round goes to. No message may overtake it there.
        let mut postponed = BTreeSet::new();
        let mut keeps_letters: Option<bool> = None;
        for message in pending {
            let Some(stored) = self.body(ctx, message).await? else {
                round.plan.discard.push(message.offset);
                continue;
            };
            let mut stopped = Vec::new();
            let found = self.copies(ctx, self.letter(&stored, message), &mut sinks, &mut stopped).await;
            let found = found.and_then(|(mut copies, cycles)| {
                if copies.is_empty()
                    && !copied.any(message.offset)
                    && *keeps_letters.get_or_insert_with(|| self.mover.catalog.keeps_dead_letters(self.queue))
                {
                    return Err(unroutable(cycles));
                }
                copies.retain(|copy| !copied.contains(message.offset, copy_target(&copy.sink)));
                copies.iter().try_for_each(|copy| self.failures.check_target(copy.partition))?;
                Ok((copies, cycles))
            });
            let (mut copies, cycles) = match found {
                Ok(found) => found,
                Err(error) => {
                    round.plan.blocked.push((message.offset, error));
                    blocked_bytes += size(&stored);
                    if blocked_bytes > MAX_READ_BYTES || ctx.deadline.passed() {
                        break;
                    }
                    continue;
                }
            };
            // The offset and time within the batch take up to 16 more bytes.
            let size = copies.first().map_or(0, |copy| encoded_size(&copy.record)) + 16;
            if read_bytes > 0 && read_bytes + size * copies.len() > MAX_READ_BYTES {
                break;
            }
            read_bytes += size * copies.len();
            let first_stored = copies.iter().position(|copy| !copy.sink.is_temporary());
            let target = first_stored.map(|index| copies[index].partition);
            let goes_elsewhere = target.zip(round.plan.target).is_some_and(|(own, planned)| own != planned);
            if goes_elsewhere || copies.iter().any(|copy| postponed.contains(&copy.partition)) {
                postponed.extend(copies.iter().map(|copy| copy.partition));
                continue;
            }
            match first_stored.map(|index| copies.remove(index)) {
                Some(Addressed { sink, partition, record }) => {
                    batch_bytes += encoded_size(&record) + 16;
                    if round.plan.target.is_some() && batch_bytes > sink.topic.max_batch {
                        break;
                    }
                    round.plan.messages.push((message.offset, record));
                    round.plan.target = Some(partition);
                }
                None => round.without_move.push(message.offset),
            }
            round.cycles.extend((cycles > 0).then_some((message.offset, cycles)));
            round.stopped.extend((!stopped.is_empty()).then_some((message.offset, stopped)));
            for Addressed { sink, partition, record } in copies {
                let copy = OtherCopy { offset: message.offset, target: copy_target(&sink), record };
                round.others.entry(partition).or_insert_with(|| (sink, Vec::new())).1.push(copy);
            }
        }
        Ok(round)
    }

    /// The copies of a letter, and how many were left out to end a cycle. It fails if one of them cannot be stored, so that the
    /// others are not written again and again. The targets that stopped bindings lead to are added to `stopped`.
    async fn copies(
        &self,
        ctx: &RequestContext,
        letter: Letter,
        sinks: &mut Sinks,
        stopped: &mut Vec<Target>,
    ) -> Result<(Vec<Addressed>, u64), RequestError> {
        let (mut copies, mut cycles) = (Vec::new(), 0);
        self.mover.catalog.check_dead_letter_owner(self.queue)?;
        let mut targets = VecDeque::from(self.targets(&letter));
        // A letter that only stopped bindings lead to waits for them, instead of being dropped.
        let has_open = targets.iter().any(|target| target.stop().is_none());
        if let Some(why) =
            targets.iter().filter_map(Target::stop).find(|why| !has_open || why.code().retryable())
        {
            return Err(why.clone());
        }
        while let Some(target) = targets.pop_front() {
            if target.stop().is_some() {
                stopped.push(target);
                continue;
            }
            let destination = target.destination();
            if !sinks.contains_key(destination) {
                sinks.insert(
                    destination.clone(),
                    self.mover.sends.find_sink(ctx, destination).await?.map(Arc::new),
                );
            }
            let Some(sink) = sinks.get(destination).cloned().flatten().filter(|sink| sink.takes(&target))
            else {
                targets.extend(target.into_substitute());
                continue;
            };
            if self.is_cycle(&sink, &letter.deaths) {
                cycles += 1;
                continue;
            }
            if target.route().is_none() {
                self.mover.catalog.check_reach(self.queue, destination.name(), &sink.topic.name)?;
            }
            let (record, hidden_keys) = (letter.record.clone(), letter.hidden_keys.as_ref());
            let record =
                self.mover.sends.complete_copy((&*sink, &target), Writer::DeadLetter, record, hidden_keys)?;
            let (partition, record) = self.route(&sink.topic.clone().without_size_limit(), record)?;
            copies.push(Addressed { sink, partition, record });
        }
        Ok((copies, cycles))
    }

    fn targets(&self, letter: &Letter) -> Vec<Target> {
        let options = &self.queue.options;
        let Some(exchange) = options.dead_letter_exchange.as_deref().filter(|name| !name.is_empty()) else {
            let keys = letter.keys.iter().filter_map(|key| std::str::from_utf8(key).ok());
            let names: Vec<String> = keys.map(|key| dead_letter_queue(options, key)).collect();
            return Target::named(names.iter().map(String::as_str));
        };
        let keys: Vec<&[u8]> = letter.keys.iter().map(|key| &key[..]).collect();
        let headers: Vec<_> =
            letter.record.headers.iter().map(|h| (h.key.as_str(), h.value.as_deref())).collect();
        self.mover.sends.route(
            &self.mover.metadata.mirror().table(),
            exchange,
            &Envelope {
                keys: &keys,
                headers: &headers,
                body: letter.record.value.as_deref().unwrap_or_default(),
            },
        )
    }

    /// Every queue that reads a topic gets what is written to it.
    fn is_cycle(&self, sink: &Sink, deaths: &Deaths) -> bool {
        self.mover
            .catalog
            .recipients(sink.queue.as_ref(), &sink.topic)
            .iter()
            .any(|queue| deaths.is_cycle(queue.as_str()))
    }

    /// A record of a move to `target` that has begun. The move must end even if the exchange no longer leads there.
    pub(super) async fn reroute(
        &self,
        ctx: &RequestContext,
        (stored, message): (&Stored, &Pending),
        target: PartitionId,
    ) -> Result<Record, RequestError> {
        let letter = self.letter(stored, message);
        let plain = letter.record.clone();
        match self.copies(ctx, letter, &mut Sinks::new(), &mut Vec::new()).await {
            Ok((copies, _)) => {
                let same = copies.into_iter().find(|copy| copy.partition.topic == target.topic);
                Ok(same.map_or(plain, |copy| copy.record))
            }
            Err(error) if error.code().retryable() => Err(error),
            Err(_) => Ok(plain),
        }
    }
}
