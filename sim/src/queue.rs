//! A queue on one partition: the production state machine with workers, lost responses, failovers and dead letters.
//!
//! An operation's events are stored before its response leaves, and a coordinator that fails loses the rest. Workers act on
//! any receipt that they ever got. The dead-letter topic appends each batch of an idempotent producer once, whenever a copy of
//! it arrives.

use std::{collections::BTreeSet, time::Duration};

use tidemill_queue::{Action, Grant, GrantRequest, Message, Move, Now, Options, Record, Rules, Store, keys};
use tidemill_types::{GroupName, PartitionId, TopicId, gate};

use crate::{explore::Model, hash::Print};

const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: 0 };
/// Time passes in steps of a whole lease.
const LEASE_MS: u64 = 1_000;

/// The scope of an exploration.
#[derive(Clone, Debug)]
pub struct QueueModel {
    /// Whether the queue is FIFO.
    pub fifo: bool,
    /// The group of each message.
    pub groups: Vec<u64>,
    /// Deliveries before a message moves to the dead-letter topic.
    pub max_deliveries: u32,
    /// Requests to receive, including retries.
    pub receives: u8,
    /// How often the time of a lease passes.
    pub ticks: u8,
    /// Failovers.
    pub failovers: u8,
    /// The rules of the state machine.
    pub rules: Rules,
    /// Whether a grant is stored before it is handed out.
    pub store_grants: bool,
    /// Whether workers can also end a visibility timeout.
    pub visibility: bool,
    /// How often an operator pauses or resumes the queue.
    pub pauses: u8,
    /// Whether a new coordinator applies the pause, which is not in its log.
    pub keep_pause: bool,
    /// Whether an operator can delete single messages.
    pub deletes: bool,
}

impl Default for QueueModel {
    fn default() -> Self {
        let rules = Rules::default();
        Self {
            fifo: false,
            groups: vec![0, 0],
            max_deliveries: 2,
            receives: 2,
            ticks: 1,
            failovers: 1,
            rules,
            store_grants: true,
            visibility: false,
            pauses: 0,
            keep_pause: true,
            deletes: false,
        }
    }
}

/// One step.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The coordinator reads the next message, and stores that later.
    Index,
    /// A worker receives up to this many messages.
    Receive(usize),
    /// The same, but the response is lost.
    ReceiveLost(usize),
    /// That request is repeated.
    Retry,
    /// A worker acknowledges with this receipt.
    Acknowledge(Grant),
    /// A worker releases.
    Release(Grant),
    /// A worker rejects.
    Reject(Grant),
    /// A worker sets the visibility timeout to 0.
    Reveal(Grant),
    /// An operator pauses the queue, or resumes it.
    TogglePause,
    /// An operator deletes the message at this offset.
    Delete(u64),
    /// The time of a lease passes.
    Tick,
    /// The coordinator stores the identity of a move, and sends its batch.
    BeginMove,
    /// The batch of this producer reaches the dead-letter topic.
    Append(i64),
    /// The coordinator learns that its batch is written.
    EndMove,
    /// Another coordinator replays the log; with `true`, the old one wrote a snapshot first.
    FailOver(bool),
}

/// The coordinator, its log, and what the world has seen.
#[derive(Clone)]
pub struct World {
    store: Store,
    log: Vec<Record>,
    seen: Seen,
}

#[derive(Clone, Default, Hash)]
struct Seen {
    receives: u8,
    ticks: u8,
    failovers: u8,
    pauses: u8,
    paused: bool,
    /// The attempt whose response was lost.
    lost: Option<u64>,
    /// Receipts as offset and token, with the number of deliveries.
    receipts: BTreeSet<(u64, u64, u32)>,
    /// The receipts whose leases a worker may still rely on.
    holding: BTreeSet<(u64, u64)>,
    /// The messages that were acknowledged or deleted.
    acknowledged: BTreeSet<u64>,
    /// Batches that were sent, by producer.
    batches: Vec<Vec<u64>>,
    appended: BTreeSet<i64>,
    dead: BTreeSet<u64>,
    broken: Option<String>,
}

