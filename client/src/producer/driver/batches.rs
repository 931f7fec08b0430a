//! Taking closed batches out of the partitions, producer ids, time-outs, and decided batches.

use std::sync::atomic::Ordering;

use tidemill_proto::v1;
use tidemill_types::ErrorCode;
use tokio::{sync::oneshot, time::Instant};

use super::{Driver, Found, Lane, Seat, Timer, lane::Todo};
use crate::{
    ClientError,
    call::rpc,
    producer::{
        NotDelivered,
        accumulator::{Body, Identity},
        counters::Counting,
        delivery::BatchState,
        outcome::{self, Fate},
    },
};

impl Driver {
    /// Looks at the partitions that were announced, and at all open batches under memory pressure.
    pub(super) fn take_announced(&mut self) {
        // First: whoever ran out of memory has announced its batches before.
        let pressure = self.shared.pressure.swap(false, Ordering::AcqRel);
        let announced = std::mem::take(&mut *self.shared.announced.lock());
        for lane in announced {
            self.seat(lane);
            self.seats[lane].partition.acc.lock().announced = false;
            self.collect(lane);
        }
        if pressure {
            self.end_lingering();
        }
    }

    /// Makes seats up to this lane.
    pub(super) fn seat(&mut self, lane: usize) {
        if lane < self.seats.len() {
            return;
        }
        let all = self.shared.partitions.lock();
        let config = &self.shared.config;
        for partition in all.iter().skip(self.seats.len()) {
            self.seats.push(Seat {
                partition: partition.clone(),
                lane: Lane::new(config.idempotent, config.max_in_flight, !config.outcome_timeout.is_zero()),
                route: None,
                stale: None,
                asking: false,
                not_before: None,
                queued: None,
                deadline_armed: false,
                linger_armed: false,
                identity_asked: false,
                identity_attempt: 0,
                spent_identity: None,
                has_unknown: false,
            });
        }
    }

    /// Takes what is closed and sees to the linger timer of what is open.
    pub(super) fn collect(&mut self, lane: usize) {
        let seat = &mut self.seats[lane];
        let (closed, since) = {
            let mut acc = seat.partition.acc.lock();
            (std::mem::take(&mut acc.closed), acc.lingers_since())
        };
        for batch in closed {
            let deadline = batch.born + self.shared.config.delivery_timeout;
            if !std::mem::replace(&mut seat.deadline_armed, true) {
                self.timers.at(deadline, Timer::Deadline(lane));
            }
            seat.lane.push(batch, deadline);
        }
        if let Some(since) = since {
            self.linger(lane, since);
        }
        self.want_identity(lane);
        self.report(lane);
        self.offer(lane);
    }

    /// Closes every open batch.
    pub(super) fn close_all(&mut self) {
        let count = self.shared.partitions.lock().len();
        self.seat(count.saturating_sub(1));
        for lane in 0..self.seats.len() {
            self.seats[lane].partition.acc.lock().close();
            self.collect(lane);
        }
    }

    /// Decides every batch now, wherever it stands.
    pub(super) fn abandon_all(&mut self, code: Option<ErrorCode>) {
        let count = self.shared.partitions.lock().len();
        self.seat(count.saturating_sub(1));
        for lane in 0..self.seats.len() {
            let seat = &mut self.seats[lane];
            let closed = {
                let mut acc = seat.partition.acc.lock();
                acc.close();
                std::mem::take(&mut acc.closed)
            };
            for batch in closed {
                let deadline = batch.born;
                seat.lane.push(batch, deadline);
            }
            seat.lane.abandon(code);
            self.report(lane);
        }
    }

    /// Fails every undecided batch, and makes sure that no late response to one is taken for that of a later batch.
    pub(super) fn discard(&mut self) {
        self.abandon_all(None);
        for link in self.links.iter_mut().filter(|link| !link.unanswered.is_empty()) {
            link.cut();
        }
        let config = &self.shared.config;
        for seat in &mut self.seats {
            seat.lane = Lane::new(config.idempotent, config.max_in_flight, !config.outcome_timeout.is_zero());
            seat.queued = None;
        }
    }

    /// Answers when what is undecided now is decided.
    pub(super) fn when_decided(&self, done: oneshot::Sender<()>) {
        let waiting: Vec<_> =
            self.seats.iter().flat_map(|s| s.lane.undecided()).map(|b| b.state.clone()).collect();
        tokio::spawn(async move {
            BatchState::all_decided(waiting).await;
            let _ = done.send(());
        });
    }

    pub(super) fn deadline(&mut self, lane: usize, now: Instant) {
        // From here on it has a time-out of its own.
        self.close_held(lane);
        let seat = &mut self.seats[lane];
        let (todo, next) = seat.lane.expire(now);
        seat.deadline_armed = next.is_some();
        if let Some(next) = next {
            // Batches that are past it stay only until their answers come.
            let floor = now + self.shared.config.linger.max(std::time::Duration::from_millis(1));
            self.timers.at(next.max(floor), Timer::Deadline(lane));
        }
        self.act(lane, &todo);
    }

