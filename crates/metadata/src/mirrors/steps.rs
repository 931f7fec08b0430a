//! The steps that brokers take for the topics of a mirror. Each one checks everything before it writes.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::{
    Offset, PartitionId, PartitionRecord, TopicConfig, TopicId, TopicName, TopicRecord, Version,
    meta::{Change, ControlReply, MAX_BATCH, Rejection},
    mirror::{
        self, Backlog, LostOffsets, MAX_BACKLOG_SAMPLES, MAX_STOP_DETAIL_BYTES, MirrorRecord, MirrorState,
        MirrorStep, MirrorTopic, PromotionMode, StopReason, TopicCopy,
    },
};
use uuid::Uuid;

use super::{promotion::checked_digest, requests::attached};
use crate::levels::{CUTOVER_LEVEL, MIRROR_SKIP_LEVEL};
use crate::{
    State,
    limits::MAX_PARTITIONS,
    reject::{conflict, invalid, not_found},
};

/// The record of a topic that `record` begins to copy, without the topic's ID.
fn new_copy(
    record: &MirrorRecord,
    name: &TopicName,
    source_topic: Option<Uuid>,
    source_digest: Option<&str>,
) -> Result<MirrorTopic, Rejection> {
    if !record.spec.selects(name) {
        return Err(conflict(format_args!("the mirror does not select topic {name}")));
    }
    if record.spec.promotion_of(name) == Some(PromotionMode::Forced) {
        return Err(conflict(format_args!("topic {name} would be promoted by force before it is copied")));
    }
    let source_cluster =
        record.source_cluster.clone().ok_or_else(|| conflict("the source's cluster ID is not known yet"))?;
    Ok(MirrorTopic {
        topic: TopicId(0),
        version: Version(0),
        mirror: Some(record.name.clone()),
        source: record.spec.source.clone(),
        source_cluster,
        source_topic,
        state: MirrorState::Mirroring,
        requested: None,
        flags_offsets: false,
        resync: None,
        lost: Vec::new(),
        backlogs: BTreeMap::new(),
        earlier_ends: Vec::new(),
        source_digest: checked_digest(source_digest)?,
        started: BTreeSet::new(),
    })
}

fn check_state(topic: &TopicRecord, copy: &MirrorTopic, is_expected: bool) -> Result<(), Rejection> {
    if is_expected {
        return Ok(());
    }
    Err(conflict(format_args!("topic {} is {}", topic.name, copy.state.name())))
}

impl State {
    pub(super) fn mirror_steps(
        &mut self,
        name: &str,
        version: Option<Version>,
        steps: &[MirrorStep],
        out: &mut Vec<Change>,
    ) -> Result<ControlReply, Rejection> {
        let record = self.mirrors.find(name)?.clone();
        if version.is_some_and(|version| version != record.version) {
            return Err(Rejection::VersionMismatch { current: record.version });
        }
        if steps.len() > MAX_BATCH {
            return Err(invalid("elements", format_args!("at most {MAX_BATCH} per command")));
        }
        if steps.len() > 1
            && steps.iter().map(MirrorStep::partitions).sum::<u64>() > u64::from(MAX_PARTITIONS)
        {
            return Err(invalid("elements", format_args!("at most {MAX_PARTITIONS} partitions per command")));
        }
        Ok(ControlReply::Each(steps.iter().map(|step| self.mirror_step(&record, step, out)).collect()))
    }

    /// A topic that is not deleted, if its record has this version.
    fn live_topic(&self, id: TopicId, version: Option<Version>) -> Result<TopicRecord, Rejection> {
        let topic = self.topic(id).ok_or_else(|| not_found("topic", id))?;
        self.check_no_tombstone(id)?;
        if version.is_some_and(|version| version != topic.version) {
            return Err(Rejection::VersionMismatch { current: topic.version });
        }
        Ok(topic.clone())
    }

    /// A topic of this mirror, if its `MirrorTopic` has this version.
    fn own_topic(
        &self,
        record: &MirrorRecord,
        id: TopicId,
        version: Option<Version>,
    ) -> Result<(TopicRecord, MirrorTopic), Rejection> {
        let topic = self.live_topic(id, None)?;
        let copy = self.mirror_topic(id).filter(|copy| copy.mirror.as_ref() == Some(&record.name));
        let copy = copy.ok_or_else(|| conflict(format_args!("the mirror has no topic {}", topic.name)))?;
        if version.is_some_and(|version| version != copy.version) {
            return Err(Rejection::VersionMismatch { current: copy.version });
        }
        Ok((topic, copy.clone()))
    }

