//! One fetch: many partitions, one size limit, and a long poll.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use prometheus_client::metrics::gauge::Gauge;
use tidemill_broker_base::{
    access::{Patience, Permission, ReadTurn, RequestContext, Resource, Work, authorize},
    api::{FetchPartition, FetchRequest, FetchResponse, FetchedPartition},
    deadline::Deadline,
    error::RequestError,
    limits,
    memory::ResponseCharge,
    metadata::LastTopic,
    peers::Forwarded,
    routing::{Call, Remote, Serve},
};
use tidemill_partition_log::Lag;
use tidemill_record::Limits;
use tidemill_runtime::{bulk, work};

use super::{
    FetchSession, Reads, Rotation, SessionKey, group_recipient,
    items::{Item, ReadOptions},
    read::{self, Cutoff},
    records,
    room::Room,
};

/// How often a long poll that already holds data checks whether others need its memory.
const PRESSURE_CHECK: Duration = Duration::from_millis(500);
/// An empty fetch waits at least this long for the bucket, so that a client with a short `max_wait_ms` does not spin.
const MIN_BUCKET_WAIT: Duration = Duration::from_secs(1);

/// A response is cut to its connection's fair part of the memory, but not below this size.
const MIN_RESPONSE_BYTES: usize = 64 << 10;

/// When a fetch returns.
#[derive(Clone, Copy)]
struct Until {
    min_bytes: usize,
    wait: Deadline,
    /// Replaces `wait` while the fetch has nothing to return and one of its reads is waiting for the bucket.
    bucket_wait: Deadline,
}

/// The partitions that a fetch in a session returns.
type SessionResults = Vec<(SessionKey, FetchedPartition)>;

/// The partitions of a fetch.
struct Items<'a> {
    all: Vec<Item>,
    /// Adds the partitions that change while the fetch runs.
    session: Option<(&'a mut FetchSession, ReadOptions)>,
    rotation: Option<&'a Rotation>,
}

