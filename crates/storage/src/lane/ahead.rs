//! The next commit group is summed and gathered while the disk has this one (docs/data-path.md).
//!
//! Only memory is touched ahead, never the file (R19), and nothing leaves the queue. What was prepared is a guess: the lane builds each group
//! as ever, and takes the prepared bytes only if they are of the same records for the same place.

use tidemill_runtime::{io::Gathered, world};
use uuid::Uuid;

use super::{group::record_kind, queue::Queue};
use crate::format::group::GroupBuilder;

/// Behind a shorter group, bytes, the next one is seldom whole, and a thread costs more than it saves.
const FROM: u64 = 1 << 20;

/// The uuid of a group's segment, and its number.
pub(super) type Position = (Uuid, u64);

#[derive(Debug, Default)]
pub(crate) struct Ahead {
    builder: GroupBuilder,
    prepared: Option<(Position, Gathered)>,
    /// Two at most: one is written while the other is filled.
    free: Vec<Gathered>,
}

impl Ahead {
    /// The bytes of the group in `built`, if they were prepared. To be given back.
    pub(super) fn take(&mut self, position: Position, built: &GroupBuilder) -> Option<Gathered> {
        let (guessed, bytes) = self.prepared.take()?;
        let right = guessed == position && built.has_records_of(&self.builder);
        self.builder.release();
        if right {
            return Some(bytes);
        }
        self.free.push(bytes);
        None
    }

    pub(super) fn give_back(&mut self, bytes: Option<Gathered>) {
        self.free.extend(bytes);
    }

    /// Runs `write`, of a group of `len` bytes, and meanwhile prepares one of at most `max` for `next`.
    pub(super) fn beside<T>(
        &mut self,
        (queue, max): (&Queue, usize),
        next: Position,
        len: u64,
        write: impl FnOnce() -> T,
    ) -> T {
        if len < FROM || max > Gathered::MAX || world::simulated() {
            return write();
        }
        /// Also when `write` unwinds: the scope waits for its thread.
        struct Looking<'a>(&'a Queue);
        impl Drop for Looking<'_> {
            fn drop(&mut self) {
                self.0.look_ahead(false);
            }
        }
        std::thread::scope(|scope| {
            queue.look_ahead(true);
            let _looking = Looking(queue);
            let thread = std::thread::Builder::new().name("lane-ahead".to_owned());
            if let Err(error) = thread.spawn_scoped(scope, || self.prepare(queue, max, next)) {
                tracing::debug!(%error, "cannot start the thread that prepares the next commit group");
            }
            write()
        })
    }

    fn prepare(&mut self, queue: &Queue, max: usize, position: Position) {
        let Some(adds) = queue.next_adds(max) else { return };
        let mut bytes = match self.free.pop().map_or_else(Gathered::new, Ok) {
            Ok(bytes) => bytes,
            Err(error) => {
                return tracing::debug!(%error, "cannot allocate memory to prepare the next commit group");
            }
        };
        self.builder.clear();
        for (kind, entry) in &adds {
            self.builder.push_entry(record_kind(*kind), entry);
        }
        if bytes.fill(&self.builder.finish(position.0, position.1, false)) {
            self.prepared = Some((position, bytes));
        } else {
            self.builder.release();
            self.free.push(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use tidemill_types::LedgerId;

    use super::*;
    use crate::{
        lane::queue::Op,
        ledger::Ledger,
        outcome::{AckSink, AckTo, AddKind, AddOutcome},
    };

    const AT: Position = (Uuid::from_u128(1), 7);
    /// Takes the first three of [`entries`].
    const MAX: usize = 20_000;

    struct Nobody;

    impl AckSink for Nobody {
        fn acked(&self, _: Vec<(u64, AddOutcome)>) {}
    }

    fn entries() -> Vec<Bytes> {
        [(1, 9_000), (2, 50), (3, 9_000), (4, 9_000)].map(|(byte, len)| vec![byte; len].into()).to_vec()
    }

    fn queued(entries: &[Bytes]) -> Queue {
        let (queue, ledger) = (Queue::new(usize::MAX), Arc::new(Ledger::new(LedgerId(1), 0, false)));
        for (entry, bytes) in (0..).zip(entries) {
            let (ledger, bytes, ack) =
                (ledger.clone(), bytes.clone(), AckTo { sink: Arc::new(Nobody), request: 0 });
            queue.push(Op::Add { ledger, entry, lac: -1, bytes, kind: AddKind::Normal, ack }).unwrap();
        }
        queue
    }

    fn prepared(entries: &[Bytes]) -> Ahead {
        let (queue, mut ahead) = (queued(entries), Ahead::default());
        queue.look_ahead(true);
        ahead.prepare(&queue, MAX, AT);
        ahead
    }

    fn built(kind: AddKind, entries: &[Bytes]) -> GroupBuilder {
        let mut builder = GroupBuilder::default();
        builder.clear();
        for entry in entries {
            builder.push_entry(record_kind(kind), entry);
        }
        builder
    }

    #[test]
    fn what_was_prepared_is_what_the_lane_would_write() {
        let entries = entries();
        let mut group = built(AddKind::Normal, &entries[..3]);
        let bytes = prepared(&entries).take(AT, &group).unwrap();
        assert!(bytes.bytes() == group.finish(AT.0, AT.1, false).concat());
    }

    #[test]
    fn a_wrong_guess_is_not_written() {
        let e = entries();
        let small = Bytes::from(vec![9; 50]);
        for (at, kind, records) in [
            ((Uuid::from_u128(2), AT.1), AddKind::Normal, &e[..3]),
            ((AT.0, AT.1 + 1), AddKind::Normal, &e[..3]),
            (AT, AddKind::Recovery, &e[..3]),
            (AT, AddKind::Normal, &e[..2]),
            (AT, AddKind::Normal, &[]),
            (AT, AddKind::Normal, &[e[0].clone(), e[1].clone(), e[3].clone()]),
            (AT, AddKind::Normal, &[e[0].clone(), small, e[2].clone()]),
        ] {
            assert!(prepared(&e).take(at, &built(kind, records)).is_none());
        }
    }

    #[test]
    fn the_lane_does_not_wait_for_a_group_that_does_not_come() {
        let (queue, mut ahead) = (queued(&entries()[..2]), Ahead::default());
        assert_eq!(ahead.beside((&queue, MAX), AT, FROM, || 5), 5);
        assert!(ahead.prepared.is_none());
    }
}