    /// Does what the lane asks for after an answer, a time-out or a cut.
    pub(super) fn act(&mut self, lane: usize, todo: &Todo) {
        // Only the coordinator can tell a fenced transactional producer from one whose transaction timed out, or give it a new epoch.
        let transactional = self.shared.transactional;
        if todo.fenced && !transactional {
            self.fence();
        }
        let seat = &mut self.seats[lane];
        if let Some(why) = &todo.spent {
            let mut acc = seat.partition.acc.lock();
            // It shares the fate of those that it waited behind.
            acc.close_held();
            if !transactional {
                if let Identity::Known { id, epoch } = acc.identity {
                    seat.spent_identity = Some((id, epoch));
                }
                acc.identity = Identity::Wanted;
            }
            let closed = std::mem::take(&mut acc.closed);
            drop(acc);
            for batch in closed {
                match batch.body {
                    Body::Sealed(_) => seat.lane.reject(batch, why),
                    Body::Raw(_) | Body::Refused(_) => {
                        let deadline = batch.born + self.shared.config.delivery_timeout;
                        seat.lane.push(batch, deadline);
                    }
                }
            }
            if !seat.lane.is_empty() && !std::mem::replace(&mut seat.deadline_armed, true) {
                // Fires early and finds the right time.
                self.timers.at(Instant::now() + self.shared.config.linger, Timer::Deadline(lane));
            }
        }
        self.report(lane);
        self.want_identity(lane);
        if todo.again {
            self.again(lane);
        } else {
            self.offer(lane);
        }
        self.release(lane);
    }

    /// Asks what became of batches that were given up in doubt.
    fn inquire(&mut self, lane: usize) {
        let deadline = Instant::now() + self.shared.config.outcome_timeout;
        for (ordinal, doubt) in std::mem::take(&mut self.seats[lane].lane.questions) {
            let (client, partition) = (self.client.clone(), self.seats[lane].partition.clone());
            self.questions.spawn(async move {
                let found = outcome::ask(
                    &client,
                    (&partition.topic, partition.topic_id),
                    partition.index,
                    doubt,
                    deadline,
                )
                .await;
                Found::Fate(lane, ordinal, found)
            });
        }
    }

    pub(super) fn fate_found(&mut self, lane: usize, ordinal: u64, found: Result<Fate, ClientError>) {
        let fate = found
            .inspect_err(|error| tracing::debug!(%error, "cannot determine the outcome of a batch"))
            .ok();
        self.seats[lane].lane.found(ordinal, fate);
        self.report(lane);
        self.want_identity(lane);
        self.release(lane);
    }

    /// Tells the handles and gives the memory back.
    fn report(&mut self, lane: usize) {
        self.inquire(lane);
        let counting = &self.shared.counting;
        let seat = &mut self.seats[lane];
        for mut d in seat.lane.decided.drain(..) {
            if let Err(error) = &mut d.outcome
                && d.batch.routing.in_doubt
            {
                error.kind = NotDelivered::Unknown;
            }
            seat.has_unknown |= d.outcome.as_ref().is_err_and(|e| e.kind == NotDelivered::Unknown);
            let counter = match &d.outcome {
                Ok(_) => &counting.acked,
                Err(e) if e.kind == NotDelivered::Unknown => &counting.unknown,
                Err(_) => &counting.not_written,
            };
            Counting::add(counter, u64::from(d.batch.count.unsigned_abs()));
            if self.shared.transactional
                && let Err(e) = &d.outcome
            {
                self.shared.failure.lock().get_or_insert_with(|| e.clone());
            }
            // In this order: whoever waits for the memory of a batch sees that it failed before it sends more.
            d.batch.state.resolve(d.outcome);
            self.shared.memory.release(&seat.partition.share, d.batch.reserved);
        }
    }

    /// Asks for a producer id for a partition that needs one, once its last batches with the old one are decided.
    ///
    /// If an old batch may still arrive, it asks for the next epoch of the same id. The first write with that epoch fences
    /// the old batch, which could otherwise be stored after later records.
    pub(super) fn want_identity(&mut self, lane: usize) {
        let seat = &mut self.seats[lane];
        let wanted = seat.partition.acc.lock().identity == Identity::Wanted;
        if !wanted || seat.identity_asked || seat.lane.is_spent() || seat.lane.is_inquiring() {
            return;
        }
        seat.identity_asked = true;
        let previous = seat.spent_identity.filter(|_| seat.has_unknown);
        let (producer_id, epoch) =
            (previous.map(|(id, _)| id), previous.map_or(0, |(_, epoch)| epoch.into()));
        let client = self.client.clone();
        self.questions.spawn(async move {
            let request = v1::InitProducerRequest { producer_id, epoch };
            let answer = client.call_any("get a producer id", rpc!(producer.init_producer(request))).await;
            Found::Identity(lane, answer)
        });
    }

    pub(super) fn identity_found(
        &mut self,
        lane: usize,
        result: Result<v1::InitProducerResponse, ClientError>,
    ) {
        let backoff = self.client.backoff();
        let seat = &mut self.seats[lane];
        let good = result.and_then(|r| match i16::try_from(r.epoch) {
            Ok(epoch) if r.producer_id >= 0 && epoch >= 0 => Ok((r.producer_id, epoch)),
            _ => Err(ClientError::new(
                tidemill_types::ErrorCode::Internal,
                "the broker returned an invalid producer id",
            )),
        });
        match good {
            Ok((id, epoch)) => {
                seat.identity_asked = false;
                seat.identity_attempt = 0;
                seat.spent_identity = None;
                let partition = seat.partition.clone();
                let mut acc = partition.acc.lock();
                let mut closed = std::mem::take(&mut acc.closed);
                acc.adopt(id, epoch, seat.lane.batches_mut().chain(closed.iter_mut()));
                acc.closed = closed;
                drop(acc);
                self.collect(lane);
            }
            // Only new records ask again.
            Err(e) if e.is_access_denied() => {
                let todo = seat.lane.give_up(&e);
                self.act(lane, &todo);
                self.seats[lane].identity_asked = false;
                if !self.seats[lane].lane.is_empty() {
                    self.want_identity(lane);
                }
            }
            Err(e) => {
                seat.lane.no_route(e);
                // Batches wait until their delivery time-out, the question is asked on.
                let pause = backoff.delay(seat.identity_attempt);
                seat.identity_attempt += 1;
                self.timers.at(Instant::now() + pause, Timer::Identity(lane));
            }
        }
    }
}
