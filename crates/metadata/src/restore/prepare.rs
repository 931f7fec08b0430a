//! Turns the state of a backup into the state that is imported. The result depends only on the arguments, so several brokers
//! that restore one catalog send the same bytes.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_types::recovery::{RecoveryPoint, SavedQueueRecord};
use tidemill_types::restore::{GroupOffsets, RestoreSource, RestoredRecord, SkippedLedgers};
use tidemill_types::tier::TierSegment;
use tidemill_types::{
    BookieState, Epoch, GroupMode, GroupName, GroupRecord, Incarnation, LedgerId, Member, MemberRole, Offset,
    PartitionId, PartitionRecord, QUEUE_STATE_TOPIC, SessionId, StartAt, TopicControl, TopicId, TopicName,
};

use crate::State;
use crate::cow::CowMap;
use crate::levels::UNKNOWN_INCARNATION_LEVEL;

/// More ownership changes than a partition has between a backup and the loss of the quorum.
/// A mirror of this cluster recognises a restore by this jump.
pub(crate) const EPOCH_GAP: u64 = 1 << 16;
/// More IDs of one kind than a quorum allocates in a second.
const IDS_PER_SECOND: u64 = 1 << 20;
/// More producer IDs than a cluster allocates after its last catalog.
const PRODUCER_GAP: i64 = 1 << 32;

/// A committed offset that was after the last restored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovedOffset {
    /// The group.
    pub group: GroupName,
    /// The topic.
    pub topic: TopicName,
    /// The partition's index.
    pub partition: u32,
    /// The offset in the catalog.
    pub from: Offset,
    /// The end of the restored partition.
    pub to: Offset,
}

impl State {
    /// Prepares a catalog's state for a new cluster that reads the ledgers at `location`, if there is no recovery point.
    ///
    /// Partitions end with their last offloaded ledger. Internal topics are dropped, and topics are no longer claimed, because
    /// their owners belonged to the old cluster. Returns the offsets that had to be moved back.
    pub fn prepare_restore(&mut self, location: &str, offsets: Vec<GroupOffsets>) -> Vec<MovedOffset> {
        self.restart_queues();
        self.keep_only_offloaded();
        self.hand_over(location, offsets, self.counters.wall_ms)
    }

    /// Like [`Self::prepare_restore`], but records, offsets and queues are those of a recovery point.
    pub fn prepare_recovery(&mut self, location: &str, point: RecoveryPoint) -> Vec<MovedOffset> {
        self.rewind(&point.partitions);
        let moved = self.hand_over(location, point.offsets, point.time_ms);
        self.add_pending_queues(point.queues);
        moved
    }

    /// Accepts the loss of a ledger, or of a manifest with all its ledgers, in a prepared state.
    pub fn give_up(&mut self, partition: PartitionId, ledger: LedgerId) {
        self.restore.lost.insert(ledger, ());
        let mut tier = self.tier_record(partition);
        let manifest = tier.segments.iter_mut().find(|s| s.ledger == ledger && s.manifest.is_some());
        if let Some((segment, epoch)) = manifest.zip(self.partition(partition).map(|p| p.epoch)) {
            *segment = TierSegment { manifest: None, ..*segment };
            self.put_ledger(segment.ledger_record(partition, epoch));
            self.put_tier(tier);
        }
    }

    /// Removes what belonged to the old cluster, and records the restore.
    fn hand_over(&mut self, location: &str, offsets: Vec<GroupOffsets>, time_ms: i64) -> Vec<MovedOffset> {
        let internal: Vec<TopicId> = self.topics().filter(|t| t.name.is_internal()).map(|t| t.id).collect();
        for topic in internal {
            // It fails only for a topic that does not exist.
            let _exists = self.remove_topic(topic, &mut Vec::new());
        }
        self.disown_partitions(0);
        self.restore.queues = CowMap::default();
        self.restore.writer_tokens.clear();
        self.restore.rebuild = crate::rebuild::Rebuild::default();
        let claimed: Vec<TopicControl> =
            self.topic_controls().filter(|c| c.claim.is_some()).cloned().collect();
        for control in claimed {
            self.put_control(TopicControl { claim: None, ..control }, &mut Vec::new());
        }
        for topic in self.topic_controls().map(|c| c.topic).collect::<Vec<_>>() {
            self.drop_marks(topic, &mut Vec::new());
        }
        self.routing.release_all_claims();
        self.schemas.release_all_claims();
        self.prepare_mirrors();
        self.counters.next_producer = self.counters.next_producer.saturating_add(PRODUCER_GAP);
        let moved = self.add_pending_offsets(offsets);
        let record = &mut self.restore.record;
        record.sources.push(RestoreSource {
            location: location.to_owned(),
            next_ledger: LedgerId(self.counters.next_ledger),
            catalog_ms: time_ms,
        });
        record.skipped.clear();
        record.offsets_moved = moved.len() as u64;
        moved
    }

    /// Prepares a backup for a new quorum of the same cluster, whose bookies still have their data.
    pub fn prepare_quorum_restore(&mut self, now_ms: i64) {
        self.restart_queues();
        self.continue_after_loss(now_ms, EPOCH_GAP);
    }

