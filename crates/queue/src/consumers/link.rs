//! A broker's side of consuming one queue: its consumers, their credit, and the messages that wait for their clients.

use std::collections::{BTreeMap, VecDeque};

use tidemill_types::SessionId;

use super::{
    ConsumerState, Granted, Held, Poll, Refusal, Role, Update, Updated, protocol::Positions,
    update::GIVE_BACK,
};
use crate::Action;

/// The most messages that are on their way to one consumer or wait for its client.
const WINDOW: u32 = 1_024;
/// Fewer are, if they would take more than this.
const WINDOW_BYTES: usize = 2 << 20;
/// A consumer with this much waiting takes no more. That happens when messages suddenly become larger.
const MAX_BUFFERED_BYTES: usize = 2 * WINDOW_BYTES;
/// Settlements in one update.
const MAX_SETTLEMENTS: usize = 50_000;
/// The link reports what it has received after so many leases, which keeps the queue's outbox short.
const MAX_UNREPORTED: u32 = 2 * WINDOW;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Flowing,
    /// It has returned a message, and takes none until the later ones have returned too. That keeps their order.
    RecallWanted,
    RecallSent,
    Ended(Refusal),
}

#[derive(Clone, Debug, Hash)]
struct Flow<T> {
    role: Role,
    phase: Phase,
    /// Whether an update has listed it.
    is_announced: bool,
    prefetch: u32,
    /// How many more messages its channel takes.
    cap: u32,
    /// Messages that its client has.
    unsettled: u32,
    /// What is left of the credit in the latest update.
    outstanding: u32,
    /// Messages that wait for its client, each with its size.
    buffer: VecDeque<(Held, usize, T)>,
    buffered_bytes: usize,
    /// How many messages the broker has memory for, on their way or in the buffer.
    affordable: u32,
}

impl<T> Flow<T> {
    /// How many more messages its client may have.
    fn room(&self) -> u32 {
        self.prefetch.saturating_sub(self.unsettled).min(self.cap)
    }

    fn credit(&self, window: u32) -> u32 {
        if self.phase != Phase::Flowing {
            return 0;
        }
        self.room()
            .min(window)
            .min(self.affordable)
            .saturating_sub(u32::try_from(self.buffer.len()).unwrap_or(u32::MAX))
    }

    fn recall(&mut self) {
        if self.phase == Phase::Flowing {
            self.phase = Phase::RecallWanted;
        }
    }

    fn give_back(&mut self, settlements: &mut VecDeque<(Held, Action)>) {
        self.buffered_bytes = 0;
        settlements.extend(self.buffer.drain(..).map(|(lease, ..)| (lease, GIVE_BACK)));
    }
}

/// The result of [`Link::take`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Taken<T> {
    /// The caller must [settle](Link::settle) it.
    Message(Held, T),
    /// No message waits, or the consumer may not have another.
    Nothing,
    /// The consumer has ended, and the link has forgotten it.
    Ended(Refusal),
}

/// The consumers of one broker session on one queue. `T` is the content of a message.
///
/// The driver sends one update at a time, and repeats it until it gets a response. Meanwhile it keeps one poll waiting. Each
/// change has a number: it is durable once [`Self::completed()`] has reached the value of [`Self::changes()`] after it.
#[derive(Clone, Debug, Hash)]
pub struct Link<T> {
    session: SessionId,
    flows: BTreeMap<u64, Flow<T>>,
    received: Positions,
    unreported: u32,
    settlements: VecDeque<(Held, Action)>,
    /// Messages that clients have, including those of cancelled consumers.
    unsettled: u64,
    /// The average size of recent messages, or 0.
    message_bytes: usize,
    changes: u64,
    completed: u64,
    /// The number of the update in flight, and the changes that it completes.
    sending: (u64, u64),
    updated: u64,
    recalls: u64,
    /// The change that asked for the last update.
    finished_at: Option<u64>,
    is_ended: bool,
}

impl<T> Link<T> {
    /// A link without consumers. A session may have only one link to a queue at a time.
    #[must_use]
    pub fn new(session: SessionId) -> Self {
        Self {
            session,
            flows: BTreeMap::new(),
            received: Positions::default(),
            unreported: 0,
            settlements: VecDeque::new(),
            unsettled: 0,
            message_bytes: 0,
            changes: 0,
            completed: 0,
            sending: (0, 0),
            updated: 0,
            recalls: 0,
            finished_at: None,
            is_ended: false,
        }
    }

    /// The number of the latest change.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The number of the latest change that the queue has stored, or that no longer matters because the link has ended.
    #[must_use]
    pub fn completed(&self) -> u64 {
        if self.is_ended { u64::MAX } else { self.completed }
    }

