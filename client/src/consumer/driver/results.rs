//! Applies the results of the driver's tasks to the consumer's state.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::{Done, Driver};
use crate::{
    ClientError,
    consumer::{
        Start, TopicPartition,
        budget::Share,
        fetch::{Asked, Fetched},
        state::{Line, Ready, State},
    },
    offsets::unknown_partition,
    topology::TopicFacts,
};

impl Driver {
    /// Takes over a topic's growths from the cache, with the partitions that they have added.
    fn learn_growths(&self, state: &mut State, topic: &Arc<str>) {
        if let Some((facts, growths)) = self.shared.client.inner.topology.growths(topic)
            && state.marks.learn(topic, facts.id, growths)
        {
            state.follow(topic, facts);
            self.shared.changed.notify_one();
        }
    }

    pub(super) fn done(&mut self, done: Done) {
        let shared = self.shared.clone();
        let mut state = shared.state.lock();
        match done {
            Done::Fetched(line, number, asked, answer) => {
                // One that was given up while it ended must not count beside its successor.
                if self.fetching.get(&line).is_none_or(|(current, ..)| *current != number) {
                    return;
                }
                self.fetching.remove(&line);
                match answer {
                    Ok((fetched, share, tail)) => {
                        self.tails.insert(line.clone(), tail);
                        self.fetched(&mut state, line, asked, fetched, share);
                    }
                    Err(e) => {
                        for a in asked {
                            self.failed(&mut state, &a, &e);
                        }
                    }
                }
            }
            Done::Started(asked, result) => match result {
                Ok(offset) => {
                    if let Some(part) = state.current(&asked.source, asked.generation) {
                        part.begin(Start::Offset(offset));
                    }
                }
                Err(e) => self.failed(&mut state, &asked, &e),
            },
            Done::StartedTogether(all) => {
                for (asked, found) in all {
                    let Some(part) = state.current(&asked.source, asked.generation) else { continue };
                    match found {
                        Some(offset) => part.begin(Start::Offset(offset)),
                        // The next attempt is one of its own.
                        None => (part.busy, part.attempt) = (false, 1),
                    }
                }
            }
            Done::Topic(topic, described) => {
                self.refreshing.remove(&topic);
                self.learn_growths(&mut state, &topic);
                self.described(&mut state, &topic, &described);
            }
            Done::Checked(topics) => {
                self.checked_at = Some(Instant::now());
                for (topic, facts) in topics {
                    state.follow(&topic, facts);
                    self.learn_growths(&mut state, &topic);
                }
            }
            Done::Marks(topic, restart, response) => {
                if state.marks.checked(&topic, restart, response, Instant::now()) {
                    shared.changed.notify_one();
                }
            }
        }
        if state.pass_marks() {
            shared.changed.notify_one();
        }
        drop(state);
        shared.came.notify_one();
    }

    /// Fails the partitions that waited for a description of `topic` and still have no route.
    fn described(&self, state: &mut State, topic: &Arc<str>, described: &Result<TopicFacts, ClientError>) {
        let topology = &self.shared.client.inner.topology;
        let mut failures = Vec::new();
        for (source, part) in
            state.partitions.iter().filter(|(s, p)| s.topic == *topic && !p.busy && !p.stopped)
        {
            let error = match described {
                Err(e) if part.stale.is_some() || topology.route(topic, source.partition).is_none() => {
                    e.clone()
                }
                // Retryable, because this broker may not have seen the topic grow yet.
                Ok(facts) if source.partition >= facts.partitions && part.not_before.is_none() => {
                    ClientError {
                        retryable: true,
                        ..unknown_partition(topic, source.partition, facts.partitions)
                    }
                }
                _ => continue,
            };
            failures.push((Asked::new(source, part, part.fetch_at, 0), error));
        }
        for (asked, error) in failures {
            self.failed(state, &asked, &error);
        }
    }

    fn fetched(&self, state: &mut State, line: Line, asked: Vec<Asked>, fetched: Vec<Fetched>, share: Share) {
        let mut events = VecDeque::new();
        let mut missing: HashMap<TopicPartition, Asked> =
            asked.into_iter().map(|a| (a.source.clone(), a)).collect();
        for f in fetched {
            missing.remove(&f.asked.source);
            let topic = &f.asked.source.topic;
            if !state.marks.knows(topic, f.grown_to) {
                self.learn_growths(state, topic);
            }
            match f.result {
                // P6. The retry describes the topic first.
                Ok(_) if !state.marks.knows(topic, f.grown_to) => {
                    let why = format!(
                        "fetch {}: the topic has grown, and its marks are not known yet",
                        f.asked.source
                    );
                    self.failed(state, &f.asked, &ClientError::new(ErrorCode::NotReady, why));
                }
                Ok(decoded) => {
                    state.turn += 1;
                    let turn = state.turn;
                    let Some(part) = state.current(&f.asked.source, f.asked.generation) else { continue };
                    part.busy = false;
                    part.attempt = 0;
                    part.failing_since = None;
                    part.last_error = None;
                    part.fetch_at = decoded.next;
                    part.stopped = decoded.stop;
                    if !decoded.events.is_empty() {
                        part.turn = turn;
                    }
                    events.extend(decoded.events);
                }
                Err(e) => self.failed(state, &f.asked, &e),
            }
        }
        for a in missing.into_values() {
            let e = ClientError::new(
                ErrorCode::NotReady,
                format!("fetch {}: the partition is missing from the response", a.source),
            );
            self.failed(state, &a, &e);
        }
        state.stage(Ready { line: Some(line), events, share });
    }

    /// A partition could not be served: learn from it, wait, and tell the caller when it matters.
    fn failed(&self, state: &mut State, asked: &Asked, e: &ClientError) {
        let now = Instant::now();
        let topology = &self.shared.client.inner.topology;
        let source = &asked.source;
        let Some(part) = state.current(source, asked.generation) else { return };
        part.busy = false;
        part.last_error = Some(Box::new(e.clone()));
        if !e.retryable {
            part.stopped = true;
        } else {
            match &e.owner {
                Some(h) => {
                    topology.hint(&source.topic, source.partition, &h.address, h.epoch);
                    part.stale = None;
                }
                None => {
                    part.stale = topology.route(&source.topic, source.partition).map(|(_, g)| g);
                }
            }
            let pause = if e.owner.is_some() && part.attempt == 0 {
                Duration::ZERO
            } else {
                self.shared.client.backoff().delay(part.attempt)
            };
            part.attempt = part.attempt.saturating_add(1);
            part.not_before = Some(now + pause.max(e.retry_after.unwrap_or_default()));
            let since = *part.failing_since.get_or_insert(now);
            if now.duration_since(since) < self.shared.config.report_after {
                return;
            }
            part.failing_since = Some(now);
        }
        state.report(source, asked.generation, e.clone());
    }
}
