//! Reading assigned partitions.
//!
//! A task of the consumer keeps four fetches per broker on their way (a quarter of its partitions in each) and as many buffered;
//! answers are checked and decoded in the fetch's own task. A poll takes what is there and moves the positions. A
//! seek makes a new generation of the partition, and whatever was fetched for an older one is dropped. While records come one by
//! one, a stream takes the place of the calls.

mod budget;
mod config;
mod decode;
mod driver;
mod event;
mod fetch;
mod marks;
mod records;
mod start;
mod state;
mod tail;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_types::RecordFilter;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

use self::{
    budget::Budget,
    driver::{Driver, Shared},
    marks::{HELD_INTERVAL, Judge, Marks},
    state::{Part, State},
};
use crate::{At, Client, ClientError, OffsetQuery, OffsetResult};

pub use config::ConsumerConfig;
pub use event::{ConsumedBatch, ConsumedRecord, Event, Gap, GapKind, Start, TopicPartition};
pub use records::{ConsumedRecords, RecordRef};

/// Most partitions of one consumer.
const MAX_ASSIGNED: usize = 100_000;

/// Reads assigned partitions, with four fetches per broker on their way and as many buffered. Dropping it ends its work.
#[derive(Debug)]
pub struct Consumer {
    shared: Arc<Shared>,
    filter: RecordFilter,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.stop.cancel();
    }
}

impl Consumer {
    pub(crate) fn start(client: Client, config: ConsumerConfig, group: String) -> Self {
        let judge = if group.is_empty() { Judge::Nobody } else { Judge::Group(group.clone()) };
        let shared = Arc::new(Shared {
            client,
            budget: Budget::new(&config),
            config,
            group,
            state: Mutex::new(State { marks: Marks::new(judge), ..State::default() }),
            changed: Notify::new(),
            came: Notify::new(),
            stop: CancellationToken::new(),
        });
        Driver::start(shared.clone());
        Self { shared, filter: RecordFilter::default() }
    }

    /// From now on, polls return only the records that `filter` takes, and positions also advance over the others. The client
    /// applies it, so it works with every broker version, and all records still cross the network.
    pub fn set_filter(&mut self, filter: RecordFilter) {
        self.filter = filter;
    }

    /// Replaces the assignment. Each partition is read on its own, so a key's records can be out of order if its topic has grown.
    ///
    /// # Errors
    /// More than 100 000 partitions, a partition that is listed twice, or a negative offset.
    pub fn assign<T: AsRef<str>>(
        &mut self,
        partitions: impl IntoIterator<Item = (T, u32, Start)>,
    ) -> Result<(), ClientError> {
        let wanted = partitions.into_iter().map(|(topic, partition, start)| {
            (TopicPartition { topic: Arc::from(topic.as_ref()), partition }, start)
        });
        self.replace(wanted, Vec::new())
    }

    /// Assigns all partitions of topics; partitions that are added later come in by themselves, from their beginning.
    ///
    /// If a topic has grown, its later records wait until polls have returned the earlier ones of all partitions, which keeps each key's
    /// order. A partition that is paused or stopped before that point therefore holds the others there.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, no answer within the client's deadline, or as [`Self::assign`].
    pub async fn assign_topics<T: AsRef<str>>(
        &mut self,
        topics: impl IntoIterator<Item = (T, Start)>,
    ) -> Result<(), ClientError> {
        let mut wanted = Vec::new();
        let mut followed = Vec::new();
        for (topic, start) in topics {
            let topic: Arc<str> = Arc::from(topic.as_ref());
            let count = self.shared.client.partitions(&topic).await?;
            wanted.extend(
                (0..count).map(|partition| (TopicPartition { topic: topic.clone(), partition }, start)),
            );
            followed.push(topic);
        }
        self.replace(wanted, followed)
    }

    /// Keeps each key's order among the partitions of the last [`Self::assign`], as [`Self::assign_topics`] does. Call it before the
    /// first poll. A partition holds no other once its position has reached its offset in `ends`, if it has one.
    pub fn keep_key_order(&mut self, ends: impl IntoIterator<Item = (TopicPartition, i64)>) {
        let ends: HashMap<_, _> = ends.into_iter().collect();
        let mut state = self.shared.state.lock();
        state.marks = Marks::new(Judge::Positions);
        // What was fetched so far was not checked for growths.
        let generation = state.generation();
        for (source, part) in &mut state.partitions {
            part.generation = generation;
            part.end = ends.get(source).copied();
            if let Some(start) = part.position.map(Start::Offset).or(part.start) {
                part.begin(start);
            }
        }
        drop(state);
        self.shared.changed.notify_one();
    }

