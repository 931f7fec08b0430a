//! Deduplicated writes at a partition's owner. One task for each partition checks the window and appends, so no two requests
//! can both find a key new. Requests that arrive during an append share the next one.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext,
    api::Record,
    error::RequestError,
    limits,
    memory::{Charge, Pool, Share},
    metadata::{Topic, growths::outdated},
};
use tidemill_broker_topics::messages::submission::header_refs;
use tidemill_fifo::{Lanes, Place};
use tidemill_partition_log::{PartitionLog, ProduceError};
use tidemill_queue::MAX_DEDUP_WINDOW_MS;
use tidemill_record::{Batch, BatchBuilder, BatchError, BatchHeader, Compression, Limits, Provenance};
use tidemill_types::{Epoch, ErrorCode, Offset, PartitionId, Subcode};
use tokio::sync::{mpsc, oneshot};

use super::{
    Sends,
    content::{ContentQueues, Verdict},
    implicit,
    window::{Window, parse_key},
};
use crate::{
    calls::wire::Origin,
    headers,
    records::{encoded_size, unsigned},
};

/// Requests that may wait for one partition.
const MAX_WAITING: usize = 4_096;
/// Requests share an append up to this many bytes.
const ENTRY_BYTES: usize = 4 << 20;
/// Longest wait for this broker to finish taking the partition over.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Stands for the offset of a FIFO topic's copy that the partition neither has nor takes.
pub(super) const MISSED: u64 = u64::MAX;

/// For each record its offset, and whether it was a duplicate.
type Outcome = Result<Vec<(u64, bool)>, RequestError>;

struct Job {
    topic: Topic,
    window_ms: u64,
    /// Whether its keys belong to the [`implicit`] window.
    is_implicit: bool,
    records: Vec<(u128, Record)>,
    /// `None` only looks the keys up, and reports the new ones as [`MISSED`].
    provenance: Option<Provenance>,
    /// The number of partitions over which its records were routed by key, or 0.
    routed_over: u32,
    bytes: usize,
    reply: oneshot::Sender<Outcome>,
    _charge: Charge,
}

impl Job {
    /// The index of its window in [`Appender::windows`].
    fn slot(&self) -> usize {
        self.is_implicit.into()
    }
}

/// The running tasks, each with the epoch of its log.
pub(super) struct Appenders {
    running: Mutex<BTreeMap<PartitionId, (Epoch, mpsc::Sender<Job>)>>,
    budget: Pool,
}

impl Appenders {
    pub(super) fn new(budget: Pool) -> Self {
        Self { running: Mutex::default(), budget }
    }

    pub(super) fn sweep(&self) {
        self.running.lock().retain(|_, (_, jobs)| !jobs.is_closed());
    }
}

impl Sends {
    /// Appends the records whose deduplication key, their last header, is new within `window_ms`.
    pub(crate) async fn append_new(
        self: &Arc<Self>,
        ctx: &RequestContext,
        id: PartitionId,
        window_ms: u64,
        records: Vec<Record>,
        Origin { from_client, routed_over }: Origin,
    ) -> Result<Vec<(u64, bool)>, RequestError> {
        let last = records.first().and_then(|record| record.headers.last());
        let is_implicit = last.is_some_and(|key| key.key == headers::IMPLICIT_KEY);
        let keyed = |record: Record| Some((parse_key(record.headers.last()?.value.as_deref()?)?, record));
        let records: Option<Vec<_>> = records.into_iter().map(keyed).collect();
        let records =
            records.ok_or_else(|| RequestError::missing("records", "a deduplication key in each record"))?;
        let provenance = if from_client { Provenance::ClientExceptLast } else { Provenance::Broker };
        self.run_job(ctx, id, (window_ms, is_implicit), records, (Some(provenance), routed_over)).await
    }

    /// The offset of each key that was appended within `window_ms`.
    pub(crate) async fn find_in_window(
        self: &Arc<Self>,
        ctx: &RequestContext,
        id: PartitionId,
        (window_ms, is_implicit): (u64, bool),
        keys: Vec<u128>,
    ) -> Result<Vec<Option<u64>>, RequestError> {
        let records = keys.into_iter().map(|key| (key, Record::default())).collect();
        let found = self.run_job(ctx, id, (window_ms, is_implicit), records, (None, 0)).await?;
        Ok(found.into_iter().map(|(offset, is_known)| is_known.then_some(offset)).collect())
    }

