//! A queue whose settings change, whose messages are purged or truncated, and which is deleted and created again.
//!
//! It runs the production state machine with one worker, which settles each message at once. [`crate::queue`] covers leases.

use std::time::Duration;

use tidemill_queue::{Action, EarlierLimits, GrantRequest, Message, Now, Options, Record, Rules, Store};
use tidemill_types::{GroupName, PartitionId, TopicId};

use crate::{explore::Model, hash::Print};

const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: 0 };
/// Time passes in steps of the time to live that a change sets.
const TTL_MS: u64 = 1_000;

/// The scope of an exploration.
#[derive(Clone, Debug)]
pub struct ChangesModel {
    /// Whether each record passes the filter.
    pub records: Vec<bool>,
    /// How often time passes.
    pub ticks: u8,
    /// Whether the queue can get a time to live and a lower delivery limit.
    pub tightens: bool,
    /// Purges, truncations and deletions of the queue, together.
    pub removals: u8,
    /// The rules of the state machine.
    pub rules: Rules,
    /// Whether a change stores the limits that it replaces.
    pub keep_limits: bool,
    /// Whether the coordinator drops the state of another queue with the same name.
    pub check_identity: bool,
}

impl Default for ChangesModel {
    fn default() -> Self {
        Self {
            records: vec![true, true],
            ticks: 1,
            tightens: true,
            removals: 0,
            rules: Rules::default(),
            keep_limits: true,
            check_identity: true,
        }
    }
}

/// One step.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The next record is appended.
    Send,
    /// The coordinator follows the log start and reads the next record, and stores that later.
    Read,
    /// The worker receives a message. With `true` it acknowledges it, and otherwise it releases it.
    Work(bool),
    /// Time passes.
    Tick,
    /// The queue gets a time to live and a lower delivery limit.
    Tighten,
    /// The queue is purged.
    Purge,
    /// The topic loses all its records.
    Truncate,
    /// The queue is deleted and created again, with its first settings.
    Recreate,
    /// Another coordinator replays the log; with `true`, the old one wrote a snapshot first.
    FailOver(bool),
}

/// The coordinator, its log, and what the world has seen.
#[derive(Clone)]
pub struct World {
    store: Store,
    log: Vec<Record>,
    options: Options,
    seen: Seen,
}

#[derive(Clone, Default, Hash)]
struct Seen {
    sent: Vec<Sent>,
    ticks: u8,
    /// The tick at which the settings changed.
    tightened: Option<u8>,
    removals: u8,
    failed_over: bool,
    log_start: u64,
    queue: Lifetime,
    broken: Option<String>,
}

/// A record, and the limits at its send.
#[derive(Clone, Copy, Hash)]
struct Sent {
    time_ms: i64,
    ttl_ms: Option<u64>,
    max_deliveries: Option<u32>,
    deliveries: u32,
}

/// What has happened since the queue was created.
#[derive(Clone, Copy, Default, Hash)]
struct Lifetime {
    id: u64,
    start: u64,
    acknowledged: u64,
    purged_to: u64,
}

#[expect(clippy::expect_used, reason = "a constant")]
fn name() -> GroupName {
    GroupName::new("q").expect("a valid name")
}

fn first_options() -> Options {
    Options { max_deliveries: Some(2), ..Options::default() }
}

impl World {
    /// A change of settings takes a millisecond.
    fn now(&self) -> Now {
        let ms = TTL_MS * u64::from(self.seen.ticks) + u64::from(self.seen.tightened.is_some());
        Now { mono: Duration::from_millis(ms), wall_ms: ms.cast_signed(), jump: None }
    }

    fn end(&self) -> u64 {
        self.seen.sent.len() as u64
    }

    fn commit(&mut self) {
        self.log.extend(self.store.drain(&name()));
    }

    fn replayed(&self, rules: Rules) -> Store {
        let mut store = Store::new(rules);
        self.log.iter().cloned().for_each(|record| store.replay(record));
        store.start(self.now());
        store
    }

    fn holds(&self, offset: u64) -> bool {
        self.store.partition(&name(), PARTITION).is_some_and(|queue| queue.contains(offset))
    }

    /// Returns the offset that was acknowledged.
    fn work(&mut self, succeeds: bool) -> Option<u64> {
        let (request, now) =
            (GrantRequest { max: 1, lease_ms: TTL_MS, attempt: 1, spread_groups: false }, self.now());
        let (_, grant) = self.store.queue_mut(&name())?.receive(request, &self.options, now).pop()?;
        self.seen.sent.get_mut(usize::try_from(grant.offset).ok()?)?.deliveries += 1;
        let release = Action::Release { delay_ms: None, error: None, not_started: false };
        let action = if succeeds { Action::Acknowledge } else { release };
        let queue = self.store.partition_mut(&name(), PARTITION)?;
        if let Err(error) = queue.settle((grant.offset, grant.token), action, false, &self.options, now) {
            self.seen.broken =
                Some(format!("Q5: the holder of offset {} cannot settle it: {error}", grant.offset));
        }
        self.seen.queue.acknowledged += u64::from(succeeds);
        succeeds.then_some(grant.offset)
    }

    /// Checks the messages that the queue has dropped since `before`.
    fn check_drops(&mut self, before: &Self, acknowledged: Option<u64>) {
        let now_ms = self.now().wall_ms;
        let early = (0..).zip(&self.seen.sent).find(|&(offset, sent)| {
            let expired = sent.ttl_ms.is_some_and(|ttl_ms| now_ms - sent.time_ms >= ttl_ms.cast_signed());
            let spent = sent.max_deliveries.is_some_and(|max| sent.deliveries >= max);
            before.holds(offset) && !self.holds(offset) && acknowledged != Some(offset) && !expired && !spent
        });
        if let Some((offset, _)) = early {
            self.seen.broken = Some(format!("Q11: offset {offset} is dropped before the limits of its send"));
        }
    }
}

