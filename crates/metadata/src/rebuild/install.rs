//! Applies the plan of a rebuild to a copy of the state, and makes that copy the state of the quorum.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_types::meta::{Change, Rejection};
use tidemill_types::rebuild::{
    MAX_FINDINGS, RebuildPlan, RebuildProgress, RebuildReport, RebuiltElement, RebuiltPartition,
};
use tidemill_types::tier::{TierRecord, TierSegment};
use tidemill_types::{
    BookieId, BookieState, ChainElement, Epoch, LedgerId, LedgerRecord, Member, MemberRole, PartitionId,
    PartitionRecord, QUEUE_STATE_TOPIC, TopicControl, TopicId, TopicRecord, Version,
};

use super::{first_epoch_gap, shorten};
use crate::State;
use crate::command::topic::check_config;
use crate::cow::CowMap;
use crate::levels::RETURNED_LEVEL;
use crate::limits::MAX_PARTITIONS;
use crate::reject::conflict;
use crate::restore::EPOCH_GAP;

fn within_limits(mut report: RebuildReport) -> RebuildReport {
    report.findings.sort_by_key(|finding| finding.kind);
    report.omitted += report.findings.len().saturating_sub(MAX_FINDINGS) as u64;
    report.findings.truncate(MAX_FINDINGS);
    report.findings.iter_mut().for_each(|finding| shorten(&mut finding.text));
    report
}

fn is_gap(element: &RebuiltElement) -> bool {
    matches!(element, RebuiltElement::Gap { .. })
}

impl State {
    /// Applies a plan to a state that was exported during a rebuild. Import the result with `ImportScope::Rebuild`.
    ///
    /// # Errors
    /// The state is not rebuilding, or the plan would make it inconsistent. The state must then be discarded.
    pub fn install_rebuild(&mut self, plan: RebuildPlan) -> Result<(), String> {
        let record = self.running_rebuild().ok_or("no rebuild is running")?;
        record.report = Some(within_limits(plan.report));
        // The plan is an inference, so nothing that it drops is deleted from the bucket.
        let garbage = self.garbage.clone();
        for topic in plan.removed_topics {
            self.remove_topic(topic, &mut Vec::new()).map_err(|e| e.to_string())?;
        }
        for topic in plan.topics {
            self.install_topic(topic)?;
        }
        self.mirrors.cancel_all_resyncs();
        self.restore_promotions(&plan.promoted_topics).map_err(|e| e.to_string())?;
        for topic in plan.revived_topics {
            if let Some(control) = self.topic_control(topic).filter(|c| c.tombstone.is_some()).cloned() {
                self.put_control(TopicControl { tombstone: None, ..control }, &mut Vec::new());
            }
        }
        let adopted = plan.partitions.iter().flat_map(|p| &p.chain).filter_map(|element| match element {
            RebuiltElement::Ledger { record, .. } => Some(record.id),
            RebuiltElement::Manifest(_) | RebuiltElement::Gap { .. } => None,
        });
        let highest = adopted.chain(plan.orphans.iter().map(|orphan| orphan.ledger)).max();
        let next_ledger = highest.map_or(0, |LedgerId(id)| id.saturating_add(1));
        self.counters.next_ledger = self.counters.next_ledger.max(next_ledger);
        let (has_lost_events, has_hole) = self.gaps_in_queue_state(&plan.partitions);
        self.raise_unlisted_epochs(&plan.partitions);
        for partition in plan.partitions {
            let is_intact = plan.intact.contains(&partition.id);
            self.install_partition(partition, is_intact)?;
        }
        self.clamp_rebuilt_marks();
        if plan.restart_queues || has_hole {
            self.restart_queues();
        } else if has_lost_events {
            self.start_queues_at_earliest();
        }
        self.garbage = garbage;
        for (partition, tier) in self.tiers.iter() {
            for segment in &tier.segments {
                self.garbage.remove(&segment.key(*partition));
            }
        }
        self.restore.rebuild.orphans = CowMap::default();
        for orphan in plan.orphans {
            self.check_orphan(&orphan).map_err(|e| e.to_string())?;
            self.put_orphan(orphan);
        }
        if self.counters.feature_level >= RETURNED_LEVEL {
            for (position, returned) in (0..).zip(plan.returned) {
                self.restore.rebuild.returned.insert(position, Arc::new(returned));
            }
        }
        for bookie in plan.surveyed {
            self.restore.rebuild.surveyed.insert(bookie, ());
        }
        self.give_up_bookies(&plan.lost_bookies);
        self.restore.pieces = CowMap::default();
        self.restore.record.importing = None;
        self.check()
    }

