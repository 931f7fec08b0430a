//! The entries that a coordinator has applied to its state and not answered yet. No I/O happens here.
//!
//! The rules K1 to K5 are in `docs/protocol/rules.md`.

use std::collections::VecDeque;

/// What an entry counts towards the limits of a pipeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Weight {
    /// Appends to the log.
    pub writes: usize,
    /// Their size.
    pub bytes: usize,
    /// Responses that wait for it.
    pub responses: usize,
}

/// An entry that has left the pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Released<T, E> {
    /// It and all earlier entries are durable.
    Durable(T),
    /// It has failed.
    Failed(T, E),
    /// It has succeeded, but it has seen the changes of an earlier entry that failed.
    Orphaned(T),
}

#[derive(Clone, Debug, Hash)]
struct Slot<T, E> {
    entry: T,
    weight: Weight,
    result: Option<Result<(), E>>,
}

/// Entries `T` in the order in which they were applied. They complete in any order, with errors `E`.
#[derive(Clone, Debug, Hash)]
pub struct Pipeline<T, E> {
    limit: Weight,
    used: Weight,
    slots: VecDeque<Slot<T, E>>,
    /// The number of the oldest entry.
    first: u64,
    /// The number of the oldest entry that has failed.
    failed: Option<u64>,
}

impl<T, E> Pipeline<T, E> {
    /// An empty pipeline. It has room until any part of `limit` is reached, so the last entry may exceed that.
    #[must_use]
    pub fn new(limit: Weight) -> Self {
        Self { limit, used: Weight::default(), slots: VecDeque::new(), first: 0, failed: None }
    }

    /// Whether another entry may be applied and submitted. After a failure none may, because the log would have a gap (K2).
    #[must_use]
    pub fn has_room(&self) -> bool {
        let (used, limit) = (self.used, self.limit);
        !self.has_failed()
            && used.writes < limit.writes
            && used.bytes < limit.bytes
            && used.responses < limit.responses
    }

    /// Whether the state in memory may be ahead of the log for good, so that it must be loaded again.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Whether every entry is released. Only then may the state be loaded again (K3) or written as a snapshot (K4).
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The number that the next entry gets.
    #[must_use]
    pub fn next_number(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// Whether all entries before `number` are released.
    #[must_use]
    pub fn has_reached(&self, number: u64) -> bool {
        self.first >= number
    }

    /// Adds an entry, and returns its number.
    pub fn push(&mut self, entry: T, weight: Weight) -> u64 {
        let number = self.next_number();
        self.used.writes += weight.writes;
        self.used.bytes += weight.bytes;
        self.used.responses += weight.responses;
        self.slots.push_back(Slot { entry, weight, result: None });
        number
    }

    /// Records the result of an entry's appends or, if it has none, of its ownership check.
    pub fn complete(&mut self, number: u64, result: Result<(), E>) {
        let index = number.checked_sub(self.first).and_then(|index| usize::try_from(index).ok());
        let Some(slot) = index.and_then(|index| self.slots.get_mut(index)) else { return };
        if result.is_err() {
            self.failed = Some(self.failed.map_or(number, |failed| failed.min(number)));
        }
        slot.result = Some(result);
    }

    /// Removes the oldest entry if it is complete. No entry passes an earlier one, whose changes it may have seen (K1).
    pub fn release(&mut self) -> Option<Released<T, E>> {
        let result = self.slots.front_mut()?.result.take()?;
        let Slot { entry, weight, .. } = self.slots.pop_front()?;
        self.used.writes -= weight.writes;
        self.used.bytes -= weight.bytes;
        self.used.responses -= weight.responses;
        let follows_failure = self.failed.is_some_and(|failed| failed < self.first);
        self.first += 1;
        Some(match result {
            Err(error) => Released::Failed(entry, error),
            Ok(()) if follows_failure => Released::Orphaned(entry),
            Ok(()) => Released::Durable(entry),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_closes_the_pipeline_until_an_entry_is_released() {
        let none = Weight::default();
        for weight in
            [Weight { writes: 1, ..none }, Weight { bytes: 50, ..none }, Weight { responses: 5, ..none }]
        {
            let mut pipeline = Pipeline::<u8, ()>::new(Weight { writes: 2, bytes: 100, responses: 10 });
            let first = pipeline.push(1, weight);
            assert!(pipeline.has_room());
            let second = pipeline.push(2, weight);
            pipeline.complete(second, Ok(()));
            assert_eq!((pipeline.release(), pipeline.has_room()), (None, false));
            pipeline.complete(first, Ok(()));
            assert_eq!((pipeline.release(), pipeline.has_room()), (Some(Released::Durable(1)), true));
        }
    }
}
