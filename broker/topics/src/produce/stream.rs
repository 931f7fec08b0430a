//! Pipelined writes: one task per stream, and one future per partition that has writes in progress.

use std::{
    collections::{HashMap, VecDeque},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Map},
    stream::{BoxStream, FuturesUnordered},
};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Credit, Flow, Payload, ProduceEvent, ProduceFrame},
    error::RequestError,
    limits,
    memory::Charge,
    metadata::{Topic, name_of},
};
use tidemill_partition_log::{
    LogState, PartitionLog, ProduceError, ProduceHandle, ProduceOutcome, Reservation,
    producers::ExpiredProducer,
};
use tidemill_types::PartitionId;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    LengthCheck, RoomPermit, Writes,
    append::{Append, InFlight, Usage},
    enrolling::Enrolling,
    lane::{Frame, Item, Lane, State},
    read_ahead::ReadAhead,
    topic_cache::TopicCache,
};

/// Responses that wait for the client to read them.
const RESPONSES: usize = 16;

type Frames = BoxStream<'static, Result<ProduceFrame, RequestError>>;
type LogResult = Result<ProduceOutcome, ProduceError>;
/// The log's result, or a rejection before the frame reached the log.
type LaneResult = Result<LogResult, RequestError>;
type LogHandle = Map<ProduceHandle, fn(LogResult) -> LaneResult>;
type Reserving = BoxFuture<'static, Result<Reservation, ProduceError>>;
/// Whether the schemas allow storing a frame as a new one, and its room in queues.
type Admitted = Result<(bool, Vec<RoomPermit>), RequestError>;

impl Writes {
    /// Serves a produce stream until `frames` ends, the deadline passes or the broker stops. Every frame that was read gets a
    /// result first, unless the deadline passes. An error in `frames` ends the stream with that error.
    pub fn produce_stream(
        self: &Arc<Self>,
        ctx: RequestContext,
        frames: Frames,
    ) -> ReceiverStream<Result<ProduceEvent, RequestError>> {
        let (tx, rx) = mpsc::channel(RESPONSES);
        let streams = self.node.metrics().produce_streams.clone();
        streams.inc();
        let session = Session {
            in_flight: InFlight::new(self),
            unread: ReadAhead::new(self.node.pools().waiting_requests.empty(ctx.holder.as_ref())),
            credit: self.node.memory().stream_credit(self.node.config().stream_credit_bytes),
            writes: self.clone(),
            ctx,
            tx,
            topics: TopicCache::default(),
            lanes: HashMap::new(),
            heads: FuturesUnordered::new(),
            blocked: None,
            admitting: None,
            permits: Vec::new(),
            enrolling: Enrolling::default(),
            frames_in_flight: 0,
            results: Vec::new(),
        };
        tokio::spawn(async move {
            session.serve(frames).await;
            streams.dec();
        });
        ReceiverStream::new(rx)
    }
}

/// The handle of a lane's first frame.
struct Head {
    id: PartitionId,
    handle: LogHandle,
}

impl Future for Head {
    type Output = (PartitionId, LaneResult);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.handle.poll_unpin(cx).map(|result| (self.id, result))
    }
}

/// A valid frame that needs room: first in its partition's credit, then in the broker's budget.
struct Validated {
    correlation: u64,
    topic: Topic,
    id: PartitionId,
    log: Arc<PartitionLog>,
    append: Append,
}

/// A frame whose partition is joining a transaction.
enum Held {
    Unchecked(Validated),
    /// The coordinator has confirmed it.
    Enrolled(Validated),
    Failed(Topic, PartitionId, Frame, RequestError),
}

/// Why no further frame is processed.
enum Blocked {
    Credit(Validated),
    Budget(Validated, Reserving),
}