    pub(super) fn is_claimed(&self, topic: TopicId) -> bool {
        self.topic_control(topic).is_some_and(|control| control.claim.is_some())
    }

    fn mirror_step(
        &mut self,
        record: &MirrorRecord,
        step: &MirrorStep,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        match step {
            MirrorStep::Create(wanted) => {
                let copy =
                    new_copy(record, &wanted.name, wanted.source_topic, wanted.source_digest.as_deref())?;
                let topic = self.new_topic(&wanted.name, wanted.partitions, &wanted.config, out)?;
                self.put_mirror_topic(MirrorTopic { topic: topic.id, ..copy }, out);
            }
            MirrorStep::Recreate { topic, version, copy } => {
                self.recreate(record, &self.live_topic(*topic, Some(*version))?, copy, out)?;
            }
            MirrorStep::Adopt { topic, version, source_topic, failback, source_digest } => {
                self.adopt(
                    record,
                    &self.live_topic(*topic, Some(*version))?,
                    (*source_topic, source_digest.as_deref(), *failback),
                    out,
                )?;
            }
            MirrorStep::Attach(topic) => {
                let topic = self.live_topic(*topic, None)?;
                let fits = |copy: &&MirrorTopic| {
                    copy.mirror.is_none()
                        && record.source_cluster.as_ref() == Some(&copy.source_cluster)
                        && record.spec.selects(&topic.name)
                };
                let copy = self.mirror_topic(topic.id).filter(fits).map(|copy| attached(copy, record));
                let refused = || conflict(format_args!("the mirror cannot continue topic {}", topic.name));
                self.mirrors.put_topic(copy.ok_or_else(refused)?);
            }
            MirrorStep::Update { topic, version, partitions, config, source_digest } => {
                self.live_topic(*topic, Some(*version))?;
                let (topic, copy) = self.own_topic(record, *topic, None)?;
                check_state(&topic, &copy, copy.state == MirrorState::Mirroring)?;
                // Nobody has confirmed the settings that a mirror copies.
                let mut config: TopicConfig = config.clone();
                self.keep_stored_hold(&mut config.settings, &topic.config.settings);
                let config = (!self.is_claimed(topic.id)).then_some(&config);
                let source_digest = checked_digest(source_digest.as_deref())?;
                self.changed_topic(&topic, Some(*partitions), config, out)?;
                if source_digest.is_some() && source_digest != copy.source_digest {
                    self.mirrors.annotate_topic(MirrorTopic { source_digest, ..copy });
                }
            }
            MirrorStep::Stop { topic, version, reason, detail } => {
                let (topic, copy) = self.own_topic(record, *topic, Some(*version))?;
                check_state(&topic, &copy, copy.state == MirrorState::Mirroring)?;
                if detail.len() > MAX_STOP_DETAIL_BYTES {
                    return Err(invalid("detail", format_args!("at most {MAX_STOP_DETAIL_BYTES} bytes")));
                }
                let state = MirrorState::Stopped { reason: *reason, detail: detail.clone() };
                self.put_mirror_topic(MirrorTopic { state, ..copy }, out);
            }
            MirrorStep::Resume { topic, version } => {
                let (topic, copy) = self.own_topic(record, *topic, Some(*version))?;
                let may_resume =
                    matches!(copy.state, MirrorState::Stopped { reason: StopReason::SourceChanged, .. });
                check_state(&topic, &copy, may_resume)?;
                self.put_mirror_topic(MirrorTopic { state: MirrorState::Mirroring, ..copy }, out);
            }
            MirrorStep::OffsetsFlagged { topic, version } => {
                let (_, copy) = self.own_topic(record, *topic, Some(*version))?;
                self.mirrors.annotate_topic(MirrorTopic { flags_offsets: false, ..copy });
            }
            MirrorStep::CountLost { topic, partition, from, to } => {
                let (topic, mut copy) = self.own_topic(record, *topic, None)?;
                check_state(&topic, &copy, copy.state == MirrorState::Mirroring)?;
                self.find_partition(PartitionId { topic: topic.id, index: *partition })?;
                if count_lost(&mut copy, *partition, *from, *to) {
                    self.mirrors.annotate_topic(copy);
                }
            }
            MirrorStep::BeginPromotion { topic, version, mode } => {
                let (topic, copy) = self.own_topic(record, *topic, Some(*version))?;
                self.begin_promotion(record, (&topic, copy), *mode, out)?;
            }
            MirrorStep::FinishPromotion { topic, version, ends, digest } => {
                let (topic, copy) = self.own_topic(record, *topic, Some(*version))?;
                self.finish_promotion((&topic, copy), ends, digest.as_deref(), out)?;
            }
            MirrorStep::NoteBacklog { topic, partition, epoch, backlog } => {
                let (topic, copy) = self.own_topic(record, *topic, None)?;
                check_state(&topic, &copy, copy.state == MirrorState::Mirroring)?;
                let current = self.find_partition(PartitionId { topic: topic.id, index: *partition })?.epoch;
                if current != *epoch {
                    return Err(Rejection::EpochMismatch { current });
                }
                self.note_backlog(copy, *partition, backlog.as_ref())?;
            }
            MirrorStep::NoteStarted { topic, partitions } => self.note_started(record, *topic, partitions)?,
            MirrorStep::SkipBatch { topic, version, partition, offset } => {
                self.skip_batch(self.own_topic(record, *topic, Some(*version))?, *partition, *offset, out)?;
            }
            MirrorStep::CopyGrowths { topic, growths } => {
                let (topic, copy) = self.own_topic(record, *topic, None)?;
                check_state(&topic, &copy, copy.state == MirrorState::Mirroring)?;
                self.copy_growths(&topic, growths, out)?;
            }
        }
        Ok(())
    }