impl Reads {
    /// Reads partitions that this broker owns, and returns one result for each in the request's order. It waits for
    /// `min_bytes` until `max_wait_ms` or the deadline passes, or the broker stops.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, or `DEADLINE_EXCEEDED` before anything was read. An error of one partition is part of its result.
    pub fn fetch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: FetchRequest,
    ) -> BoxFuture<'a, Result<FetchResponse, RequestError>> {
        self.fetch_in_turn(ctx, request, None)
    }

    /// As [`Self::fetch`], but with a `rotation` the partitions that are behind take turns. A response then has about four
    /// full reads of them, unless `min_bytes` needs more, and the next reads are prepared meanwhile.
    ///
    /// # Errors
    /// As [`Self::fetch`].
    pub fn fetch_in_turn<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: FetchRequest,
        rotation: Option<&'a Rotation>,
    ) -> BoxFuture<'a, Result<FetchResponse, RequestError>> {
        Box::pin(async move { self.fetch_with(ctx, request, None, !ctx.forwarded, rotation).await })
    }

    /// As [`Self::fetch`], but it first waits for the caller's quota of bytes out, and charges what it reads.
    ///
    /// # Errors
    /// As [`Self::fetch`], or `QUOTA_EXCEEDED`.
    pub fn fetch_paced<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: FetchRequest,
        patience: Patience,
    ) -> BoxFuture<'a, Result<FetchResponse, RequestError>> {
        Box::pin(async move { self.fetch_with(ctx, request, Some(patience), !ctx.forwarded, None).await })
    }

    /// As [`Self::fetch_in_turn`], for the partitions of `session` instead of those of `request`, and without decoding. It returns only
    /// the partitions that have records, an error, or other offsets than in their previous result.
    ///
    /// # Errors
    /// As [`Self::fetch`].
    pub fn fetch_in_session<'a>(
        &'a self,
        ctx: &'a RequestContext,
        session: &'a mut FetchSession,
        request: FetchRequest,
        rotation: Option<&'a Rotation>,
    ) -> BoxFuture<'a, Result<(SessionResults, ResponseCharge), RequestError>> {
        Box::pin(async move {
            let (max_bytes, until) = self.bounds(ctx, &request, session.partition_count(), false)?;
            session.begin(self, ctx);
            let FetchRequest { isolation, merge_batches, .. } = request;
            let options =
                ReadOptions { isolation, for_client: !ctx.forwarded, merge_batches, recipient: None };
            let mut items = Items { all: Vec::new(), session: Some((&mut *session, options)), rotation };
            let mut room = Room::new(max_bytes, 0, self.node.pools().responses.empty(ctx.holder.as_ref()));
            self.fill(ctx, &mut items, next_turn(), &mut room, until, None).await?;
            let all = items.all;
            let results = session.finish(all);
            self.metadata.count_fetched(ctx, &mut results.iter().map(|(_, found)| found));
            Ok((results, self.count_response(room)))
        })
    }

    /// Validates a request for `count` partitions. Returns the largest size of its response, and when it ends.
    fn bounds(
        &self,
        ctx: &RequestContext,
        request: &FetchRequest,
        count: usize,
        is_paced: bool,
    ) -> Result<(usize, Until), RequestError> {
        let (mut max_bytes, min_bytes) = size_limits(request)?;
        // A smaller limit on decoded records would make the next fetch read the same batch again.
        if is_paced && !request.decode {
            max_bytes = max_bytes.min(ctx.principal.read_limit(u32::MAX) as usize);
        }
        if !request.decode {
            let fair = self.node.pools().responses.fair_room(ctx.holder.as_ref());
            max_bytes = max_bytes.min(fair.max(MIN_RESPONSE_BYTES));
        }
        let max_wait = Duration::from_millis(request.max_wait_ms.into());
        // A single read waits for its result. A consumer gets an empty response, because it may have other partitions to add.
        let is_single = count == 1 && max_wait.is_zero();
        let bucket_wait =
            if is_single { ctx.deadline } else { ctx.deadline.at_most(max_wait.max(MIN_BUCKET_WAIT)) };
        let wait = ctx.deadline.at_most(max_wait);
        Ok((max_bytes, Until { min_bytes: min_bytes.min(max_bytes), wait, bucket_wait }))
    }

    /// Counts a finished fetch, and returns the charge for its response.
    fn count_response(&self, mut room: Room) -> ResponseCharge {
        self.node.metrics().fetch_calls.inc();
        self.node.metrics().fetch_bytes.inc_by(room.used as u64);
        if room.used == 0 {
            room.release();
        }
        room.charge.watch();
        room.charge
    }

    /// Unless it is `for_client`, the batches include redriven messages. Decoded records are always for a client.
    async fn fetch_with(
        &self,
        ctx: &RequestContext,
        request: FetchRequest,
        pacing: Option<Patience>,
        for_client: bool,
        rotation: Option<&Rotation>,
    ) -> Result<FetchResponse, RequestError> {
        let count = request.partitions.len();
        RequestError::check_count("partitions", count, 1, limits::MAX_FETCH_PARTITIONS)?;
        if let Some(group) = &request.group {
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
        }
        let (max_bytes, until) = self.bounds(ctx, &request, count, pacing.is_some())?;
        let (responses, holder) = (&self.node.pools().responses, ctx.holder.as_ref());
        let start = next_turn() % count;
        let options = ReadOptions {
            isolation: request.isolation,
            for_client: for_client || request.decode,
            merge_batches: request.merge_batches && !request.decode,
            recipient: request.group.as_ref().map(|group| group_recipient(group.as_str())),
        };
        let open = move |partitions: Vec<FetchPartition>| -> Vec<Item> {
            let mut topic = LastTopic::default();
            partitions.into_iter().map(|p| Item::new(self, ctx, p, options, &mut topic)).collect()
        };
        let mut items = open(request.partitions);
        let mut inflate_limit = records::USUAL_INFLATE_LIMIT;
        let (mut partitions, room): (Vec<FetchedPartition>, Room) = loop {
            let workspace = if request.decode { records::workspace(max_bytes, inflate_limit) } else { 0 };
            let mut room = Room::new(max_bytes, workspace, responses.empty(holder));
            let mut filled = Items { all: items, session: None, rotation };
            self.fill(ctx, &mut filled, start, &mut room, until, pacing).await?;
            items = filled.all;
            if !request.decode {
                break (items.into_iter().map(Item::into_response).collect(), room);
            }
            let requests: Vec<_> = items.iter().map(|i| i.request.clone()).collect();
            let is_catch_up = items.iter().any(|item| item.lag == Lag::Stored);
            // The room goes along, because the work continues even if this future is dropped.
            let job = move || (records::decode(items, start, max_bytes, inflate_limit), room);
            let done = if is_catch_up { bulk::blocking(job) } else { work::blocking(job) }.await;
            let (decoded, mut room) =
                done.map_err(|e| RequestError::internal("decode records", &e.to_string()))?;
            if let Some(records::Decoded { partitions, bytes, surplus }) = decoded {
                ctx.principal.charge_work(Work::Read(surplus));
                // Twice, because a front copies the records into its response.
                room.charge.set(room.used + 2 * bytes);
                break (partitions, room);
            }
            // Start again with nothing held, so that two such fetches cannot wait for each other's memory.
            items = open(requests);
            inflate_limit = Limits::DEFAULT.inflated;
        };
        self.metadata.note_growths(&mut partitions);
        if for_client {
            self.metadata.count_fetched(ctx, &mut partitions.iter());
        }
        Ok(FetchResponse { partitions, charge: self.count_response(room) })
    }

    /// Reads into `items` until they have `min_bytes` or `wait` passes.
    async fn fill(
        &self,
        ctx: &RequestContext,
        Items { all: items, session, rotation }: &mut Items<'_>,
        turn: usize,
        room: &mut Room,
        Until { min_bytes, wait, bucket_wait }: Until,
        pacing: Option<Patience>,
    ) -> Result<(), RequestError> {
        loop {
            if let Some((session, options)) = session {
                let mut topic = LastTopic::default();
                session.take_due(|due| items.push(Item::new(self, ctx, due, *options, &mut topic)));
            }
            let start = turn % items.len().max(1);
            let turn = match pacing {
                // A fetch that holds memory does not wait.
                Some(patience) if room.is_unused() => ReadTurn::wait(ctx, patience).await?,
                _ => ReadTurn::default(),
            };
            let before = room.used;
            let cutoff = Cutoff::before(ctx.deadline);
            let read =
                ctx.deadline.bound(read::round(self, items, start, room, cutoff, *rotation, min_bytes)).await;
            if pacing.is_some() {
                ctx.principal.charge_read(room.used - before);
            }
            drop(turn);
            if read.is_err() && room.used == 0 {
                return Err(RequestError::deadline());
            }
            if let Some(bytes) = room.take_shortfall() {
                room.release();
                let charge =
                    ctx.deadline.bound(self.node.pools().responses.charge(ctx.holder.as_ref(), bytes)).await;
                let why = "the broker has no memory for more fetch responses";
                room.prepay(charge.map_err(|_| RequestError::overloaded(why))?);
                continue;
            }
            let needs_bucket = room.used == 0 && items.iter().any(|item| item.slow.is_some());
            if needs_bucket && ctx.deadline.passed() {
                return Err(RequestError::deadline());
            }
            let wait = if needs_bucket { bucket_wait } else { wait };
            if room.stored() >= min_bytes
                || room.full
                || items.iter().any(Item::is_urgent)
                || wait.passed()
                || self.node.stopping().is_cancelled()
                // A response that waits for more data must not keep others from their memory.
                || (room.used > 0 && self.node.pools().responses.is_exhausted())
            {
                return Ok(());
            }
            let _waiting = Waiting::new(&self.node.metrics().fetch_waiting);
            if room.used == 0 {
                room.release();
            }
            let until = if room.used == 0 { wait } else { wait.at_most(PRESSURE_CHECK) };
            let idle =
                session.as_mut().map(|(session, _)| &mut **session).filter(|session| session.has_idle());
            if !self.wait_for_data(items, idle, until).await || (wait.passed() && !needs_bucket) {
                return Ok(());
            }
        }
    }

    /// Waits until a partition changes, a read from the bucket finishes, or `wait` passes. Returns false if there is nothing to
    /// wait for, or the broker stops.
    async fn wait_for_data(&self, items: &[Item], idle: Option<&mut FetchSession>, wait: Deadline) -> bool {
        let changes: FuturesUnordered<_> = items
            .iter()
            .filter(|i| i.is_waiting() && i.slow.is_none())
            .filter_map(|i| Some(i.state.as_ref().ok()?.log.wait_for_visible(i.request.offset, i.isolation)))
            .collect();
        let mut slow: FuturesUnordered<_> =
            items.iter().filter_map(|i| Some(i.slow.as_ref()?.finished())).collect();
        if changes.is_empty() && slow.is_empty() && idle.is_none() {
            // Every partition has returned data, and none is read twice.
            return false;
        }
        tokio::pin!(changes);
        tokio::select! {
            Some(()) = changes.next() => true,
            Some(()) = slow.next() => true,
            Some(()) = async { idle?.changed().await } => true,
            () = wait.wait() => true,
            () = self.node.stopping().cancelled() => false,
        }
    }
}