struct Session {
    writes: Arc<Writes>,
    ctx: RequestContext,
    tx: mpsc::Sender<Result<ProduceEvent, RequestError>>,
    topics: TopicCache,
    lanes: HashMap<PartitionId, (Topic, Lane<LogHandle, LaneResult>)>,
    heads: FuturesUnordered<Head>,
    blocked: Option<Blocked>,
    /// A frame that waits for its topic's schemas, or for room in its queues. No further frame is processed meanwhile.
    admitting: Option<(Validated, BoxFuture<'static, Admitted>)>,
    /// The room that unfinished frames have in queues, by correlation.
    permits: Vec<(u64, Vec<RoomPermit>)>,
    enrolling: Enrolling<Held>,
    /// What the client may send ahead. It waits in `unread` while the stream is blocked.
    credit: Charge,
    unread: ReadAhead,
    in_flight: InFlight,
    frames_in_flight: usize,
    results: Vec<(u64, Result<ProduceOutcome, RequestError>)>,
}

impl Session {
    async fn serve(mut self, mut frames: Frames) {
        let config = self.writes.node.config();
        let credit = Credit {
            stream_bytes: self.credit.bytes() as u64,
            partition_bytes: config.partition_credit_bytes,
        };
        if self.tx.send(Ok(ProduceEvent::Credit(credit))).await.is_err() {
            return;
        }
        let stopping = self.writes.node.stopping().clone();
        let passed = self.ctx.deadline.wait();
        tokio::pin!(passed);
        // How the stream ends once every frame that was read has its result.
        let mut end: Option<Result<(), RequestError>> = None;
        let error = loop {
            self.collect_ready();
            while self.has_room()
                && let Some(frame) = self.unread.pop()
            {
                self.accept(frame);
            }
            if !self.flush().await {
                // The client is gone. Submitted writes continue without it.
                return;
            }
            match end.take_if(|_| self.frames_in_flight == 0 && self.unread.is_empty()) {
                Some(Ok(())) => return,
                Some(Err(error)) => break error,
                None => {}
            }
            let read = end.is_none() && !self.unread.is_full();
            tokio::select! {
                () = &mut passed => break RequestError::deadline_unknown(),
                () = stopping.cancelled(), if end.is_none() => end = Some(Err(RequestError::stopping())),
                () = self.tx.closed() => return,
                Some((id, result)) = self.heads.next(), if !self.heads.is_empty() => self.head_done(id, result),
                Some((result, frames)) = self.enrolling.next(), if self.enrolling.is_waiting() => self.enrolled(&result, frames),
                room = reserved(&mut self.blocked) => {
                    if let Some(Blocked::Budget(frame, _)) = self.blocked.take() {
                        self.submit(frame, room);
                    }
                }
                result = admitted(&mut self.admitting), if self.blocked.is_none() => self.admission_done(result),
                frame = frames.next(), if read => match frame {
                    Some(Ok(frame)) if self.has_room() => self.accept(frame),
                    Some(Ok(frame)) => {
                        if let Err(error) = self.unread.push(frame, self.credit.bytes()) {
                            // This frees what the transport has received.
                            (frames, end) = (futures::stream::empty().boxed(), Some(Err(error)));
                        }
                    }
                    Some(Err(error)) => end = Some(Err(error)),
                    None => end = Some(Ok(())),
                },
            }
        };
        let _gone = self.tx.send(Err(error)).await;
    }

    /// Whether another frame can be processed.
    fn has_room(&self) -> bool {
        self.blocked.is_none()
            && self.admitting.is_none()
            && self.in_flight.bytes() < self.writes.node.config().stream_credit_bytes
            && self.frames_in_flight < limits::MAX_FRAMES_IN_FLIGHT
    }

    /// Takes every result that is ready, so that they share one response.
    fn collect_ready(&mut self) {
        while let Some(Some((id, result))) = self.heads.next().now_or_never() {
            self.head_done(id, result);
        }
        if let Some(Blocked::Credit(frame)) = self.blocked.take_if(|b| matches!(b, Blocked::Credit(_))) {
            self.admit(frame);
        }
        while self.blocked.is_none()
            && let Some(held) = self.enrolling.pop_ready()
        {
            self.route(held);
        }
    }

    /// Sends the collected results. Returns false if the client is gone.
    async fn flush(&mut self) -> bool {
        while !self.results.is_empty() {
            let rest = self.results.split_off(self.results.len().min(limits::MAX_RESULTS));
            let results = std::mem::replace(&mut self.results, rest);
            if self.tx.send(Ok(ProduceEvent::Results(results))).await.is_err() {
                return false;
            }
        }
        true
    }