    fn replace(
        &self,
        wanted: impl IntoIterator<Item = (TopicPartition, Start)>,
        followed: Vec<Arc<str>>,
    ) -> Result<(), ClientError> {
        let refuse = |why: String| Err(ClientError::invalid(format!("assign: {why}")));
        let mut state = self.shared.state.lock();
        let mut partitions = HashMap::new();
        for (source, start) in wanted {
            check(&source, start)?;
            if partitions.len() == MAX_ASSIGNED {
                return refuse(format!("more than {MAX_ASSIGNED} partitions"));
            }
            let part = Part::new(state.generation(), start);
            if partitions.insert(source.clone(), part).is_some() {
                return refuse(format!("partition {source} is listed twice"));
            }
        }
        state.partitions = partitions;
        state.marks = Marks::new(if followed.is_empty() { Judge::Nobody } else { Judge::Positions });
        state.followed = followed;
        drop(state);
        self.shared.changed.notify_one();
        Ok(())
    }

    /// Adds a partition that a group assigned; the others continue untouched.
    pub(crate) fn add(&mut self, source: &TopicPartition, topic_id: u64, start: Start) {
        let mut state = self.shared.state.lock();
        let part = Part { topic_id, in_group: true, ..Part::new(state.generation(), start) };
        state.partitions.insert(source.clone(), part);
        state.marks.restart(&source.topic);
        drop(state);
        self.shared.changed.notify_one();
    }

    /// A member polls, and has committed these offsets. Returns whether a partition waits at a mark for a commit.
    pub(crate) fn note_poll(&mut self, committed: &BTreeMap<TopicPartition, i64>) -> bool {
        let mut state = self.shared.state.lock();
        let State { partitions, marks, .. } = &mut *state;
        marks.note_poll(partitions, committed, Instant::now())
    }

    /// Nothing of the partition is fetched or given any more; its position stays readable.
    pub(crate) fn stop_fetching(&mut self, source: &TopicPartition) {
        let mut state = self.shared.state.lock();
        let generation = state.generation();
        if let Some(part) = state.partitions.get_mut(source) {
            part.generation = generation;
            part.stopped = true;
            part.busy = false;
        }
    }

    /// Takes a partition out; the others go on untouched.
    pub(crate) fn remove(&mut self, source: &TopicPartition) {
        self.shared.state.lock().partitions.remove(source);
    }