    fn install_topic(&mut self, mut topic: TopicRecord) -> Result<(), String> {
        let (had, version) = self.topic(topic.id).map_or((0, 0), |old| (old.partitions, old.version.0));
        if !(had.max(1)..=MAX_PARTITIONS).contains(&topic.partitions) {
            return Err(format!("topic {} cannot have {} partitions", topic.name, topic.partitions));
        }
        check_config(&topic.config).map_err(|e| format!("topic {}: {e}", topic.name))?;
        topic.config = self.with_mirror_keys(Some(topic.id), &topic.config);
        if !tidemill_types::mirror::refuses_writes(&topic.config) {
            self.mirrors.cancel_resync(topic.id);
        }
        topic.version = topic.version.max(Version(version + 1));
        let (id, added) = (topic.id, had..topic.partitions);
        self.counters.next_topic = self.counters.next_topic.max(id.0.saturating_add(1));
        self.put_topic(topic, &mut Vec::new());
        self.add_partitions(id, added.clone(), &mut Vec::new());
        let epoch = Epoch(first_epoch_gap(self.counters.feature_level));
        for index in added {
            if let Some(partition) = self.partitions.get_mut(&PartitionId { topic: id, index }) {
                Arc::make_mut(partition).epoch = epoch;
            }
        }
        Ok(())
    }

    /// A mirror topic still copies up to its marks, and the end of an open ledger is unknown until its recovery.
    fn clamp_rebuilt_marks(&mut self) {
        let own = self.topics().filter(|topic| !tidemill_types::mirror::is_mirrored(&topic.config));
        for topic in own.map(|topic| topic.id).collect::<Vec<_>>() {
            let end = |state: &Self, index: u32| {
                let id = PartitionId { topic, index };
                if let Some(last) = state.partition(id)?.chain.last() {
                    state.ledger(last.ledger)?.records?;
                }
                state.closed_end(id)
            };
            self.clamp_marks(topic, end, &mut Vec::new());
        }
    }

    /// Nothing shows that a partition without a rebuilt chain is intact, so it gets the rest of the gap.
    fn raise_unlisted_epochs(&mut self, listed: &[RebuiltPartition]) {
        let rest = EPOCH_GAP - first_epoch_gap(self.counters.feature_level);
        if rest == 0 {
            return;
        }
        let listed: BTreeSet<PartitionId> = listed.iter().map(|p| p.id).collect();
        let unlisted: Vec<PartitionRecord> =
            self.partitions().filter(|p| !listed.contains(&p.id)).cloned().collect();
        for p in unlisted {
            let (version, epoch) = (Version(p.version.0 + 1), Epoch(p.epoch.0.saturating_add(rest)));
            self.partitions.insert(p.id, Arc::new(PartitionRecord { version, epoch, ..p }));
        }
    }

    fn install_partition(&mut self, rebuilt: RebuiltPartition, is_intact: bool) -> Result<(), String> {
        let old = self.find_partition(rebuilt.id).map_err(|e| e.to_string())?;
        let first = first_epoch_gap(self.counters.feature_level);
        let rest = if is_intact { 0 } else { EPOCH_GAP - first };
        // The restore has added the first part of the gap to the backup's epoch.
        let epoch = old.epoch.0.max(rebuilt.epoch.0.saturating_add(first)).saturating_add(rest);
        let partition = PartitionRecord {
            version: Version(old.version.0 + 1),
            epoch: Epoch(epoch),
            log_start: rebuilt.log_start,
            ..old.clone()
        };
        self.tiers.remove(&rebuilt.id);
        for ledger in self.ledgers_created_for(rebuilt.id) {
            self.drop_ledger(ledger);
        }
        self.put_chain(partition, rebuilt.chain, &mut Vec::new());
        Ok(())
    }

    /// Writes a partition that has no ledgers with this chain.
    pub(super) fn put_chain(
        &mut self,
        mut partition: PartitionRecord,
        elements: Vec<RebuiltElement>,
        out: &mut Vec<Change>,
    ) {
        let mut tier = TierRecord::empty(partition.id);
        partition.chain.clear();
        for element in elements {
            let (base_offset, record, segment) = match element {
                RebuiltElement::Ledger { base_offset, record, segment } => (base_offset, record, segment),
                RebuiltElement::Manifest(found) => {
                    let manifest = TierSegment { ledger: self.new_ledger_id(), ..found };
                    (found.base_offset, manifest.ledger_record(partition.id, partition.epoch), Some(manifest))
                }
                RebuiltElement::Gap { base_offset, end, last_append_ms, max_timestamp_ms } => {
                    let id = self.new_ledger_id();
                    let gap = TierSegment::gap(id, base_offset..end, last_append_ms, max_timestamp_ms);
                    (base_offset, gap.ledger_record(partition.id, partition.epoch), Some(gap))
                }
            };
            partition.chain.push(ChainElement { ledger: record.id, base_offset });
            tier.segments.extend(segment);
            self.put_ledger(LedgerRecord { repair: None, ..record });
        }
        self.put_tier(tier);
        self.put_partition(partition, out);
    }