/// Each fetch starts at another partition, so that the size limit does not starve the last ones.
fn next_turn() -> usize {
    static TURN: AtomicUsize = AtomicUsize::new(0);
    TURN.fetch_add(1, Ordering::Relaxed)
}

/// Counts a fetch as waiting until it is dropped.
struct Waiting<'a>(&'a Gauge);

impl<'a> Waiting<'a> {
    fn new(gauge: &'a Gauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Validates the request, and returns the largest and the smallest size of its response.
fn size_limits(r: &FetchRequest) -> Result<(usize, usize), RequestError> {
    for (field, value, max) in [
        ("max_bytes", r.max_bytes, limits::MAX_FETCH_BYTES),
        ("max_wait_ms", r.max_wait_ms, limits::MAX_FETCH_WAIT_MS),
    ] {
        if value > max {
            return Err(RequestError::invalid(field, value, &format!("0 to {max}")));
        }
    }
    let max = if r.max_bytes == 0 { limits::DEFAULT_FETCH_BYTES } else { r.max_bytes };
    let size = |n: u32| usize::try_from(n).unwrap_or(usize::MAX);
    Ok((size(max), size(r.min_bytes.clamp(1, max))))
}

/// The size of a partition's batches, or of its decoded records.
fn data_bytes(partition: &FetchedPartition) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let mut total: usize = partition.batches.iter().map(|batch| batch.bytes.len()).sum();
    for (_, record) in &partition.records {
        total += len(record.key.as_deref()) + len(record.value.as_deref());
        total += record.headers.iter().map(|h| h.key.len() + len(h.value.as_deref())).sum::<usize>();
    }
    total
}

/// A fetch at the owner of its partitions.
/// A caller that reads for a client passes the result through `Reads::hide_redriven`.
pub struct Fetch(pub FetchRequest);

impl Call for Fetch {
    type Response = Vec<FetchedPartition>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move {
            let partitions = to.peers.fetch(to.ctx, to.address, self.0).await?;
            to.count_bytes(partitions.iter().map(data_bytes).sum());
            Ok(partitions)
        })
    }
}

impl Serve for Fetch {
    type Part = Reads;

    fn serve<'a>(self, reads: &'a Reads, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move {
            reads.fetch_with(ctx, self.0, None, false, None).await.map(|response| response.partitions)
        })
    }
}
