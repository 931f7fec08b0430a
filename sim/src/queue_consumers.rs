//! Consumers of a queue: the production state machines of the queue and of one broker's link, with channels that open and
//! close, late copies of updates, polls whose responses are slow, failovers, and the end of the broker's session.
//!
//! Each channel has one consumer. Events are stored before a response leaves.

use std::collections::BTreeSet;

use tidemill_queue::{
    Action, Granted, Held, Link, Message, Now, Options, Poll, Polled, Record, Role, Rules, Store, Taken,
    Update,
};
use tidemill_types::{GroupName, PartitionId, SessionId, TopicId};

use crate::{explore::Model, hash::Print};

const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: 0 };
const REQUEUE: Action = Action::Release { delay_ms: None, error: None, not_started: false };

/// The scope of an exploration.
#[derive(Clone, Debug)]
pub struct ConsumersModel {
    /// Messages in the queue.
    pub messages: u64,
    /// Channels, which open one after the other and may overlap.
    pub channels: u64,
    /// The prefetch of each consumer.
    pub prefetch: u32,
    /// Updates of which a copy arrives later.
    pub late_copies: u8,
    /// Failovers.
    pub failovers: u8,
    /// Whether the coordinator answers the next poll before it arrives (K5).
    pub polls_ahead: bool,
    /// The rules of the state machine.
    pub rules: Rules,
}

impl Default for ConsumersModel {
    fn default() -> Self {
        Self {
            messages: 2,
            channels: 1,
            prefetch: 1,
            late_copies: 1,
            failovers: 1,
            polls_ahead: false,
            rules: Rules::default(),
        }
    }
}

/// One step.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The next channel opens, and starts its consumer.
    Open,
    /// A channel closes.
    Close(u64),
    /// A channel hands a message to its client.
    Take(u64),
    /// The client of a channel acknowledges a message.
    Acknowledge(u64, Held),
    /// The link sends an update and gets the response. With `true`, a copy of it is delayed.
    Update(bool),
    /// That copy arrives.
    LateCopy,
    /// The coordinator answers a poll.
    Poll,
    /// It answers the poll that follows if the link accepts the whole response.
    PollAhead,
    /// That response reaches the link.
    Accept,
    /// Another coordinator replays the log; with `true`, the old one wrote a snapshot first.
    FailOver(bool),
    /// The broker's session ends, and the coordinator learns of that.
    EndSession,
}

/// The coordinator, its log, and the broker.
#[derive(Clone)]
pub struct World {
    store: Store,
    log: Vec<Record>,
    broker: Broker,
}

#[derive(Clone, Hash)]
struct Broker {
    link: Link<()>,
    opened: u64,
    open: BTreeSet<u64>,
    /// The channels that the link has told about a message.
    signalled: BTreeSet<u64>,
    /// What the clients have, each with its channel.
    held: BTreeSet<(u64, Held)>,
    acknowledged: BTreeSet<u64>,
    updates: u64,
    late_copies: u8,
    delayed: Option<Update>,
    polled: Option<(Poll, Vec<Granted>)>,
    /// The poll that the coordinator expects next, with the leases that it has read for it.
    ahead: Option<(Poll, Vec<Granted>)>,
    failovers: u8,
    has_session: bool,
    broken: Option<String>,
}

#[expect(clippy::expect_used, reason = "a constant")]
fn name() -> GroupName {
    GroupName::new("q").expect("a valid name")
}

impl World {
    fn commit(&mut self) {
        self.log.extend(self.store.drain(&name()));
    }

    fn replayed(&self, rules: Rules) -> Store {
        let mut store = Store::new(rules);
        self.log.iter().cloned().for_each(|record| store.replay(record));
        store.start(Now::default());
        store
    }

    /// Whether the queue has stored every change of the link.
    fn is_settled(&self) -> bool {
        self.broker.link.completed() >= self.broker.link.changes()
    }