    async fn run_job(
        self: &Arc<Self>,
        ctx: &RequestContext,
        id: PartitionId,
        (window_ms, is_implicit): (u64, bool),
        records: Vec<(u128, Record)>,
        (provenance, routed_over): (Option<Provenance>, u32),
    ) -> Outcome {
        let name = self
            .metadata
            .live_topic_name(id.topic)
            .ok_or_else(|| RequestError::unknown_topic(&id.topic.to_string()))?;
        let topic = self.metadata.client_topic(&name)?.with_id(Some(id.topic))?;
        let bytes = records.iter().map(|(_, record)| encoded_size(record)).sum();
        let log = self
            .ownership
            .ready_log(&topic, topic.partition(id.index)?, Epoch(0), ctx.deadline.at_most(TAKEOVER_TIMEOUT))
            .await?;
        let busy =
            || RequestError::overloaded("too many deduplicated writes are waiting; nothing was written");
        let charge = ctx
            .deadline
            .at_most(self.node.config().produce_wait())
            .bound(self.appenders.budget.charge(None, bytes));
        let (reply, outcome) = oneshot::channel();
        let window_ms = window_ms.min(MAX_DEDUP_WINDOW_MS);
        let job = Job {
            topic,
            window_ms,
            is_implicit,
            records,
            provenance,
            routed_over,
            bytes,
            reply,
            _charge: charge.await.map_err(|_| busy())?,
        };
        self.appender(log).try_send(job).map_err(|_| busy())?;
        let outcome = ctx.deadline.bound(outcome).await.map_err(|_| RequestError::deadline_unknown())?;
        outcome.map_err(|_| RequestError::outcome_unknown("the partition moved"))?
    }

    fn appender(self: &Arc<Self>, log: Arc<PartitionLog>) -> mpsc::Sender<Job> {
        let mut running = self.appenders.running.lock();
        // A task of a later epoch also serves a request that has found an earlier log.
        if let Some((_, jobs)) =
            running.get(&log.id()).filter(|(epoch, jobs)| *epoch >= log.epoch() && !jobs.is_closed())
        {
            return jobs.clone();
        }
        let (jobs, inbox) = mpsc::channel(MAX_WAITING);
        running.insert(log.id(), (log.epoch(), jobs.clone()));
        tokio::spawn(Appender { sends: self.clone(), log, windows: [None, None] }.run(inbox));
        jobs
    }
}

/// Whether a record with a new key is stored. One with a [position](super::once::Position) must advance its lane.
fn admit(lanes: &mut Lanes, window: &Window, record: &Record) -> bool {
    let header = record.headers.iter().rfind(|h| h.key == headers::POSITION);
    let place = header.and_then(|h| Place::parse(std::str::from_utf8(h.value.as_deref()?).ok()?));
    place.is_none_or(|place| lanes.admit(place, window.find(place.lane, i64::MIN)))
}

struct Appender {
    sends: Arc<Sends>,
    log: Arc<PartitionLog>,
    /// The configured window, and the implicit one.
    windows: [Option<Window>; 2],
}

impl Appender {
    async fn run(mut self, mut inbox: mpsc::Receiver<Job>) {
        let mut next = None;
        loop {
            let longest_ms = self.windows.iter().flatten().map(|window| window.length_ms).max();
            let idle = Duration::from_millis(longest_ms.unwrap_or(1_000));
            let first = match next.take() {
                Some(job) => job,
                None => tokio::select! {
                    biased;
                    Some(job) = inbox.recv() => job,
                    // No data ever arrives at this offset, so the wait ends with the log.
                    () = self.log.wait_for_data(Offset(i64::MAX)) => return,
                    () = tokio::time::sleep(idle) => return,
                },
            };
            if first.provenance.is_none() {
                let outcome = Box::pin(self.find(&first)).await;
                drop(first.reply.send(outcome));
                continue;
            }
            let (mut bytes, mut jobs) = (first.bytes, vec![first]);
            while let Ok(job) = inbox.try_recv() {
                bytes += job.bytes;
                if bytes > ENTRY_BYTES
                    || job.provenance.is_none()
                    || (job.is_implicit, job.routed_over) != (jobs[0].is_implicit, jobs[0].routed_over)
                {
                    next = Some(job);
                    break;
                }
                jobs.push(job);
            }
            let shared = Box::pin(self.write(&jobs)).await;
            // A full window must not refuse a request of duplicates because of its neighbours.
            if jobs.len() > 1
                && shared.as_ref().is_err_and(|e| {
                    e.has_subcode(Subcode::QUEUE_FULL)
                        || e.is_over_limit()
                        || e.is_read_only()
                        || e.is_outdated()
                })
            {
                for job in jobs {
                    let outcome = Box::pin(self.write(std::slice::from_ref(&job))).await;
                    drop(job.reply.send(outcome));
                }
                continue;
            }
            let mut outcomes = shared.map(Vec::into_iter);
            for job in jobs {
                let outcome = outcomes.as_mut().map_err(|e| e.clone());
                // A send fails only if the caller has stopped waiting.
                drop(job.reply.send(outcome.map(|all| all.by_ref().take(job.records.len()).collect())));
            }
        }
    }