#[expect(clippy::expect_used, reason = "a constant")]
fn name() -> GroupName {
    GroupName::new("q").expect("a valid name")
}

impl World {
    fn now(&self) -> Now {
        Now { mono: Duration::from_millis(LEASE_MS * u64::from(self.seen.ticks)), wall_ms: 0, jump: None }
    }

    fn commit(&mut self) {
        self.log.extend(self.store.drain(&name()));
    }

    fn fail(&mut self, why: String) {
        self.seen.broken.get_or_insert(why);
    }

    fn replayed(&self, rules: Rules) -> Store {
        let mut store = Store::new(rules);
        self.log.iter().cloned().for_each(|record| store.replay(record));
        store.start(self.now());
        store
    }
}

impl QueueModel {
    fn options(&self) -> Options {
        let max = self.max_deliveries.to_string();
        Options::stored(
            &[(keys::MAX_DELIVERIES, max.as_str()), (keys::DEAD_LETTER_TOPIC, "dead")].into_iter().collect(),
        )
    }

    fn receive(&self, w: &mut World, max: usize, attempt: u64) -> Vec<Grant> {
        w.seen.receives += 1;
        let (request, now) =
            (GrantRequest { max, lease_ms: LEASE_MS, attempt, spread_groups: false }, w.now());
        let grants = w.store.queue_mut(&name()).map(|queue| queue.receive(request, &self.options(), now));
        if self.store_grants {
            w.commit();
        }
        let grants: Vec<Grant> = grants.into_iter().flatten().map(|(_, grant)| grant).collect();
        // A retry may still get the leases from before the pause.
        if w.seen.paused && grants.iter().any(|grant| grant.repeats == 0) {
            w.fail("Q14: a paused queue leases a message".to_owned());
        }
        grants
    }

    /// Checks what a worker receives.
    fn deliver(&self, w: &mut World, grants: &[Grant]) {
        let group = |offset: u64| usize::try_from(offset).ok().and_then(|i| self.groups.get(i));
        for (i, &Grant { offset, deliveries, .. }) in grants.iter().enumerate() {
            let s = &w.seen;
            let is_done = |o: u64| s.acknowledged.contains(&o) || s.dead.contains(&o);
            let earlier = (0..offset).find(|o| {
                group(*o) == group(offset) && !is_done(*o) && grants[..i].iter().all(|g| g.offset != *o)
            });
            let why = if s.holding.iter().any(|(o, _)| *o == offset) {
                "Q1: it is delivered inside a lease"
            } else if deliveries > self.max_deliveries
                || s.receipts.iter().any(|r| r.0 == offset && r.2 >= deliveries)
            {
                "Q2: its deliveries are miscounted or beyond the limit"
            } else if is_done(offset) {
                "Q3: it is delivered after it was settled"
            } else if self.fifo && earlier.is_some() {
                "Q4: it overtakes an earlier message of its group"
            } else if self.fifo
                && !self.visibility
                && s.holding.iter().any(|(o, _)| group(*o) == group(offset))
            {
                "Q4: another worker holds its group"
            } else if grants.len() > 1 && deliveries > 1 && deliveries == self.max_deliveries {
                "Q10: it shares its last delivery with another message"
            } else {
                continue;
            };
            w.fail(format!("{why} (offset {offset})"));
        }
        w.seen.receipts.extend(grants.iter().map(|g| (g.offset, g.token, g.deliveries)));
        w.seen.holding.extend(grants.iter().map(|g| (g.offset, g.token)));
    }

