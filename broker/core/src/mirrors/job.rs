//! What an admitted comparison or revert may do in this cluster.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    api::{FetchPartition, FetchRequest, FetchedPartition, Isolation, JobPosition, JobTopic},
    error::RequestError,
    memory::Charge,
};
use tidemill_broker_topics::fetch::Fetch;
use tidemill_partition_log::OffsetSpec;
use tidemill_proto::v1;
use tidemill_types::{
    ErrorCode, OFFSETS_TOPIC, Offset, PartitionId, TopicName,
    meta::{ControlAction, ControlReply},
    mirror::{
        MirrorChange, MirrorRecord,
        revert::{RevertChange, RevertCursor},
    },
    user::NamePattern,
};
use tokio::sync::mpsc;

use super::{
    Mirrors,
    calls::ListPositions,
    ends::{partitions, settled},
    round_context,
};

type Reply<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

/// A running comparison or revert. Its caller is authorized for its topics. Each method makes one attempt, on whichever broker
/// is responsible, and returns that broker's or the quorum's error.
pub struct MirrorJob {
    pub(super) mirrors: Arc<Mirrors>,
    pub(super) events: mpsc::Sender<Result<v1::MirrorToolEvent, RequestError>>,
    /// The mirror.
    pub record: Arc<MirrorRecord>,
    /// What the caller has named. It is empty for all topics.
    pub patterns: Vec<NamePattern>,
    /// The mirror's topics that match, in order of name.
    pub topics: Vec<JobTopic>,
}

impl MirrorJob {
    /// Waits until the client has room for the event.
    pub async fn report(&self, event: v1::MirrorToolEvent) {
        self.send(Ok(event)).await;
    }

    pub(super) async fn send(&self, item: Result<v1::MirrorToolEvent, RequestError>) {
        if self.events.send(item).await.is_err() {
            tracing::debug!(mirror = %self.record.name, "the client of a comparison or revert has left");
        }
    }

    /// An empty charge for what the job keeps in memory.
    #[must_use]
    pub fn charge(&self) -> Charge {
        self.mirrors.node.pools().consuming.empty(None)
    }

    /// The broker's time, ms since the Unix epoch.
    #[must_use]
    pub fn now_ms(&self) -> i64 {
        self.mirrors.node.now_ms()
    }

    /// Whether the mirror and the caller both select a name that is none of the job's topics.
    #[must_use]
    pub fn leaves_out(&self, name: &TopicName) -> bool {
        self.record.spec.selects(name)
            && (self.patterns.is_empty()
                || self.patterns.iter().any(|pattern| pattern.matches(name.as_str())))
            && self.topics.binary_search_by(|topic| topic.record.name.cmp(name)).is_err()
    }

    /// The local topics that it [leaves out](Self::leaves_out).
    #[must_use]
    pub fn other_topics(&self) -> Vec<TopicName> {
        let table = self.mirrors.metadata.mirror().table();
        let others =
            table.topics().filter(|topic| !table.is_tombstone(topic.id) && self.leaves_out(&topic.name));
        others.map(|topic| topic.name.clone()).collect()
    }

    /// The log start and the last stable offset of each partition.
    pub fn bounds<'a>(&'a self, topic: &'a JobTopic) -> Reply<'a, Vec<Range<Offset>>> {
        Box::pin(async move {
            let starts = self.offsets(topic, OffsetSpec::Earliest).await?;
            let ends = self.offsets(topic, OffsetSpec::Latest).await?;
            Ok(starts.into_iter().zip(ends).map(|(start, end)| start..end).collect())
        })
    }

    async fn offsets(&self, topic: &JobTopic, spec: OffsetSpec) -> Result<Vec<Offset>, RequestError> {
        let (ctx, queries) =
            (round_context(), partitions(&topic.record).map(|id| (id, spec)).collect::<Vec<_>>());
        self.mirrors
            .reads
            .partition_offsets_with(&ctx, &queries, Isolation::ReadCommitted)
            .await
            .into_iter()
            .collect()
    }