    /// The response that a poll would get now. The link polls only after its first update.
    fn poll(&self) -> Option<Polled> {
        let queue = self.store.queue(&name()).filter(|_| self.broker.updates > 0)?;
        let poll = self.broker.link.poll();
        match &self.broker.ahead {
            Some((expected, leases)) if expected.has_position_of(&poll) && !leases.is_empty() => {
                Some(Polled::Leases(leases.clone()))
            }
            _ => queue.poll(&poll, usize::MAX),
        }
    }

    /// The leases after those that were read for the expected poll.
    fn poll_ahead(&self) -> Option<Vec<Granted>> {
        let (mut poll, read) = self.broker.ahead.clone()?;
        poll.advance(&read);
        match self.store.queue(&name())?.poll(&poll, usize::MAX)? {
            Polled::Leases(leases) => Some(leases),
            Polled::NeedsUpdate => None,
        }
    }

    fn take(&mut self, channel: u64) {
        let b = &mut self.broker;
        let Taken::Message(lease, ()) = b.link.take(channel) else {
            b.signalled.remove(&channel);
            return;
        };
        if b.held.iter().any(|(_, other)| other.offset == lease.offset) {
            b.broken = Some(format!("Q1: offset {} is delivered inside a lease", lease.offset));
        } else if b.acknowledged.contains(&lease.offset) {
            b.broken = Some(format!("Q3: offset {} is delivered after it was settled", lease.offset));
        }
        b.held.insert((channel, lease));
    }

    fn close(&mut self, channel: u64) {
        let b = &mut self.broker;
        for (_, lease) in b.held.iter().filter(|(holder, _)| *holder == channel) {
            b.link.settle(channel, *lease, REQUEUE);
        }
        b.held.retain(|(holder, _)| *holder != channel);
        b.link.cancel(channel);
        b.open.remove(&channel);
        b.signalled.remove(&channel);
    }
}