    fn accept(&mut self, f: ProduceFrame) {
        let usage = Usage {
            bytes: f.batches.len() as u64,
            records: 0,
            arrived: Instant::now(),
            is_queued: false,
            is_outdated: false,
        };
        let frame = Frame { correlation: f.correlation, usage };
        self.in_flight.add(usage.bytes);
        self.frames_in_flight += 1;
        let found = authorize(&self.ctx, Permission::Write, Resource::Topic(&f.topic))
            .and_then(|()| self.topics.get(&self.writes, &f.topic)?.with_id(f.topic_id))
            .and_then(|topic| topic.partition(f.partition).map(|id| (topic, id)));
        let (topic, id) = match found {
            Ok(found) => found,
            // Without a partition there is no order to keep.
            Err(error) => return self.finish(frame, Err(error)),
        };
        match self.validate(&topic, id, f, usage.arrived) {
            Ok((log, append)) => {
                let mut frame = Validated { correlation: frame.correlation, topic, id, log, append };
                if frame.topic.schemas.is_some() || !frame.append.demands.is_empty() {
                    let decision = self.admission(&mut frame);
                    self.admitting = Some((frame, decision));
                } else if self.enrolling.is_waiting() || frame.append.transaction().is_some() {
                    self.route(Held::Unchecked(frame));
                } else {
                    self.admit(frame);
                }
            }
            Err(error) => self.route(Held::Failed(topic, id, frame, error)),
        }
    }

    fn admission(&self, frame: &mut Validated) -> BoxFuture<'static, Admitted> {
        let (writes, ctx) = (self.writes.clone(), self.ctx.clone());
        let (topic, log) = (frame.topic.clone(), frame.log.clone());
        let (batches, demands) = (frame.append.batches.clone(), std::mem::take(&mut frame.append.demands));
        Box::pin(async move {
            let allows_new =
                topic.schemas.is_none() || writes.check_batch_schemas(&ctx, (&topic, &log), &batches).await?;
            Ok((allows_new, writes.rooms.admit_all(&demands, ctx.deadline).await?))
        })
    }

    fn admission_done(&mut self, result: Admitted) {
        let Some((mut frame, _)) = self.admitting.take() else { return };
        match result {
            Ok((allows_new, permits)) => {
                frame.append.allows_new &= allows_new;
                self.permits.extend((!permits.is_empty()).then_some((frame.correlation, permits)));
                self.route(Held::Unchecked(frame));
            }
            Err(error) => {
                let failed = Frame { correlation: frame.correlation, usage: frame.append.usage };
                self.route(Held::Failed(frame.topic, frame.id, failed, error));
            }
        }
    }

    /// Passes a frame on, unless its partition is joining a transaction or has to join one first.
    fn route(&mut self, held: Held) {
        let (Held::Unchecked(Validated { id, .. })
        | Held::Enrolled(Validated { id, .. })
        | Held::Failed(_, id, ..)) = held;
        if let Some(queue) = self.enrolling.queue(id) {
            return queue.push_back(held);
        }
        match held {
            Held::Unchecked(frame) => match frame
                .append
                .transaction()
                .filter(|p| !self.writes.transactions.is_enrolled(&self.ctx, &frame.log, *p))
            {
                Some(producer) => {
                    let (writes, ctx, log) = (self.writes.clone(), self.ctx.clone(), frame.log.clone());
                    let enrol = async move {
                        writes.transactions.enrol_partition(&ctx, &log, producer, Flow::Implicit).await
                    };
                    self.enrolling.start(id, Held::Unchecked(frame), enrol);
                }
                None => self.admit(frame),
            },
            Held::Enrolled(frame) => self.admit(frame),
            Held::Failed(topic, id, frame, error) => self.push(&topic, id, frame, State::Done(Err(error))),
        }
    }

    /// Applies the coordinator's response to the first frame, and to the others of the same transaction and log.
    fn enrolled(&mut self, result: &Result<(), RequestError>, frames: VecDeque<Held>) {
        let subject = |frame: &Validated| (frame.append.transaction(), frame.log.epoch());
        let mut first = None;
        let decide = |held| match (held, result) {
            (Held::Unchecked(f), _) if *first.get_or_insert(subject(&f)) != subject(&f) => Held::Unchecked(f),
            (Held::Unchecked(f), Ok(())) => Held::Enrolled(f),
            (Held::Unchecked(f), Err(error)) => Held::Failed(
                f.topic,
                f.id,
                Frame { correlation: f.correlation, usage: f.append.usage },
                error.clone(),
            ),
            (other, _) => other,
        };
        self.enrolling.resume(frames.into_iter().map(decide).collect());
    }

