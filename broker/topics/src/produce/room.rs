//! Refuses writes to a queue that is at its length limit, and wakes the queues that must read new records at once.
//!
//! The broker that accepts a write from a client asks the queue's coordinator for its length. Far from the limit it admits some
//! more writes without asking. Brokers do not know of each other's writes, so each can exceed the limit by one request.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{deadline::Deadline, error::RequestError, full::queue_full};
use tidemill_queue::{ConsumerRoom, Length, Options, Vacancy};
use tidemill_types::GroupName;
use tokio::{sync::watch, time::Instant};

/// How long a broker relies on a length that it was told.
const VALIDITY: Duration = Duration::from_millis(200);
/// It admits this part of the room that is left without asking again, up to [`MAX_ALLOWANCE`].
const ALLOWANCE_DIVISOR: u64 = 4;
const MAX_ALLOWANCE: Length = Length { messages: 1_000, bytes: 4 << 20 };
/// Before a refusal, it waits this long for its own writes, which the coordinator may or may not have counted.
const OWN_WRITES: Duration = Duration::from_millis(250);
/// How long it waits instead while the queue's consumers have room.
const CONSUMER_WAIT: Duration = Duration::from_secs(5);
/// After the coordinator has not responded, its last report holds for this long. A write must not depend on it.
const PAUSE: Duration = Duration::from_secs(5);
/// A queue is woken this often while it gets writes. It keeps reading for longer than that.
const WAKE_INTERVAL: Duration = Duration::from_secs(10);

/// How writes reach the coordinators of queues, on this broker or another.
pub trait QueueCoordinators: Send + Sync {
    /// What counts against the queue's limits, including every write that had finished before the call.
    fn queue_length(self: Arc<Self>, queue: GroupName) -> BoxFuture<'static, Result<Measured, RequestError>>;

    /// Waits briefly until the queue differs from `seen`, and returns the value for the next call. The first call returns at once.
    fn queue_changed(self: Arc<Self>, queue: GroupName, seen: Option<u64>)
    -> BoxFuture<'static, Option<u64>>;

    /// Makes the queue read new records as they arrive, for a while.
    fn wake_queue(self: Arc<Self>, queue: GroupName);
}

/// What the coordinator reports about a queue with a limit. The order of the fields is the format between brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measured {
    /// What counts against the limits.
    pub length: Length,
    /// The room that the queue's consumers have.
    // The format leaves it out while it is empty, so it must stay the last field.
    #[serde(skip_serializing_if = "has_no_room", deserialize_with = "no_room_at_the_end")]
    pub consumers: ConsumerRoom,
}

fn has_no_room(consumers: &ConsumerRoom) -> bool {
    *consumers == ConsumerRoom::default()
}

fn no_room_at_the_end<'de, D: serde::Deserializer<'de>>(input: D) -> Result<ConsumerRoom, D::Error> {
    Ok(ConsumerRoom::deserialize(input).unwrap_or_default())
}

/// What this broker knows about the room in each queue with a limit.
pub struct Rooms {
    coordinators: Arc<dyn QueueCoordinators>,
    /// Both are by name and ID, so that a queue inherits nothing from an earlier one with its name.
    rooms: Mutex<BTreeMap<(GroupName, u64), Arc<Room>>>,
    woken: Mutex<BTreeMap<(GroupName, u64), Instant>>,
}

struct Room {
    /// Its holder decides, so writes are admitted in order.
    report: tokio::sync::Mutex<Report>,
    /// The writes that are admitted and not finished.
    writing: watch::Sender<Length>,
}

struct Report {
    allowance: Length,
    valid_until: Instant,
    /// Whether the latest write was refused.
    is_full: bool,
    /// Whether the coordinator has not responded.
    is_unknown: bool,
}

/// Messages that a queue has room for. Keep it until their write has finished.
pub struct RoomPermit {
    room: Arc<Room>,
    length: Length,
}

impl Drop for RoomPermit {
    fn drop(&mut self) {
        self.room.writing.send_modify(|writing| *writing = writing.minus(self.length));
    }
}

/// The messages of one write that a queue takes.
pub struct Demand {
    /// The queue's name.
    pub queue: GroupName,
    /// The queue's ID.
    pub queue_id: u64,
    /// The queue's length limit.
    pub limit: Length,
    /// The sizes of their bodies.
    pub sizes: Vec<u64>,
    /// Whether they wait for a delay, so that no consumer can take them now.
    pub is_delayed: bool,
}

impl Demand {
    /// A demand without messages.
    pub fn of(queue: &GroupName, options: &Options) -> Self {
        Self {
            queue: queue.clone(),
            queue_id: options.id,
            limit: options.length_limit(),
            sizes: Vec::new(),
            is_delayed: options.delay_ms > 0,
        }
    }

    fn total(&self) -> Length {
        Length { messages: self.sizes.len() as u64, bytes: self.sizes.iter().sum() }
    }
}

