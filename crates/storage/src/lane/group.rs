//! One commit group: build, write, sync, index, acknowledge, in this order (R17, R19).

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use super::{core::Core, queue::Op, reserve::Need, roll::RollError};
use crate::{
    acks::Acks,
    counters::add,
    error::Poison,
    format::{record, states::Deletion},
    outcome::{AddKind, UnknownReason},
    shared::Shared,
};
use tidemill_runtime::io::File;

/// An operation and where its record's bytes lie in the group; `None` when it needs no record.
pub(super) struct Placed {
    pub(super) op: Op,
    pub(super) at: Option<usize>,
    /// Of a collection.
    pub(super) deletion: Option<Deletion>,
}

/// The kind of record that an add is stored as.
pub(super) fn record_kind(kind: AddKind) -> u8 {
    match kind {
        AddKind::Normal | AddKind::Essential => record::ADD,
        AddKind::Recovery => record::RECOVERY_ADD,
    }
}

impl Core {
    /// Writes what was taken from the queue.
    pub(super) fn commit(&mut self, shared: &Shared, mut ops: Vec<Op>) -> Result<(), Poison> {
        self.refuse_excess_recovery_adds(shared, &mut ops);
        // The operations that may use the least room are refused first.
        while let Some(need) = ops.iter().filter_map(Self::need).min() {
            if self.find_room(shared, &ops, need)? {
                break;
            }
            if need != Need::Plain {
                self.lane.essential_bytes.store(0, Ordering::Relaxed);
            }
            if need == Need::Urgent {
                self.refuse(shared, ops);
                return Ok(());
            }
            let (refused, rest) = ops.into_iter().partition(|op| Self::need(op) == Some(need));
            self.refuse(shared, refused);
            ops = rest;
        }
        let mut placed = self.build(ops);
        if self.builder.is_empty() {
            // Only waiters: everything before them is synced and indexed already.
            self.apply(shared, placed, 0);
            return Ok(());
        }
        match self.write_group(shared, false)? {
            Some(at) => self.apply(shared, placed, at),
            None => {
                for p in &mut placed {
                    p.at = None;
                }
                self.fail(shared, placed.into_iter().map(|p| p.op).collect(), UnknownReason::NotWritten);
            }
        }
        Ok(())
    }

    /// The lane's state stops recovery adds only when the space is next checked. A burst must not use up the reserve before that,
    /// because a bookie that cannot write a deletion stays full.
    fn refuse_excess_recovery_adds(&mut self, shared: &Shared, ops: &mut Vec<Op>) {
        let is_recovery = |op: &Op| matches!(op, Op::Add { kind: AddKind::Recovery, .. } | Op::Block { .. });
        let bytes: u64 = ops.iter().filter(|op| is_recovery(op)).map(|op| op.weight() as u64).sum();
        let mut room = self.recovery_room(shared);
        if bytes <= room || self.room_for_segment(shared, Need::Urgent) {
            return;
        }
        let mut is_excess = |op: &Op| room.checked_sub(op.weight() as u64).map(|left| room = left).is_none();
        let refused = ops.extract_if(.., |op| is_recovery(op) && is_excess(op)).collect();
        self.refuse(shared, refused);
    }

    /// Whether there is a segment for the records of these operations.
    fn find_room(&mut self, shared: &Shared, ops: &[Op], need: Need) -> Result<bool, Poison> {
        let bytes: usize = ops.iter().map(Op::weight).sum();
        match self.make_room(shared, bytes as u64, ops.iter().map(Op::rows).sum(), need) {
            Ok(()) => Ok(true),
            Err(RollError::Stalled) => Ok(false),
            Err(RollError::Fatal(p)) => Err(p),
        }
    }

    /// The room that an operation may use, or `None` if it writes nothing.
    fn need(op: &Op) -> Option<Need> {
        match op {
            Op::Add { kind: AddKind::Normal, .. } => Some(Need::Plain),
            Op::Add { kind: AddKind::Essential, .. } => Some(Need::Essential),
            _ => Self::has_record(op).then_some(Need::Urgent),
        }
    }

    fn has_record(op: &Op) -> bool {
        match op {
            Op::Add { .. } | Op::Block { .. } | Op::Lac { .. } | Op::Collect { .. } => true,
            Op::Fence { ledger, .. } => !ledger.state.lock().fence_durable,
            Op::Again { .. } => false,
        }
    }