    /// Takes the window of `job`, and loads it unless it covers `length_ms`.
    async fn take_window(&mut self, job: &Job, length_ms: u64) -> Result<Window, RequestError> {
        let loaded = self.windows[job.slot()].take();
        if let Some(window) = loaded.filter(|window| job.is_implicit || window.length_ms >= length_ms) {
            return Ok(window);
        }
        let (now_ms, pool) = (self.sends.node.now_ms(), self.sends.window_pool.clone());
        let window = match job.is_implicit {
            true => implicit::load(&self.log, now_ms, pool).await,
            false => Window::load(&self.log, length_ms, now_ms, Share::new(pool)).await,
        };
        window.map_err(|e| {
            RequestError::not_ready(&format!(
                "cannot read the deduplication window of {}: {e}",
                job.topic.name
            ))
        })
    }

    /// Looks up a job's keys, and writes nothing.
    async fn find(&mut self, job: &Job) -> Outcome {
        const NEW: (u64, bool) = (MISSED, false);
        // No client has written to a mirror.
        if self.log.write_mode().is_mirror() {
            return Ok(vec![NEW; job.records.len()]);
        }
        let window = self.take_window(job, job.window_ms).await?;
        let (window, now_ms) = (self.windows[job.slot()].insert(window), self.sends.node.now_ms());
        window.expire(now_ms);
        let since_ms = now_ms.saturating_sub_unsigned(job.window_ms);
        Ok(job
            .records
            .iter()
            .map(|(key, _)| window.find(*key, since_ms).map_or(NEW, |at| (at, true)))
            .collect())
    }

    /// Writes the new records of all jobs as one entry.
    async fn write(&mut self, jobs: &[Job]) -> Outcome {
        let (topic, slot, id) = (&jobs[0].topic, jobs[0].slot(), self.log.id());
        self.sends.writes.check_not_paused(topic)?;
        let mode = self.log.write_mode();
        if mode.is_mirror() {
            // A window would miss the keys that are copied from now on.
            self.windows = [None, None];
            return Err(self.sends.writes.append_error(topic, id, &ProduceError::ReadOnly(mode)));
        }
        let content =
            if jobs[0].is_implicit { ContentQueues::default() } else { self.sends.content_queues(topic) };
        let length_ms = jobs.iter().map(|job| job.window_ms).chain(content.window_ms()).max().unwrap_or(0);
        let window = self.take_window(&jobs[0], length_ms).await?;
        let (window, now_ms) = (self.windows[slot].insert(window), self.sends.node.now_ms());
        window.expire(now_ms);
        // A new record is known by its position among the new ones until they have offsets.
        let (mut positions, mut new, mut placed) = (BTreeMap::<u128, u64>::new(), Vec::new(), Vec::new());
        let mut lanes = Lanes::default();
        for job in jobs {
            let provenance = job.provenance.unwrap_or_default();
            for (key, record) in &job.records {
                let find = |key: u128, window_ms: u64| {
                    let stored = window.find(key, now_ms.saturating_sub_unsigned(window_ms));
                    stored.map(|at| (at, true, false)).or_else(|| Some((*positions.get(&key)?, true, true)))
                };
                if let Some(original) = find(*key, job.window_ms) {
                    placed.push(original);
                    continue;
                }
                if provenance == Provenance::Broker && !admit(&mut lanes, window, record) {
                    placed.push((MISSED, false, false));
                    continue;
                }
                let (record, content_keys) = match content.compare(record, provenance, find) {
                    Verdict::Unchanged => (Cow::Borrowed(record), Vec::new()),
                    Verdict::Marked(record, keys) => (Cow::Owned(record), keys),
                    Verdict::Duplicate(original) => {
                        placed.push(original);
                        continue;
                    }
                };
                positions.extend(content_keys.into_iter().chain([*key]).map(|key| (key, new.len() as u64)));
                placed.push((new.len() as u64, false, true));
                new.push((record, provenance));
            }
        }
        let (mut base, mut appended_ms) = (0, now_ms);
        if !new.is_empty() {
            self.sends.writes.check_storage(topic)?;
            if !window.make_room(positions.len(), now_ms.saturating_sub_unsigned(length_ms)) {
                let why = format!(
                    "the deduplication window of {} is full with {} IDs; nothing was written. Send again after some have \
                     expired, shorten the window, or raise memory-bytes of the brokers",
                    topic.name,
                    window.len()
                );
                return Err(RequestError::overloaded(why).with_subcode(Subcode::QUEUE_FULL));
            }
            let mut batches = batches(&new, topic.max_batch).map_err(|e| RequestError::batch(0, &e))?;
            self.sends.writes.prepare_own_batches(topic, &mut batches)?;
            let bytes = batches.iter().map(|batch| batch.bytes.len() as u64).sum();
            let started = std::time::Instant::now();
            let room = self.log.reserve(usize::try_from(bytes).unwrap_or(usize::MAX)).await;
            // The sender has checked the size of each record. Its key must not make the log refuse it, and its neighbours with it.
            let room = room.map_err(|e| self.sends.writes.append_error(topic, id, &e))?.without_size_limit();
            let submit = |is_outdated: bool| (!is_outdated).then(|| self.log.submit(batches, room));
            let handle = self.sends.metadata.submit_routed(topic, jobs[0].routed_over, submit)?;
            let written = match handle.ok_or_else(|| outdated(topic))?.await {
                Ok(written) => written,
                Err(e) => {
                    let error = self.sends.writes.append_error(topic, id, &e);
                    self.windows[slot].take_if(|_| error.code() == ErrorCode::OutcomeUnknown);
                    return Err(error);
                }
            };
            (base, appended_ms) = (unsigned(written.base_offset), written.append_time_ms);
            // In the order of the log, which is the one in which the implicit window forgets them.
            let mut keys = Vec::from_iter(positions);
            keys.sort_by_key(|(_, at)| *at);
            keys.into_iter().for_each(|(key, at)| window.insert(key, base + at, appended_ms));
            self.sends.node.metrics().produce_records.inc_by(new.len() as u64);
            self.sends.node.metrics().produce_bytes.inc_by(bytes);
            self.sends.node.metrics().write_latencies.count(started.elapsed());
        }
        // A withdrawal advances its lane without an append.
        lanes.into_reached().for_each(|(lane, sequence)| window.insert(lane, sequence, appended_ms));
        self.sends.writes.check_still_wanted(topic)?;
        let duplicates = placed.iter().filter(|(_, duplicate, _)| *duplicate).count();
        self.sends.node.metrics().queues.duplicates.inc_by(duplicates as u64);
        Ok(placed
            .into_iter()
            .map(|(at, duplicate, is_new)| (at + if is_new { base } else { 0 }, duplicate))
            .collect())
    }
}