    /// The assigned partitions, in order.
    #[must_use]
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let mut all: Vec<_> = self.shared.state.lock().partitions.keys().cloned().collect();
        all.sort();
        all
    }

    /// What has come, waiting at most `timeout` for the first event. Empty after the time-out. Events of a partition
    /// come in order.
    ///
    /// # Errors
    /// Nothing is assigned (`INVALID_ARGUMENT`).
    pub fn poll(&mut self, timeout: Duration) -> BoxFuture<'_, Result<Vec<Event>, ClientError>> {
        Box::pin(async move { Ok(self.poll_with(timeout, false, usize::MAX).await?.0) })
    }

    /// [`Self::poll`]. With `returns_after_skip`, it returns early and empty once the filter has moved a position.
    /// A group's member also returns early while it has to call [`Self::note_poll`].
    /// It reads at most `max_records`, and also returns how many it has read, including those that the filter drops.
    pub(crate) fn poll_with(
        &mut self,
        timeout: Duration,
        returns_after_skip: bool,
        max_records: usize,
    ) -> BoxFuture<'_, Result<(Vec<Event>, usize), ClientError>> {
        Box::pin(async move {
            let started = Instant::now();
            let mut until = started + timeout;
            loop {
                let mut room = max_records;
                let (mut events, assigned) = {
                    let mut state = self.shared.state.lock();
                    let held = state.ready.len();
                    let events = state.take(&mut room);
                    if state.pass_marks() || state.ready.len() < held {
                        // There is more to fetch, or room for it.
                        self.shared.changed.notify_one();
                    }
                    if state.marks.needs_reports() {
                        until = until.min(started + HELD_INTERVAL);
                    }
                    (events, !state.partitions.is_empty())
                };
                if !assigned {
                    return Err(ClientError::invalid("poll: no partition is assigned"));
                }
                if !events.is_empty() {
                    events.retain_mut(|event| event.keep_matching(&self.filter));
                    if !events.is_empty() || returns_after_skip || Instant::now() >= until {
                        return Ok((events, max_records - room));
                    }
                }
                if timeout_at(until, self.shared.came.notified()).await.is_err() {
                    return Ok((Vec::new(), 0));
                }
            }
        })
    }

    /// Offset of the next record that a poll will give; `None` while the start is not resolved, or not assigned.
    #[must_use]
    pub fn position(&self, topic: &str, partition: u32) -> Option<i64> {
        let source = TopicPartition { topic: Arc::from(topic), partition };
        self.shared.state.lock().partitions.get(&source)?.position
    }

    /// Why a partition is not being read: the last error of the first partition whose latest attempt failed. Paused partitions
    /// do not count. It tells a failure from a quiet topic before [`Event::Failed`] does.
    #[must_use]
    pub fn last_error(&self) -> Option<ClientError> {
        let state = self.shared.state.lock();
        let failing = state.partitions.iter().filter(|(_, part)| !part.paused && part.last_error.is_some());
        let first =
            failing.min_by_key(|(source, _)| *source).and_then(|(_, part)| part.last_error.as_deref());
        first.or_else(|| state.marks.last_error()).cloned()
    }

    /// Goes on elsewhere; what was buffered of the partition is dropped.
    ///
    /// # Errors
    /// The partition is not assigned, or a negative offset.
    pub fn seek(&mut self, topic: &str, partition: u32, to: Start) -> Result<(), ClientError> {
        self.change("seek", topic, partition, |source, state| {
            check(source, to)?;
            let generation = state.generation();
            if let Some(part) = state.partitions.get_mut(source) {
                part.generation = generation;
                part.begin(to);
                if !part.in_group {
                    // The caller's position refers to the topic as it is now.
                    part.topic_id = 0;
                }
            }
            state.marks.restart(&source.topic);
            state.pass_marks();
            Ok(())
        })
    }

    /// Gives nothing of the partition until [`Self::resume`]; its position stays.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), ClientError> {
        self.change("pause", topic, partition, |source, state| {
            state.partitions.get_mut(source).into_iter().for_each(|p| p.paused = true);
            Ok(())
        })
    }

    /// Ends [`Self::pause`].
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), ClientError> {
        self.change("resume", topic, partition, |source, state| {
            state.partitions.get_mut(source).into_iter().for_each(|p| p.paused = false);
            Ok(())
        })?;
        self.shared.came.notify_one();
        Ok(())
    }

    fn change(
        &self,
        what: &str,
        topic: &str,
        partition: u32,
        with: impl FnOnce(&TopicPartition, &mut State) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let source = TopicPartition { topic: Arc::from(topic), partition };
        let mut state = self.shared.state.lock();
        if !state.partitions.contains_key(&source) {
            let message = format!("{what}: partition {source} is not assigned");
            return Err(ClientError::invalid(message));
        }
        with(&source, &mut state)?;
        drop(state);
        self.shared.changed.notify_one();
        Ok(())
    }

    /// Where each assigned partition ends now (behind its last acknowledged record), in order.
    ///
    /// # Errors
    /// A partition that does not answer within the client's deadline.
    pub fn end_offsets(&self) -> BoxFuture<'_, Result<Vec<OffsetResult>, ClientError>> {
        Box::pin(async move {
            let query =
                |p: TopicPartition| OffsetQuery { topic: p.topic, partition: p.partition, at: At::Latest };
            let queries: Vec<_> = self.assignment().into_iter().map(query).collect();
            self.shared.client.list_offsets(&queries).await
        })
    }
}

fn check(source: &TopicPartition, start: Start) -> Result<(), ClientError> {
    match start {
        Start::Offset(offset) if offset < 0 => Err(ClientError::invalid(format!(
            "invalid offset {offset} for partition {source}: expected 0 or more"
        ))),
        _ => Ok(()),
    }
}
