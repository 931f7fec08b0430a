//! Takes a cut: the state of queues, the committed offsets and the ends of all partitions, consistent with each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_broker_base::{access::RequestContext, deadline::Deadline};
use tidemill_partition_log::tier;
use tidemill_transaction::TRANSACTIONS_TOPIC;
use tidemill_types::{
    Epoch, PartitionId, QUEUE_STATE_TOPIC, TopicId,
    recovery::{PartitionEnd, RecoveryPoint, SavedQueueRecord},
    restore::GroupOffsets,
};

use super::{
    Recovery,
    steps::{ExportQueues, Hold, Pause, Peer, ReadEnds, Resume, Seal},
};

const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Ends = BTreeMap<PartitionId, PartitionEnd>;

/// A recovery point whose records may not be uploaded yet.
pub(super) struct Cut {
    /// Without its partitions.
    pub(super) point: RecoveryPoint,
    pub(super) ends: Ends,
    /// The topics that were not offloaded.
    pub(super) excluded: BTreeSet<TopicId>,
}

impl Recovery {
    /// The caller releases the hold and the pause of `id`, whatever the result is. An error says what holds the cut back.
    pub(super) async fn take_cut(&self, peers: &[Peer], id: u64) -> Result<Cut, String> {
        self.ask_all(peers, Hold(id)).await?;
        self.refresh().await?;
        let time_ms = self.offload.metadata.mirror().table().wall_ms();
        // C1: positions are read before ends, so everything that was written before a position moved is included.
        let queues = self.export_queues().await?;
        let paused = self.ask_all(peers, Pause(id)).await?;
        let read = self.read_while_paused(peers).await;
        let counts = self.ask_all(peers, Resume(id)).await?;
        let (offsets, ends) = read?;
        // C2.
        if !paused.iter().map(|(count, _)| count).eq(&counts) {
            return Err("a transaction committed while the offsets and ends were read".to_owned());
        }
        self.refresh().await?;
        let coordinators: BTreeSet<_> =
            paused.into_iter().flat_map(|(_, coordinators)| coordinators).collect();
        let excluded = self.check_owners(&ends, &coordinators)?;
        self.ask_all(peers, Seal).await?;
        Ok(Cut { point: RecoveryPoint { time_ms, partitions: Vec::new(), offsets, queues }, ends, excluded })
    }

    async fn read_while_paused(&self, peers: &[Peer]) -> Result<(Vec<GroupOffsets>, Ends), String> {
        // The offsets topic may be new.
        self.refresh().await?;
        let offsets =
            self.offload.committed_offsets().await.map_err(|e| format!("committed offsets: {e}"))?;
        Ok((offsets, self.ends(peers).await?))
    }

    /// The ends of the partitions that have a serving owner.
    pub(super) async fn ends(&self, peers: &[Peer]) -> Result<Ends, String> {
        let mut all: Vec<PartitionEnd> = self.ask_all(peers, ReadEnds).await?.concat();
        // A former owner may still answer for a partition.
        all.sort_by_key(|end| end.epoch);
        let mut ends = Ends::new();
        for end in all {
            ends.insert(end.partition, end);
        }
        Ok(ends)
    }

    async fn refresh(&self) -> Result<(), String> {
        let ctx = RequestContext::system(Deadline::within(QUORUM_TIMEOUT));
        self.offload.metadata.refresh_metadata(&ctx).await.map_err(|e| e.to_string())
    }

    async fn export_queues(&self) -> Result<Vec<SavedQueueRecord>, String> {
        // Their state is in neither place.
        if self.offload.groups.restoring.is_pending() {
            return Err("the positions of groups and queues are being restored".to_owned());
        }
        let mut all = Vec::new();
        // The topic is created with the first queue.
        let Ok(topic) = self.offload.metadata.topic(QUEUE_STATE_TOPIC) else { return Ok(all) };
        for id in topic.partitions() {
            let name = format!("{QUEUE_STATE_TOPIC}/{}", id.index);
            let owner = self.offload.router.owner_of(id).ok_or_else(|| format!("{name} has no owner"))?;
            let mut after = None;
            loop {
                let page = self.ask(&owner, ExportQueues(id, after)).await;
                let (records, next) = page.map_err(|e| format!("the queues in {name}: {e}"))?;
                all.extend(records);
                after = next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(all)
    }

    /// C3: every end and every paused coordinator must be that of the current owner. Returns the topics that need no end.
    fn check_owners(
        &self,
        ends: &Ends,
        coordinators: &BTreeSet<(PartitionId, Epoch)>,
    ) -> Result<BTreeSet<TopicId>, String> {
        let (table, mut excluded) = (self.offload.metadata.mirror().table(), BTreeSet::new());
        for topic in table.topics().filter(|topic| !topic.deleting) {
            let is_coordinated = topic.name.as_str() == TRANSACTIONS_TOPIC;
            if topic.name.is_internal() && !is_coordinated {
                continue;
            }
            if !is_coordinated && !tier::is_enabled(&topic.config) {
                excluded.insert(topic.id);
                continue;
            }
            for p in table.partitions_of(topic.id) {
                let is_current = if is_coordinated {
                    coordinators.contains(&(p.id, p.epoch))
                } else {
                    ends.get(&p.id).is_some_and(|end| end.epoch == p.epoch)
                };
                let is_unused = p.chain.is_empty() && p.log_start.0 == 0;
                if !is_current && !is_unused {
                    return Err(format!("{}/{} has no owner that is ready", topic.name, p.id.index));
                }
            }
        }
        Ok(excluded)
    }
}
