//! Consumer groups: a consumer whose partitions a coordinator assigns, and whose positions are committed.
//!
//! A task keeps the member alive over one stream (`member`); [`GroupConsumer::poll`] makes what is read follow what is
//! assigned, so that everything which concerns records happens in the caller's own time. What a poll gave counts as
//! processed when the next poll, or `close`, is called.

mod admin;
mod begin;
mod config;
mod coordinator;
mod follow;
mod member;
mod offsets;
mod poll_size;
mod recreated;
mod transactional;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_types::{ErrorCode, RecordFilter};
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};

use self::{
    member::Member,
    offsets::{By, Done},
    poll_size::PollSize,
};
use crate::{Client, ClientError, Consumer, Event, OffsetResult, Start, TopicPartition};

pub use admin::{Groups, ResetTo};
pub use config::{CommitMode, GroupConsumerConfig};
pub(crate) use coordinator::Coordinators;
pub use offsets::CommittedPosition;
pub(crate) use recreated::KnownTopics;

/// How soon automatic commits follow when a partition waits at a mark of its topic's growth. It also spaces their retries.
const COMMIT_AT_MARK: Duration = Duration::from_millis(50);

/// What a poll of a group's consumer gives.
#[derive(Clone, Debug)]
pub enum GroupEvent {
    /// Records, gaps, trouble of an assigned partition.
    Read(Event),
    /// These partitions are read from now on.
    Assigned(Vec<TopicPartition>),
    /// These partitions are read no further. Finish what is under way and, with manual commits, commit it: the next poll
    /// gives them up.
    Revoking(Vec<TopicPartition>),
    /// These partitions belong to somebody else already, because this member was not heard or did not poll in time. What was
    /// not committed is read again there; commits of it are refused.
    Lost(Vec<TopicPartition>),
}

/// A partition that this member has.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Held {
    topic_id: u64,
    /// Which question after its start counts: it may have been given up and assigned again since an earlier one.
    question: u64,
    /// Its start was found and it is being read.
    reading: bool,
}

/// Reads the partitions that its group's coordinator assigns to it. Dropping it leaves the group without a commit.
#[derive(Debug)]
pub struct GroupConsumer {
    client: Client,
    config: GroupConsumerConfig,
    consumer: Consumer,
    member: Arc<Member>,
    /// Which life of the member the fields below belong to.
    life: u64,
    held: BTreeMap<TopicPartition, Held>,
    /// Announced, to be given up by the next poll.
    leaving: BTreeSet<TopicPartition>,
    starts: JoinSet<follow::Found>,
    /// Questions after starts so far.
    questions: u64,
    committed: BTreeMap<TopicPartition, i64>,
    commit_at: Instant,
    /// At most one: the next begins when it has ended, or an older position could come last.
    commits: JoinSet<Commit>,
    /// Commits that were sent so far, in all lives.
    numbers: u64,
    topics: KnownTopics,
    poll_size: PollSize,
}

/// A commit that has ended: of which life of the member, what, and the verdicts.
struct Commit {
    life: u64,
    positions: Vec<(TopicPartition, i64, u64)>,
    done: Result<Vec<Result<Done, ClientError>>, ClientError>,
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        self.member.stop();
    }
}

impl Client {
    /// A consumer in a group; returns when it has joined.
    ///
    /// # Errors
    /// A configuration outside its limits, `INSTANCE_IN_USE`, `MEMBER_IN_USE`, `UNSUPPORTED` (a group of another mode), or no
    /// answer within the deadline.
    pub fn group_consumer(
        &self,
        config: GroupConsumerConfig,
    ) -> BoxFuture<'_, Result<GroupConsumer, ClientError>> {
        Box::pin(async move {
            config.check()?;
            let topics = KnownTopics::describe(self, &config).await?;
            self.join_group(config, topics, false).await
        })
    }

    /// With `replace`, the member takes the place of a live one with the same id. It fails when it is removed from the group
    /// instead of rejoining, which would displace its own successor. The caller has checked `config`.
    pub(crate) async fn join_group(
        &self,
        config: GroupConsumerConfig,
        topics: KnownTopics,
        replace: bool,
    ) -> Result<GroupConsumer, ClientError> {
        let member = Member::start(self.clone(), config.clone(), replace);
        let consumer = Consumer::start(self.clone(), config.fetch.clone(), config.group.clone());
        let group = GroupConsumer {
            client: self.clone(),
            consumer,
            member,
            life: 0,
            held: BTreeMap::new(),
            leaving: BTreeSet::new(),
            starts: JoinSet::new(),
            questions: 0,
            committed: BTreeMap::new(),
            commit_at: Instant::now(),
            commits: JoinSet::new(),
            numbers: 0,
            poll_size: PollSize::new(),
            topics,
            config,
        };
        group.member.joined(self.deadline()).await?;
        Ok(group)
    }

    /// Groups as an operator sees them, and their committed offsets.
    #[must_use]
    pub fn groups(&self) -> Groups {
        Groups::new(self.clone())
    }
}