    /// Asks for an update although nothing has changed, as after [`Polled::NeedsUpdate`](crate::Polled::NeedsUpdate).
    pub fn resend(&mut self) {
        self.changes += 1;
    }

    /// Adds a consumer with an ID that the session has never used. `prefetch` limits its unsettled messages, and `cap` is as in
    /// [`Self::set_cap`]. `u32::MAX` is no limit.
    pub fn add(&mut self, id: u64, role: Role, prefetch: u32, cap: u32) {
        let flow = Flow {
            role,
            phase: if self.is_ended { Phase::Ended(Refusal::Deleted) } else { Phase::Flowing },
            is_announced: false,
            prefetch: if role == Role::Get { 1 } else { prefetch },
            cap,
            unsettled: 0,
            outstanding: 0,
            buffer: VecDeque::new(),
            buffered_bytes: 0,
            affordable: WINDOW,
        };
        self.flows.insert(id, flow);
        self.changes += 1;
    }

    /// Removes a consumer. What waits for its client returns to the queue, and what its client has stays leased.
    pub fn cancel(&mut self, id: u64) {
        let Some(mut flow) = self.flows.remove(&id) else { return };
        flow.give_back(&mut self.settlements);
        // The queue keeps nothing about a get that has its message.
        if flow.role != Role::Get || flow.unsettled == 0 {
            self.changes += 1;
        }
    }

    /// Ends a consumer, and keeps the reason for [`Self::take`].
    pub fn refuse(&mut self, id: u64, why: Refusal) {
        let Some(flow) = self.flows.get_mut(&id) else { return };
        if why != Refusal::Empty || !flow.buffer.is_empty() {
            self.changes += 1;
        }
        flow.give_back(&mut self.settlements);
        flow.phase = Phase::Ended(why);
    }

    /// Why a consumer has ended, if it has.
    #[must_use]
    pub fn refusal(&self, id: u64) -> Option<Refusal> {
        match self.flows.get(&id)?.phase {
            Phase::Ended(why) => Some(why),
            Phase::Flowing | Phase::RecallWanted | Phase::RecallSent => None,
        }
    }

    /// Changes how many unsettled messages a consumer may have.
    pub fn set_prefetch(&mut self, id: u64, prefetch: u32) {
        if let Some(flow) = self.flows.get_mut(&id).filter(|flow| flow.prefetch != prefetch) {
            flow.prefetch = prefetch;
            self.changes += 1;
        }
    }

    /// Sets how many more messages a consumer may take because of a limit that it shares with others.
    pub fn set_cap(&mut self, id: u64, cap: u32) {
        let window = self.window();
        let Some(flow) = self.flows.get_mut(&id) else { return };
        flow.cap = cap;
        if flow.credit(window) > flow.outstanding {
            self.changes += 1;
        }
    }

    /// Limits a consumer's credit to what waits for it and about `bytes` more. It can always have one message.
    pub fn limit_memory(&mut self, id: u64, bytes: usize) {
        if let Some(flow) = self.flows.get_mut(&id) {
            let messages = flow.buffer.len().saturating_add(bytes / self.message_bytes.max(1));
            flow.affordable = u32::try_from(messages).unwrap_or(WINDOW).clamp(1, WINDOW);
        }
    }

    /// Whether a consumer takes messages, and none waits for it.
    #[must_use]
    pub fn is_starved(&self, id: u64) -> bool {
        self.flows.get(&id).is_some_and(|flow| flow.phase == Phase::Flowing && flow.buffer.is_empty())
    }

    /// The consumer's next message. If it may not have another, those that wait for it return to the queue.
    pub fn take(&mut self, id: u64) -> Taken<T> {
        let window = self.window();
        let Some(flow) = self.flows.get_mut(&id) else { return Taken::Nothing };
        if let Phase::Ended(why) = flow.phase {
            self.flows.remove(&id);
            return Taken::Ended(why);
        }
        if flow.room() == 0 && !flow.buffer.is_empty() {
            flow.give_back(&mut self.settlements);
            flow.recall();
            self.changes += 1;
        }
        let Some((lease, bytes, message)) = flow.buffer.pop_front() else { return Taken::Nothing };
        flow.buffered_bytes -= bytes;
        flow.unsettled = flow.unsettled.saturating_add(1);
        if flow.cap != u32::MAX {
            flow.cap -= 1;
        }
        self.unsettled += 1;
        if flow.credit(window) > flow.outstanding.saturating_mul(2) {
            self.changes += 1;
        }
        Taken::Message(lease, message)
    }

    /// Settles a message that the consumer `id` has taken. Call it once for each.
    pub fn settle(&mut self, id: u64, lease: Held, action: Action) {
        if let Some(flow) = self.flows.get_mut(&id) {
            flow.unsettled = flow.unsettled.saturating_sub(1);
        }
        self.unsettled = self.unsettled.saturating_sub(1);
        if !self.is_ended {
            self.settlements.push_back((lease, action));
            self.changes += 1;
        }
    }

