//! The growths of topics and their marks.

use tidemill_types::{
    Offset, PartitionId, TopicControl, TopicId, TopicRecord,
    growth::{self, GROWTH_LEVEL, Growths, MAX_LIFTED, MAX_MARKS, MarkChange},
    meta::{Change, ControlReply, Rejection},
    mirror,
};

use crate::{
    State,
    limits::MAX_PARTITIONS,
    reject::{conflict, invalid, not_found},
};

/// Whether growths from another cluster are such as this one could have recorded.
fn is_well_formed(growths: &Growths) -> bool {
    growths.mark_count() <= MAX_MARKS
        && growths.0.windows(2).all(|pair| pair[0].to <= pair[1].from)
        && growths.0.iter().all(|g| {
            (1..g.to).contains(&g.from)
                && g.to <= MAX_PARTITIONS
                && (g.marks.is_empty() || g.marks.len() == g.from as usize)
                && g.marks.iter().all(Option::is_some)
                && g.missing == 0
                && g.lifted.len() <= MAX_LIFTED
        })
}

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

    /// Drops the marks of a topic whose logs may end before them.
    pub(crate) fn drop_marks(&mut self, topic: TopicId, out: &mut Vec<Change>) {
        let mut growths = self.control_or_new(topic).growths;
        growths.0.iter_mut().for_each(growth::Growth::forget);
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
        let record = self.topic(topic).ok_or_else(|| not_found("topic", topic))?;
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
            MarkChange::Copy(copied) => {
                if !mirror::is_mirrored(&record.config) {
                    return Err(conflict(format_args!("topic {} is not a mirror topic", record.name)));
                }
                if !is_well_formed(copied) || copied.count() > record.partitions {
                    return Err(invalid(
                        "growths",
                        "complete growths in order, up to the topic's partitions",
                    ));
                }
                let own = std::mem::replace(&mut growths, copied.clone());
                for growth in &mut growths.0 {
                    let same = own.0.iter().find(|own| own.from == growth.from);
                    growth.lifted = same.map(|own| own.lifted.clone()).unwrap_or_default();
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
