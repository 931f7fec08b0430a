//! Declarative changes, as the Kubernetes operator and `tidemill apply` make them.

use std::collections::{BTreeSet, HashMap};

use tidemill_meta_client::MetaStatus;
use tidemill_proto::v1;
use tidemill_types::{
    Claim, Revision, TopicControl, TopicId, TopicRecord,
    meta::{Adoption, TopicDone},
};

/// The desired state of a topic.
#[derive(Clone, Debug)]
pub struct TopicSpec {
    /// The topic's name.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// Keys that are absent get their defaults.
    pub config: HashMap<String, String>,
    /// Who owns the topic from now on.
    pub claim: Option<Claim>,
    /// What to do with an existing topic that this claim does not hold.
    pub adoption: Adoption,
}

/// A topic with its claim and its deletion state.
#[derive(Clone, Debug)]
pub struct TopicState {
    /// Its metadata.
    pub topic: TopicRecord,
    /// Its claim and tombstone.
    pub control: Option<TopicControl>,
    /// The effective value of every configuration key.
    pub config: HashMap<String, String>,
    /// Whether it has the default retention, and a queue for which that waits. False where ownership is not reported.
    pub waits_for_queues: bool,
    /// 0 where ownership is not reported.
    pub partitions_without_owner: u32,
    /// Brokers that own at least one partition; 0 where ownership is not reported.
    pub brokers: u32,
    /// `None` where ownership is not reported, and while a partition has no owner or is moving.
    pub ownership: Option<v1::TopicOwnership>,
}

impl TopicState {
    /// Increases with every change of the topic, its claim or its tombstone.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.topic.version.0 + self.control.as_ref().map_or(0, |c| c.version.0)
    }
}

/// The result of applying a [`TopicSpec`].
#[derive(Clone, Debug)]
pub struct AppliedTopic {
    /// The topic afterwards.
    pub state: TopicState,
    /// What happened.
    pub done: TopicDone,
    /// Each difference as `field: old -> new`.
    pub changes: Vec<String>,
}

/// Deletes a topic so that it can be restored until it is purged.
#[derive(Clone, Debug)]
pub struct DeletionSpec {
    /// The topic's name.
    pub name: String,
    /// The claim that must hold the topic.
    pub claim_uid: Option<String>,
    /// How long its data is kept.
    pub purge_after_ms: i64,
    /// Fail if the topic has records.
    pub only_if_empty: bool,
    /// Whether to fail if it is a queue's own topic. `None` fails unless the queue is claimed. Ignored without `claim_uid`.
    pub protect_queue: Option<bool>,
}

/// The result of a [`DeletionSpec`].
#[derive(Clone, Debug)]
pub enum DeletedTopic {
    /// This request deleted it.
    Deleted(TopicState),
    /// An earlier request deleted it.
    AlreadyDeleted(TopicState),
    /// There is no such topic.
    Absent,
    /// It was left alone because another claim, or none, holds it.
    NotHolder(Option<Claim>),
}

/// Selects topics.
#[derive(Clone, Debug)]
pub struct TopicQuery {
    /// Empty selects all topics, page by page.
    pub names: Vec<String>,
    /// Only topics with higher ids.
    pub after: Option<TopicId>,
    /// The page size; 0 selects the default.
    pub limit: u32,
    /// Only topics that have a claim.
    pub claimed_only: bool,
}

/// One page of topics.
#[derive(Clone, Debug)]
pub struct TopicPage {
    /// In order of id.
    pub topics: Vec<TopicState>,
    /// Where the next page starts, if there may be one.
    pub next_after: Option<TopicId>,
    /// The metadata revision that was read.
    pub revision: Revision,
    /// This broker's default topic configuration.
    pub defaults: HashMap<String, String>,
    /// This broker's limit on the replication factor.
    pub max_copies: Option<u8>,
}

/// An event of a topic watch.
#[derive(Clone, Debug)]
pub enum TopicEvent {
    /// Forget all topics. The full list follows.
    Reload,
    /// A topic was created or changed.
    Changed(Box<TopicState>),
    /// A topic was purged.
    Removed(TopicId),
    /// The full list is complete.
    Synced,
    /// Nothing has changed.
    KeepAlive,
}

/// What each member of the metadata quorum reports.
#[derive(Clone, Debug)]
pub struct QuorumStatus {
    /// By address; `None` for a member that did not respond.
    pub members: Vec<(String, Option<MetaStatus>)>,
    /// The node ids of the voters, according to the most up-to-date member.
    pub voters: BTreeSet<u64>,
}

impl QuorumStatus {
    /// The reports of the members that responded.
    pub fn statuses(&self) -> impl Iterator<Item = &MetaStatus> {
        self.members.iter().filter_map(|(_, s)| s.as_ref())
    }

    /// The leader with the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<&MetaStatus> {
        self.statuses().filter(|s| s.role == "leader").max_by_key(|s| s.term)
    }

    /// How many voters form a majority.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The voters that responded.
    #[must_use]
    pub fn reachable(&self) -> BTreeSet<u64> {
        self.statuses().map(|s| s.node).filter(|n| self.voters.contains(n)).collect()
    }
}

/// What an operator intends to do with a member.
#[derive(Clone, Debug, Copy, PartialEq, Eq)]
pub enum MemberAction {
    /// Stop it briefly.
    Restart,
    /// Stop it permanently.
    Remove,
}
