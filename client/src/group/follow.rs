//! Makes what is read follow what is assigned. Partitions that stay are not touched: nothing of them pauses.

use std::{collections::BTreeMap, time::Duration};

use tidemill_proto::v1::{self, start_at::At};

use super::{CommitMode, GroupConsumer, GroupEvent, Held, begin, offsets::By};
use crate::{ClientError, Start, TopicPartition};

/// Where partitions begin that were assigned, and to which life of the member the question belonged.
pub(super) struct Found {
    life: u64,
    question: u64,
    parts: Vec<TopicPartition>,
    start: Start,
    offsets: Result<BTreeMap<TopicPartition, Option<i64>>, ClientError>,
}

impl GroupConsumer {
    /// Takes over what the coordinator said since the last look.
    pub(super) fn follow(&mut self) -> Result<Vec<GroupEvent>, ClientError> {
        let seen = self.member.seen()?;
        let mut events = Vec::new();
        if seen.life != self.life || seen.current.is_none() {
            let lost: Vec<TopicPartition> = std::mem::take(&mut self.held).into_keys().collect();
            for p in &lost {
                self.consumer.remove(p);
            }
            self.leaving.clear();
            self.starts.abort_all();
            self.committed.clear();
            self.life = seen.life;
            if !lost.is_empty() {
                events.push(GroupEvent::Lost(lost));
            }
        }
        let Some(a) = seen.current else { return Ok(events) };
        let rebalance_timeout = Duration::from_millis(a.rebalance_timeout_ms.into());
        self.poll_size.set_timeout(rebalance_timeout.min(self.config.max_poll_interval));
        let wanted: BTreeMap<TopicPartition, u64> =
            a.assigned.iter().filter(|p| !p.topic.is_empty()).map(|p| (source(p), p.topic_id)).collect();
        // Announced first, given up by the next poll: the caller may have records of it in its hands.
        let going: Vec<TopicPartition> = self
            .held
            .iter()
            .filter(|(p, h)| wanted.get(*p) != Some(&h.topic_id) && !self.leaving.contains(*p))
            .map(|(p, _)| p.clone())
            .collect();
        if !going.is_empty() {
            for p in &going {
                self.consumer.stop_fetching(p);
            }
            self.leaving.extend(going.iter().cloned());
            events.push(GroupEvent::Revoking(going));
        }
        let new: Vec<(TopicPartition, u64)> =
            wanted.into_iter().filter(|(p, _)| !self.held.contains_key(p)).collect();
        if !new.is_empty() {
            self.questions += 1;
            for (p, topic_id) in &new {
                let held = Held { topic_id: *topic_id, question: self.questions, reading: false };
                self.held.insert(p.clone(), held);
                events.extend(self.topics.note(p, *topic_id).map(GroupEvent::Read));
            }
            let configured = a.start_at.as_ref().and_then(start).unwrap_or(self.config.start);
            // Everything in a topic that is younger than this member is new to it, wherever it began in the others.
            let from_zero = if configured == Start::Earliest { configured } else { Start::Offset(0) };
            let (younger, others) =
                new.into_iter().partition(|(p, id)| self.topics.starts_at_zero(p, *id, configured));
            self.find_starts(younger, from_zero, a.epoch);
            self.find_starts(others, configured, a.epoch);
        }
        if self.leaving.is_empty() {
            self.confirm(a.revision);
        }
        Ok(events)
    }

    /// Of the next commit.
    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn find_starts(&mut self, new: Vec<(TopicPartition, u64)>, start: Start, epoch: u64) {
        if new.is_empty() {
            return;
        }
        let (client, group) = (self.client.clone(), self.config.group.clone());
        let (life, question) = (self.life, self.questions);
        let (member, number) = (self.member.id().to_owned(), self.number());
        self.starts.spawn(async move {
            let offsets =
                begin::find(&client, &group, By { member: &member, epoch, number }, &new, start).await;
            if offsets.as_ref().map_or(0, BTreeMap::len) < new.len() {
                // The rest is asked for again after a while.
                tokio::time::sleep(client.backoff().delay(4)).await;
            }
            let parts = new.into_iter().map(|(p, _)| p).collect();
            Found { life, question, parts, start, offsets }
        });
    }

    /// Begins to read.
    pub(super) fn started(&mut self, found: Found) -> Vec<GroupEvent> {
        if found.life != self.life {
            return Vec::new();
        }
        // An answer that took its time may be about an earlier assignment: others have read and committed since.
        let current = |p: &TopicPartition| self.held.get(p).is_some_and(|h| h.question == found.question);
        let parts: Vec<TopicPartition> = found.parts.into_iter().filter(current).collect();
        let mut all = match found.offsets {
            Ok(all) => all,
            Err(error) => {
                // Never "no offset": the coordinator is asked again, or the member is told that it is out.
                tracing::debug!(group = self.config.group, %error, "cannot fetch committed offsets; retrying");
                self.ask_again(parts);
                return Vec::new();
            }
        };
        let (mut begun, mut open) = (Vec::new(), Vec::new());
        for p in parts {
            let Some(held) = self.held.get_mut(&p).filter(|h| !h.reading) else { continue };
            if self.leaving.contains(&p) {
                continue;
            }
            let Some(committed) = all.remove(&p) else {
                open.push(p);
                continue;
            };
            held.reading = true;
            if let Some(offset) = committed {
                self.committed.insert(p.clone(), offset);
            }
            self.consumer.add(&p, held.topic_id, committed.map_or(found.start, Start::Offset));
            begun.push(p);
        }
        self.ask_again(open);
        if begun.is_empty() { Vec::new() } else { vec![GroupEvent::Assigned(begun)] }
    }

    /// These are as if they were assigned just now.
    fn ask_again(&mut self, parts: Vec<TopicPartition>) {
        for p in parts {
            if !self.leaving.contains(&p) {
                self.held.remove(&p);
            }
        }
    }

    /// What was announced goes: committed first, then confirmed.
    pub(super) async fn give_up(&mut self) {
        if self.leaving.is_empty() {
            return;
        }
        if matches!(self.config.commit, CommitMode::Auto { .. }) {
            let all = self.positions(self.leaving.iter());
            if let Err(error) = self.commit_positions(all).await {
                tracing::warn!(group = self.config.group, %error, "cannot commit offsets of revoked partitions");
            }
        }
        for p in std::mem::take(&mut self.leaving) {
            self.consumer.remove(&p);
            self.held.remove(&p);
            self.committed.remove(&p);
        }
        // The assignment may have moved on: `follow` confirms the newest one.
    }

    fn confirm(&self, revision: u64) {
        let owned = self.held.iter().map(|(p, h)| (p.clone(), h.topic_id)).collect();
        self.member.applied(self.life, revision, owned);
    }
}

fn source(p: &v1::AssignedPartition) -> TopicPartition {
    TopicPartition { topic: p.topic.as_str().into(), partition: p.partition }
}

fn start(s: &v1::StartAt) -> Option<Start> {
    Some(match s.at? {
        At::Earliest(_) => Start::Earliest,
        At::Latest(_) => Start::Latest,
        At::TimestampMs(ms) => Start::Timestamp(ms),
    })
}
