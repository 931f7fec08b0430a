//! How far a stream has come for the marks of its topics.

use futures::FutureExt;

use super::{Event, StreamTask};

impl StreamTask {
    /// A partition's records count once the client has processed them, or in a group once they are committed.
    pub(super) fn pass_marks(&mut self) {
        let assignments = &self.assignments;
        self.needs_plan |= self.marks.advance(|id, mark| {
            assignments
                .slot(id)
                .is_some_and(|slot| slot.processed >= slot.end.map_or(mark, |end| end.min(mark)))
        });
        let check = self.marks.check(&self.messages, &self.ctx, |topic, _| {
            let own = assignments.slots().filter(|(id, _)| id.topic == topic);
            own.map(|(id, slot)| (id.index, slot.committed)).collect()
        });
        self.events.extend(check.map(|check| check.map(Event::Checked).boxed()));
    }
}
