//! The growths of topics and their marks.

use tidemill_types::{
    Offset, PartitionId, TopicControl, TopicId, TopicRecord,
    growth::{self, GROWTH_LEVEL, Growths, MAX_LIFTED, MAX_MARKS, MarkChange},
    meta::{Change, ControlReply, Rejection},
    mirror,
};

use crate::{
    State,
    reject::{conflict, not_found},
};

impl State {
    /// The growths of a topic that changes from `old` to `new`. A mirror topic gets those of its source instead.
    pub(crate) fn growths_after(&self, old: &TopicRecord, new: &TopicRecord) -> Result<Growths, Rejection> {
        let mut growths = self.control_or_new(old.id).growths;
        if self.counters.feature_level < GROWTH_LEVEL || mirror::is_mirrored(&old.config) {
            return Ok(growths);
        }
        if growth::is_unordered(&new.config, new.partitions) {
            growths.0.iter_mut().filter(|g| g.missing > 0).for_each(growth::Growth::forget);
        } else if new.partitions > old.partitions {
            growths.grow(old.partitions, new.partitions);
            if let Some(latest) = growths.0.last_mut() {
                latest.at_ms = self.counters.wall_ms;
            }
            if growths.mark_count() > MAX_MARKS {
                return Err(conflict(format_args!(
                    "topic {} would have over {MAX_MARKS} marks; wait until retention has passed its earlier growths, or \
                     declare this one unordered",
                    old.name
                )));
            }
        }
        Ok(growths)
    }

    pub(crate) fn put_growths(&mut self, topic: TopicId, growths: Growths, out: &mut Vec<Change>) {
        let control = self.control_or_new(topic);
        if control.growths != growths {
            self.put_control(TopicControl { growths, ..control }, out);
        }
    }

    /// Drops the marks of a topic whose logs may end before them. A mirror topic also drops the counts, so it copies them again.
    pub(crate) fn drop_marks(&mut self, topic: TopicId, out: &mut Vec<Change>) {
        let mut growths = self.control_or_new(topic).growths;
        growths.0.iter_mut().for_each(growth::Growth::forget);
        if self.topic(topic).is_some_and(|record| mirror::is_mirrored(&record.config)) {
            growths.0.clear();
        }
        self.put_growths(topic, growths, out);
    }

    /// Lowers each mark to the end of its log, where `end` knows it. Readers would never reach a later mark.
    pub(crate) fn clamp_marks(
        &mut self,
        topic: TopicId,
        end: impl Fn(&Self, u32) -> Option<Offset>,
        out: &mut Vec<Change>,
    ) {
        let mut growths = self.control_or_new(topic).growths;
        for (index, mark) in growths.0.iter_mut().flat_map(|growth| (0..).zip(&mut growth.marks)) {
            if let (Some(mark), Some(end)) = (mark, end(self, index)) {
                *mark = end.min(*mark);
            }
        }
        self.put_growths(topic, growths, out);
    }

    pub(super) fn change_marks(
        &mut self,
        topic: TopicId,
        change: &MarkChange,
        out: &mut Vec<Change>,
    ) -> Result<ControlReply, Rejection> {
        let level = self.counters.feature_level;
        if level < GROWTH_LEVEL {
            return Err(Rejection::FeatureLevel { needed: GROWTH_LEVEL, level });
        }
        self.topic(topic).ok_or_else(|| not_found("topic", topic))?;
        let mut growths = self.control_or_new(topic).growths;
        match change {
            MarkChange::Store { from, marks } => {
                for (index, mark) in marks {
                    growths.store(*from, *index, *mark);
                }
            }
            MarkChange::Lift(group) => {
                for growth in &mut growths.0 {
                    if growth.marks.is_empty() || growth.lifted.contains(group) {
                        continue;
                    }
                    if growth.lifted.len() >= MAX_LIFTED {
                        return Err(conflict(format_args!(
                            "a growth can be lifted for at most {MAX_LIFTED} groups"
                        )));
                    }
                    growth.lifted.push(group.clone());
                }
            }
        }
        growths.forget_below(|index| {
            self.partition(PartitionId { topic, index }).map_or(Offset(0), |partition| partition.log_start)
        });
        self.put_growths(topic, growths, out);
        Ok(ControlReply::Done)
    }
}