    fn build(&mut self, ops: Vec<Op>) -> Vec<Placed> {
        self.builder.clear();
        let mut placed = Vec::with_capacity(ops.len());
        for op in ops {
            let mut deletion = None;
            let at = match &op {
                Op::Add { bytes, kind, .. } => Some(self.builder.push_entry(record_kind(*kind), bytes)),
                Op::Block { block, .. } => Some(self.builder.push_entry(record::PACKED, block.bytes())),
                Op::Fence { ledger, .. } if Self::has_record(&op) => {
                    Some(self.builder.push(|b| record::put_fence(b, ledger.id)))
                }
                Op::Lac { ledger, lac, .. } => {
                    Some(self.builder.push(|b| record::put_lac(b, ledger.id, *lac)))
                }
                Op::Collect { ledger, .. } => {
                    let bound = self.lane.control.lock().now.next_number;
                    let home = self.active.as_ref().map_or(0, |a| a.segment.number);
                    deletion = Some(Deletion { bound, home });
                    self.next.min_number = bound;
                    Some(self.builder.push(|b| record::put_collect(b, ledger.id, bound)))
                }
                Op::Fence { .. } | Op::Again { .. } => None,
            };
            placed.push(Placed { op, at, deletion });
        }
        placed
    }

    /// Writes and syncs the group in the builder. Answers its offset, or `None` when the write failed: then the segment is given up,
    /// nothing of the group counts, though its bytes may come back when the process dies before the segment is sealed.
    ///
    /// # Errors
    /// The sync failed: fatal (R17).
    pub(super) fn write_group(&mut self, shared: &Shared, closing: bool) -> Result<Option<u64>, Poison> {
        let number = self.next_group;
        let Some(active) = &mut self.active else { return Ok(None) };
        let segment = Arc::clone(&active.segment);
        let at = active.data_end;
        let prepared = self.ahead.take((segment.uuid, number), &self.builder);
        let mut parts = match &prepared {
            Some(group) => vec![group.bytes()],
            None => self.builder.finish(segment.uuid, number, closing),
        };
        let len = parts.iter().map(|p| p.len() as u64).sum();
        // Where a file system copies on write, zeros would take room that the reserve is there to keep.
        let room = if active.is_reserve { 0 } else { segment.len.load(Ordering::Relaxed) };
        let zeros = active.runway.behind(at, len, room);
        if !zeros.is_empty() {
            parts.push(zeros);
        }
        let (clock, queued) = (&shared.config.clock, (&self.lane.queue, shared.config.group_bytes));
        let written = self.ahead.beside(queued, (segment.uuid, number + 1), len, || {
            segment.file.write_blocks_at(&parts, at)?;
            io::Result::Ok((clock.boottime(), segment.file.sync_data(), clock.boottime()))
        });
        self.builder.release();
        self.ahead.give_back(prepared);
        let (before, now) = match written {
            Ok((before, Ok(()), now)) => (before, now),
            Ok((_, Err(error), _)) => return Err(shared.poison("sync", &segment.path, &error)),
            Err(error) => {
                tracing::error!(%error, path = %segment.path.display(), "a disk write failed; continuing in a new segment");
                active.must_seal = true;
                add(&shared.counters.failed_writes, 1);
                if error.kind() == io::ErrorKind::StorageFull {
                    self.out_of_space(shared);
                }
                return Ok(None);
            }
        };
        let took = u64::try_from(now.saturating_sub(before).as_micros()).unwrap_or(u64::MAX);
        shared.counters.sync.lock().record(took);
        active.data_end = at + len;
        active.last_group = number;
        self.next_group = number + 1;
        self.closing_at = (!closing).then(|| now + shared.config.closing_delay);
        {
            let mut position = self.lane.position.lock();
            position.segment = u64::from(segment.number);
            position.group = number;
        }
        Self::count_written(shared, len + zeros.len() as u64);
        add(&shared.counters.groups, 1);
        Ok(Some(at))
    }

    /// Writes the empty group that proves the last one (R19).
    pub(super) fn close_group(&mut self, shared: &Shared) -> Result<(), Poison> {
        self.closing_at = None;
        let room = self.active.as_ref().is_some_and(|a| !a.must_seal);
        // Without an open segment the last group stands in a sealed one, whose footer proves it.
        if room {
            self.builder.clear();
            if self.write_group(shared, true)?.is_some() {
                add(&shared.counters.closing_groups, 1);
            }
        }
        Ok(())
    }

    /// Answers operations of which nothing was written for want of room.
    fn refuse(&mut self, shared: &Shared, ops: Vec<Op>) {
        add(&shared.counters.refused_read_only, ops.len() as u64);
        self.give_up(shared, ops, None);
    }

    /// Answers operations whose outcome is not known.
    fn fail(&mut self, shared: &Shared, ops: Vec<Op>, why: UnknownReason) {
        self.give_up(shared, ops, Some(why));
    }

    fn give_up(&mut self, shared: &Shared, ops: Vec<Op>, why: Option<UnknownReason>) {
        let mut acks = Acks::default();
        let mut later: Vec<Box<dyn FnOnce()>> = Vec::new();
        for op in ops {
            Self::give_up_one(shared, op, why, &mut acks, &mut later);
        }
        acks.send();
        for answer in later {
            answer();
        }
    }
}
