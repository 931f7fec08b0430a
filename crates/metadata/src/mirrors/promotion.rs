//! Requests promotions, begins them and finishes them.

use tidemill_types::{
    PartitionId, TopicId, TopicRecord, Version,
    meta::{Change, ControlReply, Rejection},
    mirror::{
        self, MAX_DIGEST_BYTES, MirrorRecord, MirrorState, MirrorTopic, Promoted, PromotedEnd, PromotionMode,
        READ_ONLY,
    },
    user::NamePattern,
};

use super::requests::invalid_field;
use crate::levels::CUTOVER_LEVEL;
use crate::{
    State,
    reject::{conflict, invalid},
};

pub(super) fn checked_digest(digest: Option<&str>) -> Result<Option<String>, Rejection> {
    if digest.is_some_and(|digest| digest.len() > MAX_DIGEST_BYTES) {
        return Err(invalid("digest", format_args!("at most {MAX_DIGEST_BYTES} bytes")));
    }
    Ok(digest.map(str::to_owned))
}

fn check_ready(
    record: &MirrorRecord,
    topic: &TopicRecord,
    copy: &MirrorTopic,
    mode: PromotionMode,
) -> Result<(), Rejection> {
    let is_ready = match mode {
        PromotionMode::Planned => {
            copy.state == MirrorState::Mirroring
                && !copy.flags_offsets
                && record.resync_of(topic.id).is_none()
        }
        PromotionMode::Forced => !copy.state.has_left_source(),
    };
    if is_ready {
        return Ok(());
    }
    Err(conflict(format_args!("topic {} is not ready for this promotion", topic.name)))
}

impl State {
    /// Every pattern must match a topic, so that a mistyped name is not taken for a promotion.
    pub(super) fn request_promotion(
        &mut self,
        name: &str,
        patterns: &[NamePattern],
        mode: Option<PromotionMode>,
    ) -> Result<ControlReply, Rejection> {
        self.mirrors.find(name)?;
        mirror::check_patterns("topics", patterns, 1).map_err(|e| invalid_field(&e))?;
        let (mut is_used, mut changed) = (vec![false; patterns.len()], Vec::new());
        for copy in self.mirrors.topics_of(name) {
            let Some(topic) = self.topic(copy.topic) else { continue };
            let mut is_named = false;
            for (pattern, used) in patterns.iter().zip(&mut is_used) {
                let matches = pattern.matches(topic.name.as_str());
                (*used, is_named) = (*used || matches, is_named || matches);
            }
            if is_named && !copy.state.has_left_source() && copy.requested != mode {
                changed.push(MirrorTopic { requested: mode, ..MirrorTopic::clone(copy) });
            }
        }
        if let Some((pattern, _)) = patterns.iter().zip(is_used).find(|(_, used)| !used) {
            return Err(invalid("topics", format_args!("{pattern} matches no topic of mirror {name}")));
        }
        for copy in changed {
            self.mirrors.annotate_topic(copy);
        }
        Ok(ControlReply::Done)
    }

    /// The leader has checked `expected`. A request or a cancellation since then rejects the whole command.
    pub(super) fn begin_promotions(
        &mut self,
        name: &str,
        version: Version,
        mode: PromotionMode,
        expected: &[(TopicId, Version)],
        out: &mut Vec<Change>,
    ) -> Result<ControlReply, Rejection> {
        let level = self.counters.feature_level;
        if level < CUTOVER_LEVEL {
            return Err(Rejection::FeatureLevel { needed: CUTOVER_LEVEL, level });
        }
        let record = self.mirrors.find(name)?;
        if record.version != version {
            return Err(Rejection::VersionMismatch { current: record.version });
        }
        let mut pending = Vec::new();
        for copy in self.mirrors.topics_of(name).filter(|copy| self.check_no_tombstone(copy.topic).is_ok()) {
            let Some(topic) = self.topic(copy.topic) else { continue };
            if record.pending_promotion(&topic.name, copy) != Some(mode) {
                continue;
            }
            // A topic that the source has deleted has nothing left to wait for.
            if !copy.state.is_source_deleted() {
                check_ready(record, topic, copy, mode)?;
            }
            pending.push(MirrorTopic::clone(copy));
        }
        if !pending.iter().map(|copy| (copy.topic, copy.version)).eq(expected.iter().copied()) {
            return Err(conflict("the topics of the promotion have changed"));
        }
        for copy in pending {
            self.store_promoting(copy, mode, out);
        }
        Ok(ControlReply::Done)
    }

