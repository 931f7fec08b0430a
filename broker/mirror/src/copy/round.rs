//! One turn of a lane: a request to one source broker, and the writes that follow from its response.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tidemill_broker_core::ResponseCharge;
use tidemill_kafka_wire::{
    ApiKey,
    messages::{FetchResponse, MetadataResponse},
};
use tidemill_types::Offset;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{
    Context,
    follower::{Moment, Step, Write},
    growths,
    identity::Fingerprint,
    lanes::{Lane, MAX_PARTITIONS},
    partition::{Partition, Submitted},
    requests::{self, FETCH_BY_ID, Item},
    routes::{Leaders, topic_names},
};
use crate::client::{Bound, Connection, SourceError, listed_offsets, metadata_request, offsets_request};

/// The minimum time between two fetches of a lane if the first returned nothing, so that a faulty source causes no busy loop.
const MIN_EMPTY_ROUND: Duration = Duration::from_millis(20);
/// The longest pause that the source's quota can ask for.
const MAX_THROTTLE: Duration = Duration::from_secs(30);
/// How soon a round that waits for the rate limit notices a new limit.
const RATE_CHECK: Duration = Duration::from_millis(500);
/// The partitions of one comparison, the bytes that it fetches, and how long it waits for the local records.
const MAX_COMPARED: usize = 16;
const COMPARED_BYTES: i32 = 256 << 10;
const LOCAL_READ_TIMEOUT: Duration = Duration::from_secs(5);
const LEFT_OUT: &str = "the source leaves the partition out of its response";

/// A lane and its partitions are free again.
pub(super) struct Finished {
    pub(super) lane: Lane,
    /// Those that were written come last, so that the others get their turn at a limited response.
    pub(super) partitions: Vec<Arc<Partition>>,
    pub(super) submitted: Vec<Submitted>,
}

/// What a response asks of the logs, each with the offset at which its log must end.
#[derive(Default)]
struct Outcome {
    writes: Vec<(Arc<Partition>, Offset, Write)>,
    /// The memory of the batches.
    charge: ResponseCharge,
    /// The earliest start of the lane's next round.
    not_before: Option<Instant>,
}

impl Outcome {
    fn add(&mut self, item: &Item, write: Option<Write>) {
        self.writes.extend(write.map(|write| (item.partition.clone(), item.position.next_offset, write)));
    }
}

pub(super) async fn run(
    context: Arc<Context>,
    lane: Lane,
    mut partitions: Vec<Arc<Partition>>,
    max_wait: Duration,
) -> Finished {
    loop {
        let (start, now) = (context.rate.lock().next_start(), Instant::now());
        if start <= now {
            break;
        }
        sleep(RATE_CHECK.min(start - now)).await;
    }
    let Outcome { writes, charge, not_before } = match ask(&context, lane, &partitions, max_wait).await {
        Ok(outcome) => outcome,
        Err(error) => {
            context.metrics.errors.inc();
            let (why, now) = (error.to_string(), Instant::now());
            for partition in &partitions {
                partition.state().follower.lose_route(&why, now);
            }
            Outcome::default()
        }
    };
    let writing: Vec<_> =
        writes.into_iter().map(|(partition, end, write)| partition.write(&context, end, write)).collect();
    let submitted: Vec<Submitted> = join_all(writing).await.into_iter().flatten().collect();
    drop(charge);
    let now = Instant::now();
    for partition in &partitions {
        partition.report(&context, now);
    }
    if !submitted.is_empty() {
        partitions.sort_by_cached_key(|partition| partition.state().last_data);
    }
    if let Some(at) = not_before.filter(|at| *at > now) {
        sleep_until(at).await;
    }
    Finished { lane, partitions, submitted }
}

/// Sends the most urgent kind of request, for the partitions that need it.
async fn ask(
    context: &Context,
    lane: Lane,
    partitions: &[Arc<Partition>],
    max_wait: Duration,
) -> Result<Outcome, SourceError> {
    let mut connection = context.pool.lease(lane.leader).await?;
    let outcome = match next_request(lane, partitions, connection.number) {
        Some((Step::Validate, items)) => Box::pin(validate(context, &mut connection, &items)).await?,
        Some((Step::Compare, items)) => Box::pin(compare(context, &mut connection, items)).await?,
        Some((Step::Locate, items)) => Box::pin(locate(&mut connection, &items)).await?,
        Some((Step::Fetch, items)) => match Box::pin(fetch(context, &mut connection, &items, max_wait)).await
        {
            Err(error @ SourceError::TooLarge { .. }) => {
                return Ok(narrow_down(&items, &error));
            }
            outcome => outcome?,
        },
        None => Outcome::default(),
    };
    context.pool.release(connection);
    Ok(outcome)
}