    fn recreate(
        &mut self,
        record: &MirrorRecord,
        old: &TopicRecord,
        wanted: &TopicCopy,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        // An earlier step of this command may have cancelled the resync.
        let resync = self.mirrors.find(&record.name)?.resync_of(old.id).map(str::to_owned);
        if resync.is_none() || wanted.name != old.name {
            return Err(conflict(format_args!("topic {} does not wait for a resync", old.name)));
        }
        self.check_may_resync(record, old)?;
        let copy = new_copy(record, &old.name, wanted.source_topic, wanted.source_digest.as_deref())?;
        let claim = self.topic_control(old.id).and_then(|control| control.claim.clone());
        let config = if claim.is_some() { &old.config } else { &wanted.config };
        // Otherwise the other topics of a waiting promotion would go without this one.
        let requested = self
            .mirror_topic(old.id)
            .and_then(|old| old.requested)
            .filter(|mode| *mode == PromotionMode::Planned && self.counters.feature_level >= CUTOVER_LEVEL);
        // The creation can fail on a limit, and then the old topic must stay.
        let (mut next, mut changes) = (self.clone(), Vec::new());
        next.remove_partitions(old, &mut changes);
        next.forget_topic(old, &mut changes);
        let topic = next.new_topic(&old.name, wanted.partitions, config, &mut changes)?.id;
        if claim.is_some() {
            let mut control = next.control_or_new(topic);
            control.claim = claim;
            next.put_control(control, &mut changes);
        }
        next.put_mirror_topic(MirrorTopic { topic, requested, resync, ..copy }, &mut changes);
        *self = next;
        out.append(&mut changes);
        Ok(())
    }