    fn settle(&self, w: &mut World, Grant { offset, token, .. }: Grant, action: Action) {
        let (now, is_ack) = (w.now(), action == Action::Acknowledge);
        let Some(queue) = w.store.partition_mut(&name(), PARTITION) else { return };
        let was_there = queue.contains(offset);
        let reveals = matches!(action, Action::Extend { .. });
        let result = queue.settle((offset, token), action, reveals, &self.options(), now);
        let is_next = reveals && queue.first() == Some(offset) && queue.reason(offset).is_none();
        if is_next && !w.seen.paused && queue.next_priority(&self.options()).is_none() {
            w.fail(format!("Q8: offset {offset} is visible and first, but cannot be delivered"));
        }
        w.commit();
        if w.seen.holding.remove(&(offset, token)) && (result.is_err() || !was_there) {
            w.fail(format!("Q5: the holder of offset {offset} cannot settle it"));
        }
        if is_ack && was_there && result.is_ok() {
            w.seen.acknowledged.insert(offset);
        }
    }
}

impl Model for QueueModel {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        let mut w = World { store: Store::new(self.rules), log: Vec::new(), seen: Seen::default() };
        w.store.open(&name(), PARTITION, self.fifo, (0, 0), w.now());
        if let Some(queue) = w.store.partition_mut(&name(), PARTITION) {
            queue.store_tally(Now::default());
        }
        w.commit();
        w
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        let (s, Some(queue)) = (&w.seen, w.store.partition(&name(), PARTITION)) else { return };
        out.extend((queue.cursor() < self.groups.len() as u64).then_some(Step::Index));
        if s.receives < self.receives && queue.next_priority(&self.options()).is_some() {
            out.extend([Step::Receive(1), Step::Receive(2)]);
            out.extend(s.lost.is_none().then_some(Step::ReceiveLost(1)));
        }
        out.extend((s.receives < self.receives && s.lost.is_some()).then_some(Step::Retry));
        for &(offset, token, deliveries) in &s.receipts {
            let grant = Grant { offset, token, deliveries, first_ms: 0, repeats: 0 };
            out.extend([Step::Acknowledge(grant), Step::Release(grant), Step::Reject(grant)]);
            out.extend(
                (self.visibility && s.holding.contains(&(offset, token))).then_some(Step::Reveal(grant)),
            );
        }
        out.extend((s.ticks < self.ticks).then_some(Step::Tick));
        out.extend((s.pauses < self.pauses).then_some(Step::TogglePause));
        out.extend((0..queue.cursor()).filter(|o| self.deletes && queue.contains(*o)).map(Step::Delete));
        match queue.current_move() {
            Some(begun) => out.extend(s.appended.contains(&begun.producer).then_some(Step::EndMove)),
            None => out.extend(queue.has_pending().then_some(Step::BeginMove)),
        }
        out.extend((0..).take(s.batches.len()).filter(|p| !s.appended.contains(p)).map(Step::Append));
        if s.failovers < self.failovers {
            out.extend([Step::FailOver(false), Step::FailOver(true)]);
        }
    }

    fn apply(&self, state: &World, step: Step) -> World {
        let (mut w, options, now) = (state.clone(), self.options(), state.now());
        let attempt = u64::from(w.seen.receives) + 1;
        let Some(queue) = w.store.partition_mut(&name(), PARTITION) else { return w };
        match step {
            Step::Index => {
                let offset = queue.cursor();
                let group = usize::try_from(offset).map_or(0, |i| self.groups[i]);
                queue.index(&[Message { offset, group, ..Message::default() }], 0, offset + 1, &options, now);
            }
            Step::Receive(max) => {
                let grants = self.receive(&mut w, max, attempt);
                self.deliver(&mut w, &grants);
            }
            Step::ReceiveLost(max) => {
                self.receive(&mut w, max, attempt);
                w.seen.lost = Some(attempt);
            }
            Step::Retry => {
                let attempt = w.seen.lost.take().unwrap_or(attempt);
                let grants = self.receive(&mut w, 1, attempt);
                self.deliver(&mut w, &grants);
            }
            Step::Acknowledge(grant) => self.settle(&mut w, grant, Action::Acknowledge),
            Step::Release(grant) => {
                self.settle(
                    &mut w,
                    grant,
                    Action::Release { delay_ms: None, error: None, not_started: false },
                );
            }
            Step::Reject(grant) => self.settle(&mut w, grant, Action::Reject { error: None }),
            Step::Reveal(grant) => self.settle(&mut w, grant, Action::Extend { lease_ms: Some(0) }),
            Step::TogglePause => {
                (w.seen.pauses, w.seen.paused) = (w.seen.pauses + 1, !w.seen.paused);
                if let Some(queue) = w.store.queue_mut(&name()) {
                    queue.set_paused(w.seen.paused);
                }
            }
            Step::Delete(offset) => {
                if queue.delete(offset, now, permit()).is_ok() {
                    w.commit();
                    w.seen.acknowledged.insert(offset);
                    if w.seen.dead.contains(&offset) {
                        w.fail(format!("Q6: offset {offset} is settled twice"));
                    }
                }
            }
            Step::Tick => {
                queue.advance(&options, Now { mono: now.mono + Duration::from_millis(LEASE_MS), ..now });
                w.seen.ticks += 1;
                w.seen.holding.clear();
            }
            Step::BeginMove => {
                let offsets: Vec<u64> = queue.pending(0, usize::MAX).iter().map(|m| m.offset).collect();
                let producer = i64::try_from(w.seen.batches.len()).unwrap_or(0);
                queue.begin_move(
                    Move { target: PARTITION, producer, sequence: 0, offsets: offsets.clone() },
                    now,
                );
                w.commit();
                w.seen.batches.push(offsets);
            }
            Step::Append(producer) => {
                w.seen.appended.insert(producer);
                for offset in usize::try_from(producer).map(|i| w.seen.batches[i].clone()).unwrap_or_default()
                {
                    if !w.seen.dead.insert(offset) || w.seen.acknowledged.contains(&offset) {
                        w.fail(format!("Q6: offset {offset} is settled twice"));
                    }
                }
            }
            Step::EndMove => {
                if let Some(begun) = queue.current_move().cloned() {
                    queue.end_move(&begun, true, now);
                }
            }
            Step::FailOver(snapshot) => {
                if snapshot {
                    w.commit();
                    w.log = w.store.snapshot(None, usize::MAX).0;
                }
                w.store = w.replayed(self.rules);
                w.seen.failovers += 1;
                if let Some(queue) = w.store.queue_mut(&name()) {
                    queue.set_paused(w.seen.paused && self.keep_pause);
                    queue.advance(&options, now);
                }
            }
        }
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        // The log matters only for what a replay makes of it.
        let durable = (w.seen.failovers < self.failovers).then(|| w.replayed(self.rules));
        Print::of(&(&w.store, durable, &w.seen))
    }

    fn violated(&self, w: &World) -> Option<String> {
        if w.seen.broken.is_some() {
            return w.seen.broken.clone();
        }
        let (s, queue) = (&w.seen, w.store.partition(&name(), PARTITION)?);
        let lost = (0..queue.cursor())
            .find(|o| !queue.contains(*o) && !s.acknowledged.contains(o) && !s.dead.contains(o));
        let counts = queue.counts();
        if [counts.accounted(), counts.tally.accepted] != [queue.cursor(); 2] {
            return Some(format!("Q9: the counts do not add up: {counts:?}"));
        }
        let waits_for_nothing = !s.paused && counts.available > 0 && counts.in_flight + counts.moving == 0;
        let stuck = waits_for_nothing && queue.next_priority(&self.options()).is_none();
        let lost = lost.map(|offset| format!("Q7: offset {offset} is lost"));
        lost.or_else(|| stuck.then(|| "Q8: no message can be delivered".to_owned()))
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}

/// The permit for a request to a queue that nothing guards.
#[expect(clippy::expect_used, reason = "the gate refuses nothing without protection or a hold")]
pub(crate) fn permit() -> gate::Permit {
    gate::Guard::default().permit(gate::Cause::Request).expect("nothing guards it")
}