fn next_request(lane: Lane, partitions: &[Arc<Partition>], connection: u64) -> Option<(Step, Vec<Item>)> {
    let mut all = Vec::with_capacity(partitions.len());
    for partition in partitions {
        let position = partition.position();
        let follower = &mut partition.state().follower;
        match (position, follower.route()) {
            (Ok(position), Some(route)) if route.leader == lane.leader => {
                let item = Item { partition: partition.clone(), route, position };
                let step = follower.step(&position, route, connection);
                let is_same =
                    partition.source_id.is_some() || follower.is_compared(connection, Instant::now());
                all.push((if is_same { step } else { step.min(Step::Compare) }, item));
            }
            (Err(error), _) => follower.fail(&error.to_string(), Instant::now()),
            // Its leader has changed since the round was planned.
            (Ok(_), _) => {}
        }
    }
    let step = all.iter().map(|(step, _)| *step).min()?;
    Some((step, all.into_iter().filter(|(own, _)| *own == step).map(|(_, item)| item).collect()))
}

/// The source sends its first batch whole, however large. Halving the request finds the partition that has it.
fn narrow_down(items: &[Item], error: &SourceError) -> Outcome {
    let mut outcome = Outcome::default();
    for item in items {
        let mut state = item.partition.state();
        state.fetch_limit = items.len().div_ceil(2);
        if items.len() == 1 {
            let end = item.position.next_offset;
            outcome.add(item, state.follower.on_unsupported(end..Offset(end.0 + 1), &error.to_string()));
        }
    }
    outcome
}

/// Requests other than `Fetch` name topics, and a topic may have been created again. This shows whether it has.
async fn describe(connection: &mut Connection, items: &[Item]) -> Result<MetadataResponse, SourceError> {
    let request = metadata_request(Some(topic_names(items.iter().map(|item| &item.partition))));
    connection.call(&request).await
}

/// The items whose topic and leader are still the same. The others lose their routes.
fn unchanged<'a>(items: &'a [Item], metadata: &MetadataResponse, now: Instant) -> Vec<&'a Item> {
    let leaders = Leaders::of(metadata);
    let mut same = Vec::with_capacity(items.len());
    for item in items {
        let (name, index) = item.key();
        match leaders.route(name, item.partition.source_id, index) {
            Ok(route) if route == item.route => same.push(item),
            Ok(_) => {
                let why = "the source's brokers name different leaders";
                item.partition.state().follower.lose_route(why, now);
            }
            Err(why) => item.partition.state().follower.lose_route(&why, now),
        }
    }
    same
}

async fn validate(
    context: &Context,
    connection: &mut Connection,
    items: &[Item],
) -> Result<Outcome, SourceError> {
    let latest = context.pool.opened();
    let response = connection.call(&requests::epoch_ends(items)).await?;
    let metadata = describe(connection, items).await?;
    let (ends, now) = (requests::ended(&response), Instant::now());
    for item in unchanged(items, &metadata, now) {
        let follower = &mut item.partition.state().follower;
        match ends.get(&item.key()) {
            Some(end) => {
                let patience = context.timing.patience;
                follower.on_epoch_end(&item.position, (item.route, latest), end, patience, now);
            }
            None => follower.lose_route(LEFT_OUT, now),
        }
    }
    Ok(Outcome::default())
}

