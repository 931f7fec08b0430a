//! The assigned partitions: positions, owners, what is buffered.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use tokio::time::Instant;

use super::{
    ConsumedBatch, Event, Start, TopicPartition,
    budget::Share,
    marks::{Marks, Progress},
};
use crate::{ClientError, topology::TopicFacts};

/// Fetches of one line that may be on their way or buffered.
const PER_LINE: usize = 2;
/// Lines of a broker. With one, the broker would rest while its answer is decoded, and the consumer while the next one is read; with
/// two, both still did for an eighth of a catch-up.
pub(super) const LINES: u32 = 4;

/// Partitions of one broker that are fetched together, one fetch after the other.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Line {
    pub(super) broker: Arc<str>,
    number: u32,
}

impl Line {
    pub(super) fn of(broker: Arc<str>, source: &TopicPartition) -> Self {
        Self { broker, number: source.partition % LINES }
    }
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) partitions: HashMap<TopicPartition, Part>,
    /// Topics whose new partitions come in by themselves.
    pub(super) followed: Vec<Arc<str>>,
    pub(super) marks: Marks,
    /// Fetched and not yet polled.
    pub(super) ready: VecDeque<Ready>,
    /// Fetches buffered, by line.
    pub(super) buffered: HashMap<Line, usize>,
    pub(super) next_generation: u64,
    /// Partitions take turns in fetches.
    pub(super) turn: u64,
}

/// Events of one fetch.
#[derive(Debug)]
pub(super) struct Ready {
    pub(super) line: Option<Line>,
    pub(super) events: VecDeque<Staged>,
    pub(super) share: Share,
}

/// An event and what it moves.
#[derive(Debug)]
pub(super) struct Staged {
    pub(super) source: TopicPartition,
    /// Of the partition when it was fetched; a seek makes another one.
    pub(super) generation: u64,
    /// The position behind it; `None`: as before.
    pub(super) position: Option<i64>,
    /// `None`: only the position moves.
    pub(super) event: Option<Event>,
}

/// One assigned partition.
#[derive(Debug, Default)]
pub(super) struct Part {
    pub(super) generation: u64,
    /// The id of the topic that the offsets belong to; 0 until the first fetch.
    pub(super) topic_id: u64,
    /// A group assigned it for this topic id only, and revokes it when the topic is re-created.
    pub(super) in_group: bool,
    /// Where to begin, until it is resolved to an offset.
    pub(super) start: Option<Start>,
    /// The next fetch begins here.
    pub(super) fetch_at: i64,
    /// The next record for the caller; `None` while `start` is open.
    pub(super) position: Option<i64>,
    /// The caller needs nothing from this offset on, so it passes the marks after it.
    pub(super) end: Option<i64>,
    pub(super) progress: Progress,
    pub(super) paused: bool,
    /// Waits for a seek.
    pub(super) stopped: bool,
    /// A fetch or a question about it is on its way.
    pub(super) busy: bool,
    pub(super) not_before: Option<Instant>,
    pub(super) attempt: u32,
    /// Since when it has failed.
    pub(super) failing_since: Option<Instant>,
    /// Why its last attempt failed, until one succeeds.
    pub(super) last_error: Option<Box<ClientError>>,
    /// Knowledge of the owner up to this generation proved wrong.
    pub(super) stale: Option<u64>,
    pub(super) turn: u64,
}

impl Part {
    pub(super) fn new(generation: u64, start: Start) -> Self {
        let mut part = Self { generation, ..Self::default() };
        part.begin(start);
        part
    }

    /// From here on.
    pub(super) fn begin(&mut self, start: Start) {
        if let Start::Offset(offset) = start {
            self.start = None;
            self.fetch_at = offset;
            self.position = Some(offset);
        } else {
            self.start = Some(start);
            self.position = None;
        }
        self.progress = Progress::default();
        self.stopped = false;
        self.busy = false;
        self.not_before = None;
        self.attempt = 0;
        self.failing_since = None;
        self.last_error = None;
    }

    /// Whether it can be asked for now.
    pub(super) fn wants(&self, now: Instant) -> bool {
        !self.paused && !self.stopped && !self.busy && self.not_before.is_none_or(|t| t <= now)
    }
}

impl State {
    pub(super) fn generation(&mut self) -> u64 {
        self.next_generation += 1;
        self.next_generation
    }

    /// Whether another fetch of a line fits the buffer.
    pub(super) fn has_room(&self, line: &Line) -> bool {
        self.buffered.get(line).copied().unwrap_or(0) < PER_LINE
    }

    /// The partition, if `generation` is still the one that was asked for.
    pub(super) fn current(&mut self, source: &TopicPartition, generation: u64) -> Option<&mut Part> {
        self.partitions.get_mut(source).filter(|p| p.generation == generation)
    }