    /// The next update, unless nothing has changed. The previous one must be [complete](Self::complete).
    pub fn next_update(&mut self, number: u64) -> Option<Update> {
        if self.completed() >= self.changes {
            return None;
        }
        let (window, mut consumers, mut has_new) = (self.window(), Vec::new(), false);
        let mut windowed = Vec::new();
        for (id, flow) in self.flows.iter_mut().filter(|(_, flow)| !matches!(flow.phase, Phase::Ended(_))) {
            has_new |= !std::mem::replace(&mut flow.is_announced, true);
            flow.outstanding = flow.credit(window);
            let recall = flow.phase == Phase::RecallWanted;
            if recall {
                flow.phase = Phase::RecallSent;
            }
            if flow.room() > window.min(flow.affordable) || (recall && flow.room() > 0) {
                windowed.push(*id);
            }
            consumers.push(ConsumerState { id: *id, role: flow.role, credit: flow.outstanding, recall });
        }
        let count = self.settlements.len().min(MAX_SETTLEMENTS);
        let settlements = self.settlements.drain(..count).collect();
        self.sending = (number, if self.settlements.is_empty() { self.changes } else { self.completed });
        self.unreported = 0;
        let (received, is_last) = (self.received.clone(), self.finished_at == Some(self.changes));
        Some(Update {
            session: self.session,
            number,
            received,
            consumers,
            settlements,
            has_new,
            is_last,
            windowed,
        })
    }

    /// Applies the response to the latest update.
    pub fn complete(&mut self, updated: &Updated) {
        (self.updated, self.completed) = self.sending;
        for flow in self.flows.values_mut().filter(|flow| flow.phase == Phase::RecallSent) {
            flow.phase = Phase::Flowing;
            self.recalls += 1;
            self.changes += 1;
        }
        for (id, why) in &updated.refused {
            self.refuse(*id, *why);
        }
    }

    /// The next poll.
    #[must_use]
    pub fn poll(&self) -> Poll {
        Poll {
            session: self.session,
            updated: self.updated,
            received: self.received.clone(),
            recalls: self.recalls,
        }
    }

    /// Takes one lease of the response to `poll`. `message` is its size and content, or `None` if that cannot be read for now.
    /// Returns false if the response is outdated, so that the rest of it must be dropped too.
    pub fn accept(&mut self, poll: &Poll, granted: Granted, message: Option<(usize, T)>) -> bool {
        let Granted { consumer, lease, deliveries } = granted;
        if poll.recalls != self.recalls || self.is_ended {
            return false;
        }
        if self.received.covers(&lease) {
            return true;
        }
        self.received.advance(&lease);
        self.unreported += 1;
        match (self.flows.get_mut(&consumer), message) {
            // The next update gives the consumer its credit back.
            _ if deliveries.is_none() => {}
            (Some(flow), Some((bytes, message)))
                if flow.phase == Phase::Flowing && flow.buffered_bytes < MAX_BUFFERED_BYTES =>
            {
                flow.outstanding = flow.outstanding.saturating_sub(1);
                flow.buffered_bytes += bytes;
                flow.buffer.push_back((lease, bytes, message));
                let average = if self.message_bytes == 0 { bytes } else { self.message_bytes };
                self.message_bytes = (7 * average + bytes) / 8;
                self.changes += u64::from(self.unreported == MAX_UNREPORTED);
                return true;
            }
            (flow, _) => {
                if let Some(flow) = flow {
                    flow.recall();
                }
                self.settlements.push_back((lease, GIVE_BACK));
            }
        }
        self.changes += 1;
        true
    }

    /// Whether it has no consumer, no lease and nothing to send.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.flows.is_empty() && self.unsettled == 0 && self.completed() >= self.changes
    }

    /// Asks for the last update of an idle link. The queue stores its number, and so ignores every late copy of another.
    pub fn finish(&mut self) {
        self.changes += 1;
        self.finished_at = Some(self.changes);
    }

    /// Whether the last update is complete and nothing has happened since, so that the link can be dropped.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.is_idle() && self.finished_at == Some(self.changes)
    }

    /// Ends all consumers, because the queue or the session no longer exists.
    pub fn end(&mut self) {
        for flow in self.flows.values_mut() {
            flow.give_back(&mut self.settlements);
            flow.phase = Phase::Ended(Refusal::Deleted);
        }
        self.settlements.clear();
        self.is_ended = true;
    }

    fn window(&self) -> u32 {
        u32::try_from(WINDOW_BYTES / self.message_bytes.max(1)).unwrap_or(WINDOW).clamp(1, WINDOW)
    }
}