/// How a write that does not fit is treated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    /// It is admitted whole if its first message fits. Otherwise a large batch would never be.
    Whole,
    /// Each message is admitted if it fits.
    Each,
}

/// Decides about each message of `demand`, and returns what they take together.
fn decide(demand: &Demand, fit: Fit, mut room: Vacancy) -> (Vec<bool>, Length) {
    let (mut admitted, mut taken) = (Vec::with_capacity(demand.sizes.len()), Length::default());
    for bytes in &demand.sizes {
        let fits =
            admitted.first().copied().filter(|_| fit == Fit::Whole).unwrap_or_else(|| room.take(*bytes));
        if fits {
            taken = taken.plus(Length::of_one(*bytes));
        } else if room.consumers.expects_credit && admitted.first() == Some(&true) {
            break;
        }
        admitted.push(fits);
    }
    (admitted, taken)
}

impl Rooms {
    pub(super) fn new(coordinators: Arc<dyn QueueCoordinators>) -> Self {
        Self { coordinators, rooms: Mutex::default(), woken: Mutex::default() }
    }

    /// Forgets the queues that get no writes.
    pub fn sweep(&self) {
        let now = Instant::now();
        let is_recent =
            |room: &Room| room.report.try_lock().is_ok_and(|report| now < report.valid_until + PAUSE);
        self.rooms.lock().retain(|_, room| Arc::strong_count(room) > 1 || is_recent(room));
        self.woken.lock().retain(|_, at| now < *at + WAKE_INTERVAL);
    }

    pub(super) fn wake(&self, queue: &GroupName, queue_id: u64) {
        let (key, mut woken, now) = ((queue.clone(), queue_id), self.woken.lock(), Instant::now());
        if woken.get(&key).is_some_and(|at| now < *at + WAKE_INTERVAL) {
            return;
        }
        woken.insert(key, now);
        drop(woken);
        self.coordinators.clone().wake_queue(queue.clone());
    }

    /// Admits a write whole, or fails with `QUEUE_FULL` if one of the queues is full.
    pub(crate) fn admit_all<'a>(
        &'a self,
        demands: &'a [Demand],
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<Vec<RoomPermit>, RequestError>> {
        Box::pin(async move {
            let mut permits = Vec::with_capacity(demands.len());
            for demand in demands {
                let (admitted, permit) = self.admit(demand, Fit::Whole, deadline).await?;
                if admitted.contains(&false) {
                    return Err(queue_full(&demand.queue));
                }
                permits.push(permit);
            }
            Ok(permits)
        })
    }

    /// Returns for each message whether the queue has room for it. If consumers will make room for the later ones, it decides
    /// only about the first ones: write those, and ask again.
    pub fn admit_each<'a>(
        &'a self,
        demand: &'a Demand,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<(Vec<bool>, RoomPermit), RequestError>> {
        Box::pin(self.admit(demand, Fit::Each, deadline))
    }

    async fn admit(
        &self,
        demand: &Demand,
        fit: Fit,
        deadline: Deadline,
    ) -> Result<(Vec<bool>, RoomPermit), RequestError> {
        let admitted = deadline.bound(self.admit_to(self.room(demand), demand, fit)).await;
        admitted.map_err(|_| RequestError::deadline_not_written())
    }

    async fn admit_to(&self, room: Arc<Room>, demand: &Demand, fit: Fit) -> (Vec<bool>, RoomPermit) {
        let mut report = room.report.lock().await;
        let is_valid = Instant::now() < report.valid_until;
        let (admitted, length) = if is_valid && (report.is_unknown || demand.total().fits(report.allowance)) {
            let (admitted, length) = decide(demand, fit, Vacancy::without_consumers(report.allowance));
            report.allowance = report.allowance.minus(length);
            (admitted, length)
        } else {
            let left = self.find_room(&room, demand, fit).await;
            let assumed = if report.is_full { Length::default() } else { Length::UNLIMITED };
            let (admitted, length) = decide(demand, fit, left.unwrap_or(Vacancy::without_consumers(assumed)));
            *report = Report {
                allowance: left.map_or(assumed, |left| allowance(left.minus(length).waiting)),
                valid_until: Instant::now() + if left.is_some() { VALIDITY } else { PAUSE },
                is_full: admitted.last() == Some(&false),
                is_unknown: left.is_none(),
            };
            (admitted, length)
        };
        room.writing.send_modify(|writing| *writing = writing.plus(length));
        drop(report);
        (admitted, RoomPermit { room, length })
    }

    /// The room that is left after this broker's writes. `None` if the coordinator does not respond.
    async fn find_room(&self, room: &Room, demand: &Demand, fit: Fit) -> Option<Vacancy> {
        let (mut writes, start, mut has_waited) = (room.writing.subscribe(), Instant::now(), false);
        let mut seen = None;
        loop {
            let writing = *writes.borrow_and_update();
            let reported = self.ask(demand).await?;
            let left = reported.minus(writing);
            if !decide(demand, fit, left).0.contains(&false) || start.elapsed() >= CONSUMER_WAIT {
                return Some(left);
            }
            if writing != Length::default() && !std::mem::replace(&mut has_waited, true) {
                let finished =
                    async { writes.wait_for(|writing| *writing == Length::default()).await.is_ok() };
                let wait = if has_no_room(&reported.consumers) { OWN_WRITES } else { CONSUMER_WAIT };
                let _are_finished = tokio::time::timeout(wait, finished).await;
            } else if left.consumers.expects_credit {
                seen = self.coordinators.clone().queue_changed(demand.queue.clone(), seen).await;
            } else {
                return Some(left);
            }
        }
    }

    async fn ask(&self, demand: &Demand) -> Option<Vacancy> {
        match self.coordinators.clone().queue_length(demand.queue.clone()).await {
            Ok(Measured { length, consumers }) => Some(Vacancy {
                consumers: if demand.is_delayed { ConsumerRoom::default() } else { consumers },
                waiting: demand.limit.minus(length),
            }),
            Err(error) => {
                tracing::debug!(queue = %demand.queue, %error, "cannot ask for the length of a queue");
                None
            }
        }
    }

    fn room(&self, demand: &Demand) -> Arc<Room> {
        let new = || {
            let report = Report {
                allowance: Length::default(),
                valid_until: Instant::now(),
                is_full: false,
                is_unknown: false,
            };
            Arc::new(Room {
                report: tokio::sync::Mutex::new(report),
                writing: watch::Sender::new(Length::default()),
            })
        };
        self.rooms.lock().entry((demand.queue.clone(), demand.queue_id)).or_insert_with(new).clone()
    }
}