impl Model for ConsumersModel {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        let broker = Broker {
            link: Link::new(SessionId(1)),
            opened: 0,
            open: BTreeSet::new(),
            signalled: BTreeSet::new(),
            held: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            updates: 0,
            late_copies: 0,
            delayed: None,
            polled: None,
            ahead: None,
            failovers: 0,
            has_session: true,
            broken: None,
        };
        let (mut w, now) = (World { store: Store::new(self.rules), log: Vec::new(), broker }, Now::default());
        w.store.open(&name(), PARTITION, false, (0, 0), now);
        if let Some(queue) = w.store.partition_mut(&name(), PARTITION) {
            let messages: Vec<_> =
                (0..self.messages).map(|offset| Message { offset, ..Message::default() }).collect();
            queue.store_tally(now);
            queue.index(&messages, 0, self.messages, &Options::default(), now);
        }
        w.commit();
        w
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        let b = &w.broker;
        if b.failovers < self.failovers {
            out.extend([Step::FailOver(false), Step::FailOver(true)]);
        }
        // A coordinator refuses the updates of a session that has ended.
        if !b.has_session {
            return;
        }
        out.push(Step::EndSession);
        out.extend((b.opened < self.channels).then_some(Step::Open));
        out.extend(b.open.iter().copied().map(Step::Close));
        out.extend(b.signalled.iter().copied().map(Step::Take));
        out.extend(b.held.iter().map(|(channel, lease)| Step::Acknowledge(*channel, *lease)));
        if !w.is_settled() {
            out.push(Step::Update(false));
            out.extend(
                (b.late_copies < self.late_copies && b.delayed.is_none()).then_some(Step::Update(true)),
            );
        }
        out.extend(b.delayed.is_some().then_some(Step::LateCopy));
        out.extend(w.poll_ahead().map(|_| Step::PollAhead));
        if b.polled.is_some() {
            out.push(Step::Accept);
        } else if w.poll().is_some_and(|polled| polled != Polled::NeedsUpdate || w.is_settled()) {
            out.push(Step::Poll);
        }
    }

    fn apply(&self, state: &World, step: Step) -> World {
        let (mut w, options, now) = (state.clone(), Options::default(), Now::default());
        let (b, Some(queue)) = (&mut w.broker, w.store.queue_mut(&name())) else { return state.clone() };
        match step {
            Step::Open => {
                b.opened += 1;
                b.open.insert(b.opened);
                b.link.add(
                    b.opened,
                    Role::Consumer { priority: 0, exclusive: false },
                    self.prefetch,
                    u32::MAX,
                );
            }
            Step::Close(channel) => w.close(channel),
            Step::Take(channel) => w.take(channel),
            Step::Acknowledge(channel, lease) => {
                b.held.remove(&(channel, lease));
                b.acknowledged.insert(lease.offset);
                b.link.settle(channel, lease, Action::Acknowledge);
            }
            Step::Update(is_copied) => {
                b.updates += 1;
                if let Some(update) = b.link.next_update(b.updates) {
                    b.link.complete(&queue.update(&update, 0, &options, now));
                    if is_copied {
                        b.late_copies += 1;
                        b.delayed = Some(update);
                    }
                }
            }
            Step::LateCopy => {
                if let Some(update) = b.delayed.take() {
                    queue.update(&update, 0, &options, now);
                }
            }
            Step::Poll => match state.poll() {
                Some(Polled::Leases(leases)) => {
                    let mut next = b.link.poll();
                    next.advance(&leases);
                    b.ahead = self.polls_ahead.then_some((next, Vec::new()));
                    b.polled = Some((b.link.poll(), leases));
                }
                Some(Polled::NeedsUpdate) | None => b.link.resend(),
            },
            Step::PollAhead => {
                if let Some((_, read)) = &mut b.ahead {
                    read.extend(state.poll_ahead().unwrap_or_default());
                }
            }
            Step::Accept => {
                if let Some((poll, leases)) = b.polled.take() {
                    for granted in leases {
                        b.link.accept(&poll, granted, Some((1, ())));
                        b.signalled.extend(b.open.get(&granted.consumer));
                    }
                }
            }
            Step::FailOver(snapshot) => {
                b.failovers += 1;
                b.ahead = None;
                if snapshot {
                    w.log = w.store.snapshot(None, usize::MAX).0;
                }
                w.store = w.replayed(self.rules);
            }
            Step::EndSession => {
                queue.end_sessions(&BTreeSet::new(), 0, &options, now);
                // Nothing of the broker matters any more.
                (b.link, b.has_session, b.delayed, b.polled) = (Link::new(SessionId(1)), false, None, None);
                (b.opened, b.updates, b.late_copies) = (0, 0, 0);
                b.ahead = None;
                b.open.clear();
                b.signalled.clear();
                b.held.clear();
            }
        }
        w.commit();
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        // The log matters only for what a replay makes of it.
        let durable = (w.broker.failovers < self.failovers).then(|| w.replayed(self.rules));
        Print::of(&(&w.store, durable, &w.broker))
    }

    fn violated(&self, w: &World) -> Option<String> {
        let b = &w.broker;
        if b.broken.is_some() {
            return b.broken.clone();
        }
        let (queue, partition) = (w.store.queue(&name())?, w.store.partition(&name(), PARTITION)?);
        let (counts, allowed) = (partition.counts(), u64::from(self.prefetch) * b.open.len() as u64);
        let is_quiet = w.is_settled() && b.polled.is_none() && w.poll().is_none();
        let why = if counts.accounted() != self.messages {
            "Q9: the counts do not add up"
        } else if (0..self.messages).any(|o| !partition.contains(o) && !b.acknowledged.contains(&o)) {
            "Q7: a message is lost"
        } else if counts.in_flight < b.held.len() as u64 {
            "Q5: a client has a message without a lease"
        } else if w.is_settled() && (counts.in_flight > allowed || queue.consumer_count() != b.open.len()) {
            "Q13: a lease or a consumer has outlived its channel"
        } else if is_quiet && counts.available > 0 && counts.in_flight < allowed {
            "Q8: a consumer has room, and a message waits"
        } else {
            return None;
        };
        Some(format!("{why}: {counts:?}"))
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