    fn adopt(
        &mut self,
        record: &MirrorRecord,
        topic: &TopicRecord,
        (source_topic, source_digest, failback): (Option<Uuid>, Option<&str>, bool),
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        let copy = new_copy(record, &topic.name, source_topic, source_digest)?;
        let earlier = self.mirror_topic(topic.id);
        let ids = (0..topic.partitions).map(|index| PartitionId { topic: topic.id, index });
        let partitions: Vec<PartitionRecord> = ids.filter_map(|id| self.partition(id).cloned()).collect();
        let may_adopt = if failback {
            // Otherwise the promotion that has just ended would begin again.
            let repeats = earlier.is_some() && record.spec.promotion_of(&topic.name).is_some();
            mirror::is_set_read_only(&topic.config) && !mirror::is_mirrored(&topic.config) && !repeats
        } else {
            earlier.is_none() && partitions.iter().all(|p| p.chain.is_empty() && p.log_start == Offset(0))
        };
        if !may_adopt {
            return Err(Rejection::Exists { what: format!("topic {}", topic.name) });
        }
        let resync = earlier.and_then(|earlier| earlier.resync.clone());
        let earlier_ends = match earlier.map(|earlier| &earlier.state) {
            Some(MirrorState::Promoted(promoted)) => promoted.ends.iter().map(|p| p.end).collect(),
            _ => Vec::new(),
        };
        // After a failback, every record of the source beyond the local ends is new, also in an empty partition.
        let started = (0..topic.partitions).filter(|_| failback).collect();
        // An owner that has not seen this command could still link a ledger with a client's records.
        for p in partitions.into_iter().filter(|p| !failback && p.owner.is_some()) {
            self.put_partition(PartitionRecord { version: Version(p.version.0 + 1), owner: None, ..p }, out);
        }
        let copy =
            MirrorTopic { topic: topic.id, flags_offsets: true, resync, earlier_ends, started, ..copy };
        self.adopt_growths(topic.id, failback, out);
        self.put_mirror_topic(copy, out);
        Ok(())
    }

    fn skip_batch(
        &mut self,
        (topic, copy): (TopicRecord, MirrorTopic),
        partition: u32,
        offset: Offset,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        let level = self.counters.feature_level;
        if level < MIRROR_SKIP_LEVEL {
            return Err(Rejection::FeatureLevel { needed: MIRROR_SKIP_LEVEL, level });
        }
        let may_skip =
            matches!(copy.state, MirrorState::Stopped { reason: StopReason::UnsupportedBatch, .. });
        check_state(&topic, &copy, may_skip)?;
        self.find_partition(PartitionId { topic: topic.id, index: partition })?;
        if !(0..i64::MAX).contains(&offset.0) {
            return Err(invalid("offset", format_args!("0 to {}", i64::MAX - 1)));
        }
        let mut copy = MirrorTopic { state: MirrorState::Mirroring, ..copy };
        count_lost(&mut copy, partition, offset, Offset(offset.0 + 1));
        self.put_mirror_topic(copy, out);
        Ok(())
    }

    fn note_started(
        &mut self,
        record: &MirrorRecord,
        topic: TopicId,
        partitions: &[u32],
    ) -> Result<(), Rejection> {
        let (topic, mut copy) = self.own_topic(record, topic, None)?;
        check_state(&topic, &copy, copy.state == MirrorState::Mirroring)?;
        if partitions.iter().any(|index| *index >= topic.partitions) {
            return Err(invalid("partitions", format_args!("indexes below {}", topic.partitions)));
        }
        let before = copy.started.len();
        copy.started.extend(partitions);
        if copy.started.len() > before {
            self.mirrors.annotate_topic(copy);
        }
        Ok(())
    }

    fn note_backlog(
        &mut self,
        mut copy: MirrorTopic,
        partition: u32,
        backlog: Option<&Backlog>,
    ) -> Result<(), Rejection> {
        if backlog.is_some_and(|backlog| backlog.samples.len() > MAX_BACKLOG_SAMPLES) {
            return Err(invalid("samples", format_args!("at most {MAX_BACKLOG_SAMPLES}")));
        }
        let before = match backlog {
            Some(backlog) => copy.backlogs.insert(partition, backlog.clone()),
            None => copy.backlogs.remove(&partition),
        };
        if before.as_ref() != backlog {
            self.mirrors.annotate_topic(copy);
        }
        Ok(())
    }
}

/// Returns whether some of the offsets were not counted before.
fn count_lost(copy: &mut MirrorTopic, partition: u32, from: Offset, to: Offset) -> bool {
    let index = copy.lost.partition_point(|lost| lost.partition < partition);
    if copy.lost.get(index).is_none_or(|lost| lost.partition != partition) {
        copy.lost.insert(index, LostOffsets { partition, end: Offset(0), count: 0 });
    }
    let lost = &mut copy.lost[index];
    let from = from.max(lost.end);
    if from < to {
        (lost.end, lost.count) = (to, lost.count.saturating_add(to.0.abs_diff(from.0)));
    }
    from < to
}