    fn new_ledger_id(&mut self) -> LedgerId {
        self.counters.next_ledger += 1;
        LedgerId(self.counters.next_ledger - 1)
    }

    /// Whether the state of queues lacks events, and whether later ones follow those. Such a log cannot be replayed.
    fn gaps_in_queue_state(&self, partitions: &[RebuiltPartition]) -> (bool, bool) {
        let state = self.topics().find(|t| t.name.as_str() == QUEUE_STATE_TOPIC).map(|t| t.id);
        let chains = || partitions.iter().filter(|p| Some(p.id.topic) == state).map(|p| &p.chain);
        (
            chains().any(|chain| chain.iter().any(is_gap)),
            chains().any(|chain| chain.iter().skip_while(|e| !is_gap(e)).any(|e| !is_gap(e))),
        )
    }

    /// Declares bookies lost, unless they have started meanwhile.
    fn give_up_bookies(&mut self, bookies: &[BookieId]) {
        for id in bookies {
            let is_away = |m: &&Member| {
                let is_stopped = m.session.is_none() && m.pending_incarnation.is_none();
                m.role == MemberRole::Bookie && m.state != BookieState::Retired && is_stopped
            };
            if let Some(bookie) = self.member(*id).filter(is_away) {
                let lost = Member { state: BookieState::Lost, restarting: false, ..bookie.clone() };
                self.put_member(lost, &mut Vec::new());
            }
        }
    }

    /// Ends the rebuild. The tables that were frozen come from `from`, and those that members went on changing stay.
    pub(crate) fn import_rebuild(&mut self, from: Self, out: &mut Vec<Change>) -> Result<(), Rejection> {
        let is_same_restore = from.counters.cluster == self.counters.cluster
            && from.restore.record.skipped == self.restore.record.skipped;
        let report = from.rebuild_record().and_then(|record| record.report.clone());
        let finished_ms = self.counters.wall_ms;
        let (Some(record), Some(report), true) = (self.running_rebuild(), report, is_same_restore) else {
            return Err(conflict("the snapshot is not the result of this quorum's rebuild"));
        };
        record.report = Some(RebuildReport { finished_ms, ..report });
        record.progress = RebuildProgress::default();

        let removed: Vec<TopicId> =
            self.topics().map(|t| t.id).filter(|id| from.topic(*id).is_none()).collect();
        for topic in removed {
            // It fails only for a topic that does not exist.
            let _exists = self.remove_topic(topic, out);
        }
        out.extend(from.topics().filter(|t| self.topic(t.id) != Some(*t)).cloned().map(Change::Topic));
        let controls = from.topic_controls().filter(|c| self.topic_control(c.topic) != Some(*c));
        out.extend(controls.cloned().map(Change::TopicControl));
        out.extend(
            from.partitions().filter(|p| self.partition(p.id) != Some(*p)).cloned().map(Change::Partition),
        );
        out.extend(from.groups().filter(|g| self.group(&g.name) != Some(*g)).cloned().map(Change::Group));
        let lost: Vec<BookieId> =
            from.members().filter(|m| m.state == BookieState::Lost).map(|m| m.id).collect();
        self.give_up_bookies(&lost);
        // All of them, because a change of the brokers makes the leader assign the partitions.
        out.extend(self.members().cloned().map(Change::Member));

        self.counters.next_topic = from.counters.next_topic;
        self.counters.next_ledger = from.counters.next_ledger;
        self.topics = from.topics;
        self.names = from.names;
        self.controls = from.controls;
        self.partitions = from.partitions;
        self.ledgers = from.ledgers;
        self.named = from.named;
        self.named_in_all = from.named_in_all;
        self.created_for = from.created_for;
        self.repairing = from.repairing;
        self.tiers = from.tiers;
        self.garbage = from.garbage;
        self.groups = from.groups;
        self.protected_readers = from.protected_readers;
        self.mirrors = from.mirrors;
        self.restore.rebuild.surveyed = from.restore.rebuild.surveyed;
        self.restore.rebuild.orphans = from.restore.rebuild.orphans;
        self.restore.rebuild.returned = from.restore.rebuild.returned;
        Ok(())
    }
}