/// The record that a partition is compared by. A log that cannot be read now, as when its bucket is down, must not hold up the copy.
async fn last_record(item: &Item, deadline: Instant) -> Option<Fingerprint> {
    let error = match timeout_at(deadline, Fingerprint::near_end(&item.partition.log, &item.position)).await {
        Ok(Ok(last)) => return last,
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    let (topic, partition) = item.key();
    tracing::warn!(
        topic,
        partition,
        error,
        "a mirror cannot check whether its source has created a topic again"
    );
    None
}

async fn compare(
    context: &Context,
    connection: &mut Connection,
    all: Vec<Item>,
) -> Result<Outcome, SourceError> {
    let (latest, deadline) = (context.pool.opened(), Instant::now() + LOCAL_READ_TIMEOUT);
    let (mut items, mut records) = (Vec::new(), Vec::new());
    for mut item in all {
        if items.len() == MAX_COMPARED || Instant::now() >= deadline {
            break;
        }
        if let Some(last) = last_record(&item, deadline).await {
            item.position.next_offset = last.offset;
            items.push(item);
            records.push(last);
        } else {
            item.partition.state().follower.set_compared(latest);
        }
    }
    if items.is_empty() {
        return Ok(Outcome::default());
    }
    let version = connection.version(ApiKey::Fetch, FETCH_BY_ID - 1)?;
    let request = requests::fetch(&items, version, COMPARED_BYTES, Duration::ZERO);
    let (response, _charge) = connection.call_in(version, &request).await?;
    SourceError::check(ApiKey::Fetch, response.error)?;
    let (found, throttle, now) = (requests::fetched(&response), throttle_of(&response), Instant::now());
    for (place, (item, last)) in items.iter().zip(records).enumerate() {
        let follower = &mut item.partition.state().follower;
        match found.get(&item.fetch_key(version)) {
            Some(fetched) => follower.on_comparison((last, latest), fetched, place > 0, now),
            None if !throttle.is_zero() => {}
            None => follower.lose_route(LEFT_OUT, now),
        }
    }
    Ok(Outcome { not_before: Some(now + throttle), ..Outcome::default() })
}

async fn locate(connection: &mut Connection, items: &[Item]) -> Result<Outcome, SourceError> {
    let partitions = requests::leader_epochs(items);
    let starts = connection.call(&offsets_request(&partitions, Bound::LogStart)).await?;
    let ends = connection.call(&offsets_request(&partitions, Bound::HighWatermark)).await?;
    let metadata = describe(connection, items).await?;
    let (starts, ends, now) = (listed_offsets(&starts), listed_offsets(&ends), Instant::now());
    let mut outcome = Outcome::default();
    for item in unchanged(items, &metadata, now) {
        let follower = &mut item.partition.state().follower;
        match (starts.get(&item.key()).copied(), ends.get(&item.key()).copied()) {
            (Some(Ok(start)), Some(Ok(end))) => {
                outcome.add(item, follower.on_range(&item.position, (start, end), now));
            }
            (Some(Err(code)), _) | (_, Some(Err(code))) => follower.reject(code, now),
            _ => follower.lose_route(LEFT_OUT, now),
        }
    }
    Ok(outcome)
}

async fn fetch(
    context: &Context,
    connection: &mut Connection,
    items: &[Item],
    max_wait: Duration,
) -> Result<Outcome, SourceError> {
    let has_ids = items.iter().all(|item| item.partition.source_id.is_some());
    let version = connection.version(ApiKey::Fetch, if has_ids { i16::MAX } else { FETCH_BY_ID - 1 })?;
    let max_bytes = context.rate.lock().fetch_bytes();
    let (mut request, sent) = (requests::fetch(items, version, max_bytes, max_wait), Instant::now());
    growths::ask(context, items, &mut request);
    let (response, charge) = connection.call_in(version, &request).await?;
    SourceError::check(ApiKey::Fetch, response.error)?;
    let bytes = record_bytes(&response);
    context.rate.lock().charge(bytes, sent);
    context.metrics.fetches.inc();
    context.metrics.fetched_bytes.inc_by(bytes);

    let at = Moment { now: Instant::now(), wall_ms: context.node.now_ms() };
    let unmarked = growths::store(context, items, &response).await;
    let throttle = throttle_of(&response);
    let (found, mut outcome) = (requests::fetched(&response), Outcome { charge, ..Outcome::default() });
    for item in items {
        // Checking a partition's records decompresses them.
        if found.get(&item.fetch_key(version)).is_some_and(|fetched| !fetched.records.0.is_empty())
            && !outcome.writes.is_empty()
        {
            tokio::task::yield_now().await;
        }
        let mut state = item.partition.state();
        state.fetch_limit = MAX_PARTITIONS;
        if let Some(why) = unmarked.get(&item.partition.log.id().topic) {
            state.follower.fail(why, Instant::now());
            continue;
        }
        match found.get(&item.fetch_key(version)) {
            Some(fetched) => outcome.add(item, state.follower.on_fetch(&item.position, fetched, at)),
            // A source that throttles returns no partitions.
            None if !throttle.is_zero() => {}
            None => state.follower.lose_route(LEFT_OUT, at.now),
        }
    }
    let floor = if outcome.writes.is_empty() { sent + MIN_EMPTY_ROUND } else { sent };
    outcome.not_before = Some(floor.max(at.now + throttle));
    Ok(outcome)
}

fn throttle_of(response: &FetchResponse) -> Duration {
    MAX_THROTTLE.min(Duration::from_millis(response.throttle_ms.max(0).unsigned_abs().into()))
}

fn record_bytes(response: &FetchResponse) -> u64 {
    let batches = response.topics.iter().flat_map(|t| &t.partitions).flat_map(|p| &p.records.0);
    batches.map(|batch| (tidemill_kafka_wire::RecordBatch::PREFIX + batch.rest.len()) as u64).sum()
}
