//! Moves dead letters through a queue's dead-letter exchange.
//!
//! A letter's first stored destination gets it exactly once, by a move. All others are written before that, at least once. A
//! letter that reaches nothing is dropped, and counted under the reason for which the queue gave it up.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use futures::future::{BoxFuture, join_all};
use tidemill_queue::{Pending, Reason};
use tidemill_record::{HEADER_BYTES, Record as Stored};
use tidemill_routing::{Deaths, Envelope};
use tidemill_types::{ErrorCode, PartitionId, exchange::Destination};

use super::{
    letter::Letter,
    partition::{MAX_READ_BYTES, PartitionMover, Plan, RETRY_DELAY},
};
use crate::{
    access::RequestContext,
    api::Record,
    error::RequestError,
    produce::Full,
    queues::{
        catalog::definition::dead_letter_queue,
        records::encoded_size,
        sends::{
            copies::{Sink, Target, Writer},
            routes::Missed,
        },
        step::step_context,
    },
};

/// Destinations that are written to at once.
const CONCURRENCY: usize = 16;

/// The destinations that one round has looked up. `None` is one that does not exist.
type Sinks = BTreeMap<Destination, Option<Arc<Sink>>>;

/// Records, each with the offset of its message.
type Copies = Vec<(u64, Record)>;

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
    /// The other copies by partition.
    others: BTreeMap<PartitionId, (Arc<Sink>, Copies)>,
    /// The messages that have no stored destination.
    without_move: Vec<u64>,
    cycles: u64,
    missed: Missed,
}

impl PartitionMover<'_> {
    pub(super) fn uses_exchange(&self, message: &Pending) -> bool {
        self.queue.options.dead_letter_exchange.is_some() && !matches!(message.reason, Reason::Redrive { .. })
    }

    fn letter(&self, stored: &Stored, message: &Pending) -> Letter {
        let (queue, now_ms) =
            ((self.queue.name().as_str(), &*self.queue.options), self.mover.node.clock().realtime_ms());
        Letter::new(stored, self.moved(stored, message), queue, now_ms)
    }

    /// Moves some of these messages, which all use the exchange. Returns the last one before them that cannot move now, and why.
    pub(super) fn move_routed<'b>(
        &'b self,
        ctx: &'b RequestContext,
        pending: &'b [Pending],
    ) -> BoxFuture<'b, Result<Option<(u64, RequestError)>, RequestError>> {
        Box::pin(async move {
            let Round { mut plan, others, without_move, cycles, missed } =
                self.plan_round(ctx, pending).await?;
            // Two temporary queues that send each other their dead letters would wait for each other.
            let holds_up_others = others.len() > 1 || plan.target.is_some() || self.queue.is_temporary();
            let (mut waiting, mut stored) = (others.into_values(), BTreeSet::new());
            while waiting.len() > 0 {
                let mut writes = Vec::new();
                for (sink, copies) in waiting.by_ref().take(CONCURRENCY) {
                    writes.push(self.write_others(sink, copies, holds_up_others));
                }
                for offsets in join_all(writes).await {
                    stored.extend(offsets?);
                }
            }
            // The other copies may have taken longer than a step.
            let ctx = &step_context();
            let (delivered, dropped): (Vec<u64>, Vec<u64>) =
                without_move.into_iter().partition(|offset| stored.contains(offset));
            let (metrics, unroutable) = (&self.mover.node.metrics().exchanges, dropped.len() as u64);
            if !delivered.is_empty() || !dropped.is_empty() {
                let ended = self.activity.update_partition(ctx.deadline, self.id, move |partition, now| {
                    partition.end_without_move(delivered, now);
                    partition.drop_pending(&dropped, now);
                });
                ended.await?;
            }
            metrics.dead_letters_unroutable.inc_by(unroutable);
            metrics.dead_letter_cycles.inc_by(cycles);
            self.mover.sends.report_missed(missed).await;
            let blocked = plan.blocked.take();
            self.execute(ctx, plan).await?;
            Ok(blocked)
        })
    }

    /// Takes the messages whose move goes to the same partition as the first, as many as fit one batch.
    async fn plan_round(&self, ctx: &RequestContext, pending: &[Pending]) -> Result<Round, RequestError> {
        if !self.mover.metadata.may_route() {
            return Err(RequestError::not_ready("its session with the metadata quorum is not valid"));
        }
        let (mut round, mut sinks) = (Round::default(), Sinks::new());
        let (mut batch_bytes, mut read_bytes) = (HEADER_BYTES, 0);
        // The partitions that a message for a later round goes to. No message may overtake it there.
        let mut postponed = BTreeSet::new();
        for message in pending {
            let Some(stored) = self.body(ctx, message).await? else {
                round.plan.discard.push(message.offset);
                continue;
            };
            let mut stopped = Vec::new();
            let (mut copies, cycles) =
                match self.copies(ctx, self.letter(&stored, message), &mut sinks, &mut stopped).await {
                    Ok(found) => found,
                    Err(error) if read_bytes == 0 && !error.code().retryable() => {
                        round.plan.blocked = Some((message.offset, error));
                        continue;
                    }
                    Err(error) if read_bytes == 0 => return Err(error),
                    Err(_) => break,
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
            round.cycles += cycles;
            round.missed.add(&stopped);
            for Addressed { sink, partition, record } in copies {
                round
                    .others
                    .entry(partition)
                    .or_insert_with(|| (sink, Vec::new()))
                    .1
                    .push((message.offset, record));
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
            let (_, partition, record) = self.route(sink.topic.clone(), record)?;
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
            &Envelope { keys: &keys, headers: &headers },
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

    /// Writes copies until each is stored, or its destination is gone or at its length limit. With `holds_up_others`, it also
    /// gives up a temporary queue that nobody reads. Returns the offsets of the messages whose copy was stored. It retries here,
    /// because a new round would write to all other destinations again.
    fn write_others(
        &self,
        sink: Arc<Sink>,
        mut copies: Copies,
        holds_up_others: bool,
    ) -> BoxFuture<'_, Result<Vec<u64>, RequestError>> {
        Box::pin(async move {
            let mut stored = Vec::new();
            loop {
                let records = copies.iter().map(|(_, record)| record.clone()).collect();
                let results = self.mover.sends.store_copies(&step_context(), &sink, records, false).await;
                let (mut failed, mut dropped) = (Vec::new(), Vec::new());
                for (copy, result) in copies.into_iter().zip(results) {
                    match result {
                        Ok(()) => stored.push(copy.0),
                        Err(e) if e.code() == ErrorCode::UnknownQueue => {}
                        Err(e)
                            if e.is_length_limit()
                                || (holds_up_others && Full::of(&e) == Some(Full::Unread)) =>
                        {
                            dropped.push(e);
                        }
                        Err(e) if e.code().retryable() || e.is_over_limit() || e.is_read_only() => {
                            failed.push(copy);
                        }
                        Err(e) => return Err(e),
                    }
                }
                if let Some((error, queue)) = dropped.first().zip(sink.queue.as_ref()) {
                    self.mover.sends.report_dropped(Some(queue.name()), dropped.len() as u64, error).await;
                }
                if failed.is_empty() {
                    return Ok(stored);
                }
                copies = failed;
                tokio::time::sleep(RETRY_DELAY).await;
            }
        })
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