impl GroupConsumer {
    /// What has come, waiting at most `timeout` for the first event; empty after it. Everything that earlier polls gave
    /// counts as processed by this call: with [`CommitMode::Auto`] it is committed when due, and before a partition is
    /// given up.
    ///
    /// A poll returns at most 100 records at first, and then as many as the caller handles in a third of the rebalance timeout.
    ///
    /// If a topic has grown, its later records wait until the group has finished the earlier ones, which keeps each key's order.
    ///
    /// It has to be called at least every [`GroupConsumerConfig::max_poll_interval`], else the member leaves the group and
    /// its partitions go to others ([`GroupEvent::Lost`]).
    ///
    /// # Errors
    /// What ends the membership for good, such as `INSTANCE_IN_USE` or `UNSUPPORTED`.
    pub fn poll(&mut self, timeout: Duration) -> BoxFuture<'_, Result<Vec<GroupEvent>, ClientError>> {
        Box::pin(async move {
            let until = Instant::now() + timeout;
            let max_records = self.poll_size.start(Instant::now());
            self.member.polled();
            self.give_up().await;
            loop {
                let member = self.member.clone();
                let news = member.news();
                tokio::pin!(news);
                // Registered before the look: what comes in between is not missed.
                news.as_mut().enable();
                let events = self.follow()?;
                if !events.is_empty() {
                    return Ok(events);
                }
                if self.consumer.note_poll(&self.committed) {
                    self.commit_at = self.commit_at.min(Instant::now() + COMMIT_AT_MARK);
                }
                self.commit_when_due();
                let reading = self.held.values().any(|h| h.reading);
                let left = until.saturating_duration_since(Instant::now());
                tokio::select! {
                    () = &mut news => {}
                    Some(found) = self.starts.join_next(), if !self.starts.is_empty() => {
                        if let Ok(found) = found {
                            let events = self.started(found);
                            if !events.is_empty() {
                                return Ok(events);
                            }
                        }
                    }
                    Some(commit) = self.commits.join_next(), if !self.commits.is_empty() => {
                        // One that fails is tried again with the next; what it costs is that records are read twice.
                        if let Err(error) = self.noted(commit) {
                            tracing::debug!(group = self.config.group, %error, "cannot commit offsets; retrying");
                        }
                    }
                    events = self.consumer.poll_with(left, true, max_records), if reading => {
                        let (events, records) = events?;
                        self.poll_size.finish(records, Instant::now());
                        if !events.is_empty() || Instant::now() >= until {
                            return Ok(events.into_iter().map(GroupEvent::Read).collect());
                        }
                    }
                    () = sleep_until(until), if !reading => return Ok(Vec::new()),
                }
            }
        })
    }

    /// As [`Consumer::set_filter`]. Skipped records are committed like the others, so all members should use the same filter.
    pub fn set_filter(&mut self, filter: RecordFilter) {
        self.consumer.set_filter(filter);
    }

    /// The partitions that this member has, in order.
    #[must_use]
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.held.keys().filter(|p| !self.leaving.contains(*p)).cloned().collect()
    }

    /// The member's id.
    #[must_use]
    pub fn member_id(&self) -> &str {
        self.member.id()
    }

    /// Offset of the next record that a poll will give; `None` while the start is not found, or not assigned.
    #[must_use]
    pub fn position(&self, topic: &str, partition: u32) -> Option<i64> {
        self.consumer.position(topic, partition)
    }

    /// As [`Consumer::last_error`], for the partitions of this member.
    #[must_use]
    pub fn last_error(&self) -> Option<ClientError> {
        self.consumer.last_error()
    }

    /// Goes on elsewhere; the committed offset follows with the next commit.
    ///
    /// # Errors
    /// The partition is not read by this member, or a negative offset.
    pub fn seek(&mut self, topic: &str, partition: u32, to: Start) -> Result<(), ClientError> {
        self.consumer.seek(topic, partition, to)
    }

    /// Gives nothing of the partition until [`Self::resume`], or until it is assigned anew; its position stays.
    ///
    /// # Errors
    /// The partition is not read by this member.
    pub fn pause(&mut self, topic: &str, partition: u32) -> Result<(), ClientError> {
        self.consumer.pause(topic, partition)
    }

    /// Ends [`Self::pause`].
    ///
    /// # Errors
    /// The partition is not read by this member.
    pub fn resume(&mut self, topic: &str, partition: u32) -> Result<(), ClientError> {
        self.consumer.resume(topic, partition)
    }

    /// Where each partition that is read ends now.
    ///
    /// # Errors
    /// A partition that does not answer within the client's deadline.
    pub fn end_offsets(&self) -> BoxFuture<'_, Result<Vec<OffsetResult>, ClientError>> {
        Box::pin(async move { self.consumer.end_offsets().await })
    }

    /// Commits everything that polls gave so far, and waits until that is durable.
    ///
    /// # Errors
    /// The first partition that could not be committed: `FENCED_MEMBER` or `UNKNOWN_MEMBER` when it is somebody else's by
    /// now, or no answer within the deadline.
    pub fn commit(&mut self) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let all = self.positions(self.held.keys());
            self.commit_positions(all).await
        })
    }

    /// Commits these positions (each the next record to be read) of partitions that this member has.
    ///
    /// # Errors
    /// As [`Self::commit`]; `OFFSET_OUT_OF_RANGE` beyond the end of a partition.
    pub async fn commit_offsets(
        &mut self,
        offsets: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> Result<(), ClientError> {
        self.commit_positions(offsets.into_iter().collect()).await
    }

    /// What the group has committed, of the partitions that this member has.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER`, `FENCED_MEMBER`, or no answer within the deadline.
    pub fn committed(&self) -> BoxFuture<'_, Result<Vec<CommittedPosition>, ClientError>> {
        Box::pin(async move {
            let (member, epoch) = self.identity()?;
            let parts: Vec<(TopicPartition, u64)> =
                self.held.iter().map(|(p, h)| (p.clone(), h.topic_id)).collect();
            offsets::fetch(&self.client, &self.config.group, Some((&member, epoch)), &parts).await
        })
    }

    /// Commits what was processed (not with [`CommitMode::Manual`]) and leaves the group, so that others take over at once.
    ///
    /// # Errors
    /// Of the commit; the group is left in any case.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let done = match self.config.commit {
            CommitMode::Auto { .. } => self.commit().await,
            CommitMode::Manual => Ok(()),
        };
        self.leave().await;
        done
    }

    /// Leaves the group without a commit.
    pub async fn leave(self) {
        self.member.leave(self.client.deadline()).await;
    }

    /// For a successor that must still notice the re-creation of these topics.
    pub(crate) fn known_topics(&self) -> KnownTopics {
        self.topics.clone()
    }

    fn identity(&self) -> Result<(String, u64), ClientError> {
        match self.member.epoch() {
            Some((life, epoch)) if life == self.life => Ok((self.member.id().to_owned(), epoch)),
            _ => Err(ClientError::new(
                ErrorCode::UnknownMember,
                format!("group {}: this member is not currently in the group", self.config.group),
            )),
        }
    }

    fn positions<'a>(&self, of: impl Iterator<Item = &'a TopicPartition>) -> Vec<(TopicPartition, i64)> {
        of.filter_map(|p| Some((p.clone(), self.consumer.position(&p.topic, p.partition)?))).collect()
    }

    /// Commits these positions after what is under way.
    async fn commit_positions(&mut self, all: Vec<(TopicPartition, i64)>) -> Result<(), ClientError> {
        while let Some(earlier) = self.commits.join_next().await {
            // What it could not commit is among these, or was given up.
            drop(self.noted(earlier));
        }
        self.begin_commit(all)?;
        match self.commits.join_next().await {
            Some(commit) => self.noted(commit),
            None => Ok(()),
        }
    }

    /// Sends the positions that are not committed yet.
    fn begin_commit(&mut self, all: Vec<(TopicPartition, i64)>) -> Result<(), ClientError> {
        let positions: Vec<(TopicPartition, i64, u64)> = all
            .into_iter()
            .filter(|(p, at)| self.committed.get(p) != Some(at))
            .map(|(p, at)| {
                let id = self.held.get(&p).map_or(0, |h| h.topic_id);
                (p, at, id)
            })
            .collect();
        if positions.is_empty() {
            return Ok(());
        }
        let (member, epoch) = self.identity()?;
        let (client, group, life) = (self.client.clone(), self.config.group.clone(), self.life);
        let number = self.number();
        self.commits.spawn(async move {
            let by = By { member: &member, epoch, number };
            let done = offsets::commit(&client, &group, by, &positions).await;
            Commit { life, positions, done }
        });
        Ok(())
    }

    /// Takes over what a commit came to; its first error.
    fn noted(&mut self, commit: Result<Commit, JoinError>) -> Result<(), ClientError> {
        let Commit { life, positions, done } =
            commit.map_err(|e| ClientError::new(ErrorCode::Internal, format!("commit offsets: {e}")))?;
        let mut first = Ok(());
        for ((p, at, _), verdict) in positions.into_iter().zip(done?) {
            match verdict {
                Ok(Done::Written) if life == self.life && self.held.contains_key(&p) => {
                    self.committed.insert(p, at);
                }
                Err(e) if first.is_ok() => first = Err(e),
                Ok(_) | Err(_) => {}
            }
        }
        first
    }

    /// Without a wait for it: records go on coming while a coordinator is away.
    fn commit_when_due(&mut self) {
        let CommitMode::Auto { every } = self.config.commit else { return };
        if Instant::now() < self.commit_at || !self.commits.is_empty() {
            return;
        }
        self.commit_at = Instant::now() + every;
        let all = self.positions(self.held.keys());
        if let Err(error) = self.begin_commit(all) {
            tracing::debug!(group = self.config.group, %error, "cannot commit offsets; retrying");
        }
    }
}
