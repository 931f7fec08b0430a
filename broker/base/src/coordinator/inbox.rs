//! The operations that wait for a coordinator, and the requests that are parked at it.

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use tidemill_group::Now;
use tokio::sync::mpsc;

use super::machine::Effects;
use crate::error::RequestError;

/// Operations that may wait for one coordinator. More are rejected.
pub(super) const QUEUE: usize = 4_096;
/// Operations in one entry.
const ENTRY_OPERATIONS: usize = 1_024;
/// An entry takes no further operation once it has this many bytes.
const ENTRY_BYTES: usize = 2 << 20;

/// Sends an operation's response once its records are durable, or else the error.
pub(super) type Reply = Box<dyn FnOnce(Option<RequestError>) + Send>;
pub(super) type Apply<M, E> = Box<dyn FnOnce(&mut M, Now) -> (E, Reply) + Send>;

/// A request that waits for a condition on the state `M`.
pub(super) trait Waiter<M>: Send {
    /// Returns the response if the condition holds.
    fn check(&mut self, machine: &M) -> Option<Reply>;

    /// Whether the caller has stopped waiting.
    fn is_abandoned(&self) -> bool;

    /// Whether it stays parked after a response.
    fn repeats(&self) -> bool {
        false
    }
}

/// An operation that waits for a condition, and is applied in the entry that makes it true.
pub(super) struct Deferred<M, E> {
    pub(super) is_ready: Box<dyn Fn(&M) -> bool + Send>,
    pub(super) apply: Apply<M, E>,
    /// The coordinator sets it to apply the operation, and the caller to withdraw it. The first one decides. It is gone if the
    /// caller is.
    pub(super) claimed: Weak<AtomicBool>,
}

impl<M, E> Deferred<M, E> {
    fn is_withdrawn(&self) -> bool {
        self.claimed.upgrade().is_none_or(|claimed| claimed.load(Ordering::Acquire))
    }

    /// `None` if the caller has withdrawn it.
    fn claim(self) -> Option<Apply<M, E>> {
        let was_claimed = self.claimed.upgrade()?.swap(true, Ordering::AcqRel);
        (!was_claimed).then_some(self.apply)
    }
}

pub(super) enum Operation<M, E: Effects> {
    Apply(Apply<M, E>),
    Defer(E::Key, Deferred<M, E>),
    Park(E::Key, Box<dyn Waiter<M>>),
}

/// Applied operations that share one entry, which must be durable before they get their responses.
#[derive(Default)]
pub(super) struct Entry<E> {
    pub(super) effects: E,
    pub(super) replies: Vec<Reply>,
    operations: usize,
}

impl<E> From<E> for Entry<E> {
    fn from(effects: E) -> Self {
        Self { effects, replies: Vec::new(), operations: 0 }
    }
}

pub(super) struct Inbox<M, E: Effects> {
    pub(super) queue: mpsc::Receiver<Operation<M, E>>,
    parked: HashMap<E::Key, Vec<Box<dyn Waiter<M>>>>,
    deferred: HashMap<E::Key, VecDeque<Deferred<M, E>>>,
}

impl<M, E: Effects> Inbox<M, E> {
    pub(super) fn new(queue: mpsc::Receiver<Operation<M, E>>) -> Self {
        Self { queue, parked: HashMap::new(), deferred: HashMap::new() }
    }

    /// Applies `first` and the operations queued after it, as many as fit one entry. One operation is never split.
    pub(super) fn run(&mut self, first: Operation<M, E>, machine: &mut M, now: impl Fn() -> Now) -> Entry<E> {
        let (mut entry, mut bytes) = (Entry::<E>::default(), 0);
        let mut next = Some(first);
        while let Some(operation) = next {
            bytes += self.add(operation, &mut entry, machine, now());
            let room = entry.operations < ENTRY_OPERATIONS && bytes < ENTRY_BYTES;
            next = if room { self.queue.try_recv().ok() } else { None };
        }
        entry
    }

    /// Adds one operation to `entry`, and returns the size of its records.
    pub(super) fn add(
        &mut self,
        operation: Operation<M, E>,
        entry: &mut Entry<E>,
        machine: &mut M,
        now: Now,
    ) -> usize {
        entry.operations += 1;
        let apply = match operation {
            Operation::Apply(apply) => Some(apply),
            Operation::Defer(_, deferred) if (deferred.is_ready)(machine) => deferred.claim(),
            Operation::Defer(key, deferred) => {
                self.deferred.entry(key).or_default().push_back(deferred);
                None
            }
            Operation::Park(key, mut waiter) => {
                if waiter.check(machine).map(|reply| entry.replies.push(reply)).is_none() || waiter.repeats()
                {
                    self.parked.entry(key).or_default().push(waiter);
                }
                None
            }
        };
        let Some(apply) = apply else { return 0 };
        let (effects, reply) = apply(machine, now);
        let bytes = effects.size();
        entry.effects.merge(effects);
        entry.replies.push(reply);
        bytes
    }

    /// Applies one entry's worth of queued operations unless `left` is 0, and subtracts their number from it.
    pub(super) fn run_some(
        &mut self,
        left: &mut usize,
        machine: &mut M,
        now: impl Fn() -> Now,
    ) -> Option<Entry<E>> {
        let first = if *left > 0 { self.queue.try_recv().ok()? } else { return None };
        let entry = self.run(first, machine, now);
        *left = left.saturating_sub(entry.operations);
        Some(entry)
    }