/// Encodes records as batches of at most `max_batch` bytes. Only a single record can exceed that, by its key.
fn batches(records: &[(Cow<'_, Record>, Provenance)], max_batch: usize) -> Result<Vec<Batch>, BatchError> {
    let empty = || BatchBuilder::new(Limits { batch: limits::MAX_PRODUCE_BYTES, ..Limits::DEFAULT });
    let (mut batches, mut builder) = (Vec::new(), empty());
    for (i, (r, provenance)) in records.iter().enumerate() {
        builder.append_as(
            *provenance,
            r.timestamp_ms,
            r.key.as_deref(),
            r.value.as_deref(),
            &header_refs(r),
        )?;
        // The offset and time within the batch take up to 16 more bytes.
        if records.get(i + 1).is_none_or(|(next, _)| builder.size() + encoded_size(next) + 16 > max_batch) {
            let bytes = std::mem::replace(&mut builder, empty()).finish(Compression::None, None)?;
            batches.push(Batch { header: BatchHeader::parse(&bytes)?, bytes });
        }
    }
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use tidemill_types::{GroupName, exchange::Destination};

    use super::{super::once::Position, *};

    #[test]
    fn a_lane_takes_no_copy_at_or_before_its_latest_position() {
        let copy = |queue: &str, sequence| {
            let position = Position { source: "t".to_owned(), sequence };
            let headers = vec![position.header(&Destination::Queue(GroupName::new(queue).unwrap()))];
            Record { headers, ..Record::default() }
        };
        let (mut window, mut lanes) = (Window::new(100, Share::new(Pool::fixed(1 << 20))), Lanes::default());
        assert_eq!(
            [5, 5, 4, 7].map(|n| admit(&mut lanes, &window, &copy("q", n))),
            [true, false, false, true]
        );
        lanes.into_reached().for_each(|(lane, sequence)| window.insert(lane, sequence, 0));
        let later = [copy("q", 6), copy("other", 6), Record::default(), copy("q", 8)];
        assert_eq!(
            later.map(|record| admit(&mut Lanes::default(), &window, &record)),
            [false, true, true, true]
        );
    }
}