    pub(super) fn begin_promotion(
        &mut self,
        record: &MirrorRecord,
        (topic, copy): (&TopicRecord, MirrorTopic),
        mode: PromotionMode,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        if record.promotion_of(&topic.name, &copy) != Some(mode) {
            return Err(conflict("this promotion is not requested"));
        }
        check_ready(record, topic, &copy, mode)?;
        self.store_promoting(copy, mode, out);
        Ok(())
    }

    /// Repeats the promotions that a rebuild has found, before it replaces the chains.
    ///
    /// Where they ended is lost. The backup's ends are a lower bound, and without a digest no failback or revert relies on them.
    pub(crate) fn restore_promotions(&mut self, topics: &[TopicId]) -> Result<(), Rejection> {
        let out = &mut Vec::new();
        for &id in topics {
            let Some((topic, copy)) = self.topic(id).cloned().zip(self.mirror_topic(id).cloned()) else {
                return Err(conflict(format_args!("topic {id} is not a mirror topic")));
            };
            let mode = match copy.state {
                MirrorState::Promoting(mode) => mode,
                _ => PromotionMode::Forced,
            };
            let end = |index| self.closed_end(PartitionId { topic: id, index }).unwrap_or_default();
            let ends: Vec<PromotedEnd> =
                (0..topic.partitions).map(|index| PromotedEnd { end: end(index), lag: None }).collect();
            let copy = self.promoting(copy, mode);
            self.finish_promotion((&topic, copy), &ends, None, out)?;
        }
        Ok(())
    }

    fn store_promoting(&mut self, copy: MirrorTopic, mode: PromotionMode, out: &mut Vec<Change>) {
        let copy = self.promoting(copy, mode);
        self.put_mirror_topic(copy, out);
    }

    /// Cancels the topic's resync, and returns the record with which its promotion begins.
    fn promoting(&mut self, mut copy: MirrorTopic, mode: PromotionMode) -> MirrorTopic {
        self.mirrors.cancel_resync(copy.topic);
        copy.backlogs.clear();
        MirrorTopic { state: MirrorState::Promoting(mode), requested: None, flags_offsets: false, ..copy }
    }

    pub(super) fn finish_promotion(
        &mut self,
        (topic, copy): (&TopicRecord, MirrorTopic),
        ends: &[PromotedEnd],
        digest: Option<&str>,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        let MirrorState::Promoting(mode) = copy.state else {
            return Err(conflict(format_args!("topic {} is {}", topic.name, copy.state.name())));
        };
        if ends.len() != topic.partitions as usize {
            return Err(invalid("ends", format_args!("one for each of {} partitions", topic.partitions)));
        }
        let (at_ms, digest) = (self.counters.wall_ms, checked_digest(digest)?);
        // A failback leaves the key behind. A claimed topic's configuration belongs to its resource.
        if mirror::is_set_read_only(&topic.config) && !self.is_claimed(topic.id) {
            let mut writable = topic.clone();
            writable.config.settings.set(READ_ONLY, None);
            writable.version.0 += 1;
            self.put_topic(writable, out);
        }
        self.clamp_marks(topic.id, |_, index| ends.get(index as usize).map(|promoted| promoted.end), out);
        let state = MirrorState::Promoted(Promoted { mode, at_ms, ends: ends.to_vec(), digest });
        self.put_mirror_topic(MirrorTopic { state, ..copy }, out);
        Ok(())
    }
}