    /// The lost quorum went on allocating IDs after the backup. Each counter therefore jumps to a value that is derived from the
    /// current time, which also keeps two restores of one backup apart.
    pub(crate) fn continue_after_loss(&mut self, now_ms: i64, epoch_gap: u64) {
        let sessions: Vec<SessionId> = self.sessions().map(|(session, _)| session).collect();
        for session in sessions {
            self.end_session(session, &mut Vec::new());
        }
        self.forget_incarnations();
        self.restore.rebuild.record = None;
        self.restore.rebuild.surveyed = CowMap::default();
        self.restore.rebuild.returned = CowMap::default();
        self.disown_partitions(epoch_gap);
        let floor = u64::try_from(now_ms / 1_000 + 1).unwrap_or(0).saturating_mul(IDS_PER_SECOND);
        let jump = |next: u64| next.saturating_add(IDS_PER_SECOND).max(floor);
        let counters = &mut self.counters;
        let first = LedgerId(counters.next_ledger);
        counters.next_ledger = jump(counters.next_ledger);
        counters.next_topic = jump(counters.next_topic);
        counters.next_session = jump(counters.next_session);
        counters.next_producer =
            i64::try_from(jump(counters.next_producer.unsigned_abs())).unwrap_or(i64::MAX);
        counters.wall_ms = counters.wall_ms.max(now_ms);
        self.restore.record.skipped.push(SkippedLedgers { first, end: LedgerId(counters.next_ledger) });
    }

    /// The offset after a partition's last closed ledger.
    #[must_use]
    pub fn closed_end(&self, partition: PartitionId) -> Option<Offset> {
        let p = self.partition(partition)?;
        let end = p.chain.last().map(|e| {
            let records = self.ledger(e.ledger).and_then(|l| l.records).unwrap_or(0);
            Offset(e.base_offset.0.saturating_add_unsigned(records))
        });
        Some(end.unwrap_or(p.log_start))
    }

    /// A bookie that restarted after the backup has an incarnation that the backup cannot know. If most did, they would all stay
    /// in limbo, because none could be repaired. Their synced positions are still compared (R16).
    fn forget_incarnations(&mut self) {
        if self.counters.feature_level < UNKNOWN_INCARNATION_LEVEL {
            return;
        }
        let is_in_use = |m: &&Member| {
            m.role == MemberRole::Bookie && !matches!(m.state, BookieState::Lost | BookieState::Retired)
        };
        for bookie in self.members().filter(is_in_use).cloned().collect::<Vec<_>>() {
            let bookie = Member { incarnation: Incarnation::NEVER, pending_incarnation: None, ..bookie };
            self.put_member(bookie, &mut Vec::new());
        }
    }

    /// Makes every queue deliver what its topics hold. Its state may be ahead of a restored partition, whose offsets are reused, and
    /// would then skip new messages. Starting at the latest offset again would skip the backlog.
    pub(crate) fn restart_queues(&mut self) {
        let state = self.topics().find(|t| t.name.as_str() == QUEUE_STATE_TOPIC).map(|t| t.id);
        if let Some(topic) = state {
            // It fails only for a topic that does not exist.
            let _exists = self.remove_topic(topic, &mut Vec::new());
        }
        self.start_queues_at_earliest();
    }

    /// A queue whose state is lost then delivers its backlog.
    pub(crate) fn start_queues_at_earliest(&mut self) {
        let skips = |g: &GroupRecord| {
            g.config.mode != GroupMode::Stream && g.config.start_at == Some(StartAt::Latest)
        };
        let late: Vec<GroupRecord> =
            self.groups.iter().filter(|(_, g)| skips(g)).map(|(_, g)| GroupRecord::clone(g)).collect();
        for mut group in late {
            group.config.start_at = None;
            self.groups.insert(group.name.clone(), Arc::new(group));
        }
    }

    fn disown_partitions(&mut self, epoch_gap: u64) {
        let all: Vec<PartitionRecord> = self.partitions().cloned().collect();
        for p in all {
            let epoch = Epoch(p.epoch.0.saturating_add(epoch_gap));
            self.partitions
                .insert(p.id, Arc::new(PartitionRecord { owner: None, assigned: None, epoch, ..p }));
        }
        self.restore.pieces = CowMap::default();
        self.restore.record.importing = None;
        self.restore.access.takeover = None;
    }

    fn add_pending_queues(&mut self, records: Vec<SavedQueueRecord>) {
        let mut counts: BTreeMap<GroupName, u32> = BTreeMap::new();
        for SavedQueueRecord { queue, partition, bytes } in records {
            if self.group(&queue).is_none_or(|g| g.config.mode == GroupMode::Stream) {
                continue;
            }
            // The coordinator drops the state of a partition that no longer exists, and keeps its counts.
            let end = self.closed_end(partition).unwrap_or(Offset(i64::MAX));
            let count = counts.entry(queue.clone()).or_default();
            self.restore.queues.insert((queue, *count), Arc::new(RestoredRecord { end, bytes }));
            *count += 1;
        }
        for group in counts.into_keys() {
            self.restore.offsets.insert(group.clone(), Arc::new(GroupOffsets { group, offsets: Vec::new() }));
        }
    }

    /// Offsets that the old cluster had not stored yet after its own restore are kept.
    fn add_pending_offsets(&mut self, offsets: Vec<GroupOffsets>) -> Vec<MovedOffset> {
        let pending = std::mem::take(&mut self.restore.offsets);
        let mut moved = Vec::new();
        for mut group in pending.iter().map(|(_, g)| GroupOffsets::clone(g)).chain(offsets) {
            group.offsets.retain_mut(|saved| {
                let id = saved.partition;
                let Some((topic, end)) = self.topic(id.topic).zip(self.closed_end(id)) else { return false };
                if saved.offset > end {
                    let (group, topic) = (group.group.clone(), topic.name.clone());
                    moved.push(MovedOffset {
                        group,
                        topic,
                        partition: id.index,
                        from: saved.offset,
                        to: end,
                    });
                    saved.offset = end;
                }
                true
            });
            if !group.offsets.is_empty() {
                self.restore.offsets.insert(group.group.clone(), Arc::new(group));
            }
        }
        moved
    }
}