    fn validate(
        &self,
        topic: &Topic,
        id: PartitionId,
        f: ProduceFrame,
        arrived: Instant,
    ) -> Result<(Arc<PartitionLog>, Append), RequestError> {
        let log = self.writes.ownership.log(topic, id, f.epoch)?;
        // Frames may wait for a takeover, so that they keep their order, but they must leave credit for other partitions.
        if log.state() == LogState::Recovering && self.in_flight.bytes() > self.credit.bytes() as u64 / 2 {
            return Err(RequestError::opening(&name_of(topic, id)));
        }
        let payload = Payload::Batches(f.batches);
        let append = Append::validate(&self.writes, &self.ctx, topic, payload, arrived, LengthCheck::Needed)?;
        Ok((log, Append { routed_over: f.routed_over, ..append }))
    }

    /// Submits a frame if the partition's credit and the broker's budget have room, and blocks on it otherwise.
    fn admit(&mut self, frame: Validated) {
        let used = self.lanes.get(&frame.id).map_or(0, |(_, lane)| lane.bytes());
        if used > 0 && used + frame.append.usage.bytes > self.writes.node.config().partition_credit_bytes {
            self.blocked = Some(Blocked::Credit(frame));
            return;
        }
        let mut reserving: Reserving = Box::pin(frame.append.reserve(&frame.log));
        match (&mut reserving).now_or_never() {
            Some(room) => self.submit(frame, room),
            None => self.blocked = Some(Blocked::Budget(frame, reserving)),
        }
    }

    fn submit(&mut self, frame: Validated, room: Result<Reservation, ProduceError>) {
        let Validated { correlation, topic, id, log, append } = frame;
        let mut frame = Frame { correlation, usage: append.usage };
        let submit = |room| append.submit(&self.writes, (&topic, &log), room, ExpiredProducer::Refuse);
        let state = match room.map(submit) {
            Ok(Ok((handle, usage))) => {
                frame.usage = usage;
                State::Waiting(handle.map(Ok as fn(LogResult) -> LaneResult))
            }
            Ok(Err(error)) => State::Done(Err(error)),
            Err(e) => State::Done(Ok(Err(e))),
        };
        self.push(&topic, id, frame, state);
    }

    fn push(&mut self, topic: &Topic, id: PartitionId, frame: Frame, state: State<LogHandle, LaneResult>) {
        let mut completed = Vec::new();
        let (_, lane) = self.lanes.entry(id).or_insert_with(|| (topic.clone(), Lane::default()));
        let head = lane.push(Item { frame, state }, &mut |f, r| completed.push((f, r)));
        self.lane_advanced(id, head, completed);
    }

    fn head_done(&mut self, id: PartitionId, result: LaneResult) {
        let mut completed = Vec::new();
        let Some((_, lane)) = self.lanes.get_mut(&id) else { return };
        let head = lane.done(result, &mut |f, r| completed.push((f, r)));
        self.lane_advanced(id, head, completed);
    }

    fn lane_advanced(
        &mut self,
        id: PartitionId,
        head: Option<LogHandle>,
        completed: Vec<(Frame, LaneResult)>,
    ) {
        self.heads.extend(head.map(|handle| Head { id, handle }));
        let Some((topic, lane)) = self.lanes.get(&id) else { return };
        let topic = topic.clone();
        if lane.is_idle() {
            self.lanes.remove(&id);
        }
        if completed.is_empty() {
            return;
        }
        let meter = self.writes.direct_meter(&self.ctx, &topic);
        for (frame, result) in completed {
            let result = result.and_then(|r| self.writes.append_result((&topic, id), frame.usage, r));
            frame.usage.count(&meter, &result);
            self.finish(frame, result);
        }
    }

    fn finish(&mut self, frame: Frame, result: Result<ProduceOutcome, RequestError>) {
        self.in_flight.remove(frame.usage.bytes);
        self.frames_in_flight -= 1;
        if let Some(i) = self.permits.iter().position(|(correlation, _)| *correlation == frame.correlation) {
            self.permits.remove(i);
        }
        self.writes.count_append(result.as_ref().ok().map(|outcome| (frame.usage, outcome)));
        self.results.push((frame.correlation, result));
    }
}

/// Resolves when the schemas and queues have decided about the frame that waits for them, and never without one.
async fn admitted(admitting: &mut Option<(Validated, BoxFuture<'static, Admitted>)>) -> Admitted {
    match admitting {
        Some((_, decision)) => decision.await,
        None => std::future::pending().await,
    }
}

/// Resolves when the blocked frame gets its share of the budget. It never resolves in any other state.
async fn reserved(blocked: &mut Option<Blocked>) -> Result<Reservation, ProduceError> {
    match blocked {
        Some(Blocked::Budget(_, reserving)) => reserving.await,
        _ => std::future::pending().await,
    }
}