    /// The ends of a read-only topic once nothing can move them, or else what is in the way.
    pub fn final_ends<'a>(&'a self, topic: &'a JobTopic) -> Reply<'a, Result<Vec<Offset>, String>> {
        Box::pin(async move {
            let (ctx, metadata, record) = (&round_context(), &self.mirrors.metadata, &topic.record);
            metadata.refresh_metadata(ctx).await?;
            if metadata.topic(record.name.as_str())?.with_id(Some(record.id))?.count.get()
                != record.partitions
            {
                let why = format!("topic {} has got more partitions since the revert started", record.name);
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
            let ends = self.mirrors.owner_ends(ctx, std::slice::from_ref(record)).await.concat();
            Ok(settled(&ends).map(|ends| ends.iter().map(|owner| owner.end).collect()))
        })
    }

    /// Reads committed batches as a consumer sees them.
    pub fn read<'a>(
        &'a self,
        topic: &'a JobTopic,
        partition: u32,
        offset: Offset,
        max_bytes: u32,
    ) -> Reply<'a, FetchedPartition> {
        Box::pin(async move {
            let (Mirrors { router, reads, metadata, .. }, name) =
                (&*self.mirrors, topic.record.name.to_string());
            let topic_id = Some(topic.record.id);
            metadata.topic(&name)?.with_id(topic_id)?;
            let owner = router.owner_of(topic.partition(partition));
            let owner = owner.ok_or_else(|| RequestError::no_owner(&format!("{name}/{partition}")))?;
            let wanted =
                FetchPartition { topic: name, topic_id, partition, offset, max_bytes, ..Default::default() };
            let isolation = Isolation::ReadCommitted;
            // A read from the bucket returns nothing unless the fetch waits for it.
            let request = FetchRequest {
                partitions: vec![wanted],
                max_bytes,
                max_wait_ms: 1_000,
                isolation,
                ..Default::default()
            };
            let found = router
                .call(&round_context(), &owner, Fetch(request), reads.as_ref())
                .await?
                .into_iter()
                .next();
            let mut found = found.ok_or_else(|| RequestError::unexpected_response("read records"))?;
            reads.hide_redriven(&mut found, None);
            found.error.take().map_or(Ok(found), Err)
        })
    }

    /// The positions of all groups in the job's topics, with their memory.
    pub fn positions(&self) -> Reply<'_, (Vec<JobPosition>, Charge)> {
        Box::pin(async move {
            let (mut all, mut charge) = (Vec::new(), self.charge());
            let topics: BTreeSet<_> = self.topics.iter().map(|topic| topic.record.id).collect();
            // A mirror creates this topic before it copies another.
            if topics.is_empty() {
                return Ok((all, charge));
            }
            for coordinator in self.mirrors.metadata.topic(OFFSETS_TOPIC)?.partitions() {
                let mut after = None;
                loop {
                    let request = ListPositions { coordinator, topics: topics.clone(), after };
                    let page = self.mirrors.ask_owner(&round_context(), request).await?;
                    let Some(last) = page.last() else { break };
                    after = Some((last.group.clone(), last.partition));
                    let size = |p: &JobPosition| {
                        size_of::<JobPosition>() + p.group.as_str().len() + p.metadata.len()
                    };
                    if !charge.try_grow(page.iter().map(size).sum()) {
                        return Err(RequestError::overloaded(
                            "the groups' offsets exceed the memory budget; name fewer topics",
                        ));
                    }
                    all.extend(page);
                }
            }
            Ok((all, charge))
        })
    }

    /// How far a partition is reverted.
    pub fn cursor(&self, id: PartitionId) -> Reply<'_, Option<RevertCursor>> {
        Box::pin(async move { self.mirrors.revert_cursor(&round_context(), id).await })
    }

    /// Stores a step of a revert. Returns false if the cursor has changed meanwhile.
    pub fn store(&self, change: RevertChange) -> Reply<'_, bool> {
        Box::pin(async move {
            let name = self.record.name.clone();
            let action = format!("revert mirror {name}");
            let command = ControlAction::ChangeMirror { name, change: MirrorChange::Revert(change) };
            match self.mirrors.metadata.control(&round_context(), &action, command).await? {
                ControlReply::Each(each) => Ok(each == [Ok(())]),
                _ => Err(RequestError::unexpected_response(&action)),
            }
        })
    }
}