fn allowance(left: Length) -> Length {
    Length {
        messages: (left.messages / ALLOWANCE_DIVISOR).min(MAX_ALLOWANCE.messages),
        bytes: (left.bytes / ALLOWANCE_DIVISOR).min(MAX_ALLOWANCE.bytes),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// Reports a length, or does not respond, and counts the requests.
    struct Reported(Mutex<(Option<u64>, u32)>);

    impl QueueCoordinators for Reported {
        fn queue_length(self: Arc<Self>, _: GroupName) -> BoxFuture<'static, Result<Measured, RequestError>> {
            let mut state = self.0.lock();
            state.1 += 1;
            let length = state
                .0
                .map(|messages| Measured { length: Length { messages, bytes: 0 }, ..Measured::default() });
            std::future::ready(length.ok_or_else(RequestError::deadline)).boxed()
        }

        fn queue_changed(self: Arc<Self>, _: GroupName, _: Option<u64>) -> BoxFuture<'static, Option<u64>> {
            unreachable!("the queue has no consumers")
        }

        fn wake_queue(self: Arc<Self>, _: GroupName) {
            self.0.lock().1 += 1;
        }
    }

    fn rooms(length: u64) -> (Rooms, Arc<Reported>) {
        let reported = Arc::new(Reported(Mutex::new((Some(length), 0))));
        (Rooms::new(reported.clone()), reported)
    }

    fn demand(max_length: u64, messages: usize) -> Demand {
        let options = Options { max_length: Some(max_length), ..Options::default() };
        Demand { sizes: vec![1; messages], ..Demand::of(&GroupName::new("q").unwrap(), &options) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_queue_is_woken_even_if_an_earlier_one_with_its_name_just_was() {
        let ((rooms, reported), name) = (rooms(0), GroupName::new("q").unwrap());
        let wakes = [1, 1, 2, 2].map(|queue_id| {
            rooms.wake(&name, queue_id);
            reported.0.lock().1
        });
        assert_eq!(wakes, [1, 1, 2, 2]);
        tokio::time::advance(WAKE_INTERVAL).await;
        rooms.sweep();
        assert!(rooms.woken.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn unfinished_writes_count_against_the_limit() {
        let (rooms, _reported) = rooms(1);
        let (first, _writing) = rooms.admit_each(&demand(5, 3), Deadline::NONE).await.unwrap();
        let (second, _also_writing) = rooms.admit_each(&demand(5, 3), Deadline::NONE).await.unwrap();
        assert_eq!((first, second), (vec![true; 3], vec![true, false, false]));
        let refused = rooms.admit_all(&[demand(5, 3)], Deadline::NONE).await.err().unwrap();
        assert!(refused.is_length_limit());
    }

    #[tokio::test(start_paused = true)]
    async fn far_from_the_limit_few_writes_ask_and_none_depends_on_the_response() {
        let (rooms, reported) = rooms(0);
        for _ in 0..100 {
            rooms.admit_all(&[demand(1_000_000, 10)], Deadline::NONE).await.unwrap();
        }
        assert_eq!(reported.0.lock().1, 1);
        reported.0.lock().0 = None;
        for _ in 0..100 {
            rooms.admit_all(&[demand(1_000_000, 10)], Deadline::NONE).await.unwrap();
        }
        assert_eq!(reported.0.lock().1, 2);
    }
}
