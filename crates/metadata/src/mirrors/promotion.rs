//! Requests promotions, begins them and finishes them.

use tidemill_types::{
    TopicRecord,
    meta::{Change, ControlReply, Rejection},
    mirror::{self, MirrorRecord, MirrorState, MirrorTopic, Promoted, PromotedEnd, PromotionMode},
    user::NamePattern,
};

use super::requests::invalid_field;
use crate::{
    State,
    reject::{conflict, invalid},
};

const MAX_DIGEST_BYTES: usize = 128;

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

    pub(super) fn begin_promotion(
        &mut self,
        record: &MirrorRecord,
        (topic, mut copy): (&TopicRecord, MirrorTopic),
        mode: PromotionMode,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        if record.promotion_of(&topic.name, &copy) != Some(mode) {
            return Err(conflict("this promotion is not requested"));
        }
        let is_ready = match mode {
            PromotionMode::Planned => {
                copy.state == MirrorState::Mirroring
                    && !copy.flags_offsets
                    && record.resync_of(topic.id).is_none()
            }
            PromotionMode::Forced => !copy.state.has_left_source(),
        };
        if !is_ready {
            return Err(conflict(format_args!("topic {} is not ready for this promotion", topic.name)));
        }
        self.mirrors.cancel_resync(topic.id);
        copy.backlogs.clear();
        let state = MirrorState::Promoting(mode);
        self.put_mirror_topic(MirrorTopic { state, requested: None, flags_offsets: false, ..copy }, out);
        Ok(())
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
        if digest.is_some_and(|digest| digest.len() > MAX_DIGEST_BYTES) {
            return Err(invalid("digest", format_args!("at most {MAX_DIGEST_BYTES} bytes")));
        }
        let (at_ms, digest) = (self.counters.wall_ms, digest.map(str::to_owned));
        let state = MirrorState::Promoted(Promoted { mode, at_ms, ends: ends.to_vec(), digest });
        self.put_mirror_topic(MirrorTopic { state, ..copy }, out);
        Ok(())
    }
}