    /// Adds to `entry` the deferred operations whose conditions it has made true. Those of a key are applied in the order of
    /// their arrival, up to the first that is not ready, so the cost does not depend on how many wait.
    pub(super) fn resume(&mut self, entry: &mut Entry<E>, machine: &mut M, now: impl Fn() -> Now) {
        if self.deferred.is_empty() {
            return;
        }
        let mut resumed = E::default();
        for key in entry.effects.touched() {
            let Some(waiting) = self.deferred.get_mut(key) else { continue };
            while waiting.front().is_some_and(|first| first.is_withdrawn() || (first.is_ready)(machine)) {
                if let Some(apply) = waiting.pop_front().and_then(Deferred::claim) {
                    let (effects, reply) = apply(machine, now());
                    resumed.merge(effects);
                    entry.replies.push(reply);
                }
            }
        }
        entry.effects.merge(resumed);
    }

    /// Adds to `entry` the responses of the parked requests whose conditions it has made true.
    pub(super) fn wake(&mut self, entry: &mut Entry<E>, machine: &M) {
        for key in entry.effects.touched() {
            let Some(waiters) = self.parked.get_mut(key) else { continue };
            waiters.retain_mut(|w| {
                w.check(machine).map(|reply| entry.replies.push(reply)).is_none() || w.repeats()
            });
        }
    }

    /// Forgets parked requests and deferred operations whose callers are gone.
    pub(super) fn sweep(&mut self) {
        self.parked.retain(|_, waiters| {
            waiters.retain(|w| !w.is_abandoned());
            !waiters.is_empty()
        });
        self.deferred.retain(|_, waiting| {
            waiting.retain(|deferred| !deferred.is_withdrawn());
            !waiting.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidemill_group::{Coordinator, Effects, Heartbeat, Join, MemberId, Settings, Subscription};
    use tidemill_types::GroupName;

    use super::*;

    const SESSION_MS: u32 = 1_000;

    fn at(ms: u64) -> Now {
        Now { mono: Duration::from_millis(ms), wall_ms: 0, jump: None }
    }

    fn group() -> GroupName {
        GroupName::new("g").unwrap()
    }

    fn member() -> MemberId {
        "m".into()
    }

    fn nothing() -> Operation<Coordinator, Effects> {
        Operation::Apply(Box::new(|_, _| (Effects::default(), Box::new(|_| {}))))
    }

    /// A coordinator with one member, and the epoch of that.
    fn coordinator() -> (Coordinator, u64) {
        let mut c = Coordinator::new(Settings::default());
        let join = Join {
            group: group(),
            member: member(),
            incarnation: 0,
            attempt: 0,
            instance: None,
            client: String::new(),
            subscription: Subscription {
                topics: [tidemill_types::TopicName::new("t").unwrap()].into(),
                pattern: None,
            },
            session_ms: Some(SESSION_MS),
            rebalance_ms: None,
            zone: None,
            resume: None,
        };
        let epoch = c.join(join, at(0)).answer.unwrap().epoch;
        (c, epoch)
    }

    /// Waits until the member is no longer in the group.
    struct Gone {
        abandoned: bool,
    }

    impl Waiter<Coordinator> for Gone {
        fn check(&mut self, c: &Coordinator) -> Option<Reply> {
            c.assignment(&group(), &member()).is_none().then(|| Box::new(|_| {}) as Reply)
        }

        fn is_abandoned(&self) -> bool {
            self.abandoned
        }
    }

    #[test]
    fn a_parked_request_gets_its_response_with_the_entry_that_satisfies_it() {
        let (mut c, _) = coordinator();
        let mut inbox: Inbox<Coordinator, Effects> = Inbox::new(mpsc::channel(1).1);
        let park = |abandoned| Operation::Park((group(), member()), Box::new(Gone { abandoned }));
        for abandoned in [false, true] {
            assert!(inbox.run(park(abandoned), &mut c, || at(0)).replies.is_empty());
        }
        inbox.sweep();
        let mut entry = Entry::from(c.expire_members(at(3 * u64::from(SESSION_MS))));
        inbox.wake(&mut entry, &c);
        assert_eq!(entry.replies.len(), 1, "the abandoned request is forgotten");
        assert_eq!(inbox.run(park(false), &mut c, || at(0)).replies.len(), 1, "its condition holds already");
        inbox.sweep();
        assert!(inbox.parked.is_empty());
    }

    /// A member whose heartbeat waits behind very many commits is not taken for dead.
    #[test]
    fn everybody_who_has_spoken_is_heard() {
        let (mut c, epoch) = coordinator();
        let (tx, rx) = mpsc::channel(QUEUE);
        for _ in 1..QUEUE {
            tx.try_send(nothing()).ok().unwrap();
        }
        let beat = Heartbeat {
            group: group(),
            member: member(),
            epoch,
            revision: 0,
            owned: None,
            subscription: None,
            report: None,
            zone: None,
        };
        tx.try_send(Operation::Apply(Box::new(move |c: &mut Coordinator, now| {
            assert!(c.heartbeat(beat, now).answer.is_ok());
            (Effects::default(), Box::new(|_| {}))
        })))
        .ok()
        .unwrap();
        let (mut inbox, mut entries) = (Inbox::new(rx), 0);
        let now = at(u64::from(SESSION_MS) + 1);
        let mut left = inbox.queue.len();
        while inbox.run_some(&mut left, &mut c, || now).is_some() {
            entries += 1;
            // There is always another one.
            tx.try_send(nothing()).ok().unwrap();
        }
        assert_eq!((entries, inbox.queue.len()), (4, 4));
        assert!(c.expire_members(now).is_empty(), "it was heard in time");
        assert!(!c.expire_members(at(3 * u64::from(SESSION_MS))).is_empty());
    }
}
