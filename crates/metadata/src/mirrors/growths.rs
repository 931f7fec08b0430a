//! The growths of a mirror topic, which are those of its source (docs/protocol/growth.md).

use tidemill_types::{
    Offset, TopicId, TopicRecord,
    growth::{GROWTH_LEVEL, Growth, MAX_MARKS},
    meta::{Change, Rejection},
};

use crate::{State, reject::invalid};

impl State {
    pub(super) fn copy_growths(
        &mut self,
        topic: &TopicRecord,
        copied: &[(u32, Vec<Offset>)],
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        let level = self.counters.feature_level;
        if level < GROWTH_LEVEL {
            return Err(Rejection::FeatureLevel { needed: GROWTH_LEVEL, level });
        }
        if copied.iter().map(|(_, marks)| marks.len()).sum::<usize>() > MAX_MARKS {
            return Err(invalid("growths", format_args!("at most {MAX_MARKS} marks")));
        }
        let mut growths = self.control_or_new(topic.id).growths;
        for (to, marks) in copied {
            if !(1..*to as usize).contains(&marks.len()) || marks.iter().any(|mark| mark.0 < 0) {
                return Err(invalid("growths", "an offset for each earlier partition, and a higher count"));
            }
            growths.copy(*to, marks);
        }
        self.changed_topic(topic, Some(topic.partitions.max(growths.count())), None, out)?;
        self.put_growths(topic.id, growths, out);
        Ok(())
    }

    /// Keeps only the growths that also describe the source. After a failback, the log is the start of the source's.
    pub(super) fn adopt_growths(&mut self, topic: TopicId, failback: bool, out: &mut Vec<Change>) {
        let mut growths = self.control_or_new(topic).growths;
        if failback {
            growths.0.iter_mut().filter(|growth| growth.missing > 0).for_each(Growth::forget);
        } else {
            growths.0.clear();
        }
        self.put_growths(topic, growths, out);
    }
}