impl ChangesModel {
    fn create(&self, w: &mut World) {
        let (id, start, now) = (w.seen.queue.id + 1, w.seen.log_start, w.now());
        w.seen.queue = Lifetime { id, start, ..Lifetime::default() };
        w.options = first_options();
        for sent in &mut w.seen.sent {
            *sent = Sent { ttl_ms: None, max_deliveries: w.options.max_deliveries, deliveries: 0, ..*sent };
        }
        if self.check_identity && w.store.belongs_to_another(&name(), id) {
            w.log.extend(w.store.close(&name(), PARTITION));
        }
        w.store.open(&name(), PARTITION, false, (start, 0), now);
        if let Some(queue) = w.store.partition_mut(&name(), PARTITION) {
            queue.identify(id, now);
            queue.store_tally(now);
        }
        w.commit();
    }
}

impl Model for ChangesModel {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        let (store, options) = (Store::new(self.rules), first_options());
        let mut w = World { store, log: Vec::new(), options, seen: Seen::default() };
        self.create(&mut w);
        w
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        let (s, Some(queue)) = (&w.seen, w.store.partition(&name(), PARTITION)) else { return };
        out.extend((s.sent.len() < self.records.len()).then_some(Step::Send));
        out.extend((queue.cursor() < w.end()).then_some(Step::Read));
        if queue.next_priority(&w.options).is_some() {
            out.extend([Step::Work(true), Step::Work(false)]);
        }
        out.extend((s.ticks < self.ticks).then_some(Step::Tick));
        out.extend((self.tightens && s.tightened.is_none()).then_some(Step::Tighten));
        if s.removals < self.removals {
            out.extend([Step::Purge, Step::Truncate, Step::Recreate]);
        }
        if !s.failed_over {
            out.extend([Step::FailOver(false), Step::FailOver(true)]);
        }
    }

    fn apply(&self, state: &World, step: Step) -> World {
        let (mut w, options, now, end) = (state.clone(), &state.options, state.now(), state.end());
        w.seen.removals += u8::from(matches!(step, Step::Purge | Step::Truncate | Step::Recreate));
        w.seen.ticks += u8::from(matches!(step, Step::Tick));
        let later = w.now();
        let Some(queue) = w.store.partition_mut(&name(), PARTITION) else { return w };
        match step {
            Step::Send => {
                let (ttl_ms, max_deliveries) = (options.ttl_ms, options.max_deliveries);
                w.seen.sent.push(Sent { time_ms: now.wall_ms, ttl_ms, max_deliveries, deliveries: 0 });
            }
            Step::Read => {
                queue.trim(w.seen.log_start, now);
                let offset = queue.cursor();
                let next =
                    usize::try_from(offset).ok().and_then(|i| w.seen.sent.get(i).zip(self.records.get(i)));
                match next {
                    Some((sent, true)) => {
                        let message = Message { offset, ..Message::default() };
                        queue.index(&[message], sent.time_ms, offset + 1, options, now);
                    }
                    Some((sent, false)) => {
                        queue.index_filtered(&[], &[offset], sent.time_ms, offset + 1, options, now);
                    }
                    None => {}
                }
            }
            Step::Work(succeeds) => {
                let acknowledged = w.work(succeeds);
                w.commit();
                w.check_drops(state, acknowledged);
            }
            Step::Tick => {
                queue.advance(options, later);
                w.commit();
                w.check_drops(state, None);
            }
            Step::Tighten => {
                let strict = Options { ttl_ms: Some(TTL_MS), max_deliveries: Some(1), ..Options::default() };
                let earlier = EarlierLimits::after_change(options, &strict, now.wall_ms);
                w.options =
                    Options { earlier: earlier.filter(|_| self.keep_limits).unwrap_or_default(), ..strict };
                w.seen.tightened = Some(w.seen.ticks);
            }
            Step::Purge => {
                queue.purge(end, now, crate::queue::permit());
                w.commit();
                w.seen.queue.purged_to = end;
            }
            Step::Truncate => w.seen.log_start = end,
            Step::Recreate => self.create(&mut w),
            Step::FailOver(snapshot) => {
                if snapshot {
                    w.commit();
                    w.log = w.store.snapshot(None, usize::MAX).0;
                }
                w.store = w.replayed(self.rules);
                w.seen.failed_over = true;
            }
        }
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        // The log matters only for what a replay makes of it.
        let durable = (!w.seen.failed_over).then(|| w.replayed(self.rules));
        Print::of(&(&w.store, durable, w.options.ttl_ms, &w.seen))
    }

    fn violated(&self, w: &World) -> Option<String> {
        let (lifetime, queue) = (w.seen.queue, w.store.partition(&name(), PARTITION)?);
        let counts = queue.counts();
        let adds_up = || {
            [counts.accounted(), counts.tally.accepted] == [queue.cursor() - lifetime.start; 2]
                && counts.tally.explained() == counts.totals.dropped
                && counts.totals.acknowledged == lifetime.acknowledged
        };
        if queue.queue_id() != lifetime.id {
            Some("Q12: the queue has the state of an earlier one".to_owned())
        } else if !adds_up() {
            Some(format!("Q9: the counts do not add up: {counts:?}"))
        } else if queue.first().unwrap_or(queue.cursor()) < lifetime.purged_to {
            Some("Q3: a purged message can be delivered".to_owned())
        } else {
            w.seen.broken.clone()
        }
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