    pub(super) fn stage(&mut self, ready: Ready) {
        if ready.events.is_empty() {
            return;
        }
        if let Some(b) = &ready.line {
            *self.buffered.entry(b.clone()).or_default() += 1;
        }
        self.ready.push_back(ready);
    }

    /// Queues an [`Event::Failed`] for the caller.
    pub(super) fn report(&mut self, source: &TopicPartition, generation: u64, error: ClientError) {
        let event = Some(Event::Failed { source: source.clone(), error });
        let events = VecDeque::from([Staged { source: source.clone(), generation, position: None, event }]);
        self.stage(Ready { line: None, events, share: Share::default() });
    }

    /// If all partitions of `topic` are wanted, assigns those that were added and drops those that it lost by being re-created.
    pub(super) fn follow(&mut self, topic: &Arc<str>, facts: TopicFacts) {
        if !self.followed.contains(topic) {
            return;
        }
        self.partitions.retain(|source, part| {
            source.topic != *topic
                || source.partition < facts.partitions
                || !(1..facts.id).contains(&part.topic_id)
        });
        for partition in 0..facts.partitions {
            let source = TopicPartition { topic: topic.clone(), partition };
            if !self.partitions.contains_key(&source) {
                let generation = self.generation();
                self.partitions.insert(source, Part::new(generation, Start::Earliest));
            }
        }
    }

    /// Passes the marks that the positions have reached. Returns whether there were any.
    pub(super) fn pass_marks(&mut self) -> bool {
        self.marks.advance(&self.partitions)
    }

    /// Drops the records at and after the partition's limit, with everything that was fetched after them. They are fetched again later.
    fn cut_at_mark(&mut self, staged: &mut Staged) {
        let Some(limit) = self.marks.limit(&staged.source) else { return };
        let Some(Event::Batch(batch)) = &mut staged.event else { return };
        let Some(held) = batch.records.iter().map(|record| record.offset).find(|offset| *offset >= limit)
        else {
            return;
        };
        let generation = self.generation();
        let Some(part) = self.current(&staged.source, staged.generation).filter(|part| !part.paused) else {
            return;
        };
        part.generation = generation;
        part.fetch_at = held;
        part.busy = false;
        part.stopped = false;
        batch.records.keep_below(limit);
        if batch.records.is_empty() {
            staged.event = None;
        }
        staged.generation = generation;
        staged.position = Some(held);
    }

    /// Everything for the caller that is not paused, up to `room` records, which it counts down; moves the positions.
    pub(super) fn take(&mut self, room: &mut usize) -> Vec<Event> {
        let mut out = Vec::new();
        let mut kept = VecDeque::new();
        for mut ready in std::mem::take(&mut self.ready) {
            let mut left = VecDeque::new();
            while *room > 0
                && let Some(mut staged) = ready.events.pop_front()
            {
                self.cut_at_mark(&mut staged);
                let Some(part) = self.current(&staged.source, staged.generation) else { continue };
                if part.paused {
                    left.push_back(staged);
                    continue;
                }
                if let Some(Event::Batch(batch)) = &mut staged.event {
                    let last = batch.records.get(*room - 1).or_else(|| batch.records.last());
                    if let Some((first, last)) = batch.records.get(0).zip(last) {
                        part.progress.deliver(first.offset, last.offset);
                    }
                    if let Some(next) = batch.records.get(*room).map(|record| record.offset) {
                        let records = batch.records.take_first(std::mem::take(room));
                        let ConsumedBatch { append_time, high_watermark, .. } = *batch;
                        let source = batch.source.clone();
                        out.push(Event::Batch(ConsumedBatch {
                            source,
                            append_time,
                            high_watermark,
                            records,
                        }));
                        part.position = Some(next);
                        ready.events.push_front(staged);
                        break;
                    }
                    *room -= batch.records.len();
                }
                part.position = staged.position.or(part.position);
                out.extend(staged.event);
            }
            if !ready.events.is_empty() {
                left.into_iter().rev().for_each(|paused| ready.events.push_front(paused));
                kept.push_back(ready);
            } else if left.is_empty() {
                if let Some(n) = ready.line.as_ref().and_then(|b| self.buffered.get_mut(b)) {
                    *n = n.saturating_sub(1);
                }
            } else {
                // Of paused partitions: they no longer hold up the others of their line.
                if let Some(n) = ready.line.take().as_ref().and_then(|b| self.buffered.get_mut(b)) {
                    *n = n.saturating_sub(1);
                }
                ready.share = Share::default();
                ready.events = left;
                kept.push_back(ready);
            }
        }
        self.ready = kept;
        out
    }
}
