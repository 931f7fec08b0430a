//! What a synced group changes, and its answers: all adds are indexed before the first one is acknowledged (R17, R25).

use std::sync::Arc;

use tidemill_types::block::BlockContents;

use super::{core::Core, group::Placed, queue::Op};
use crate::{
    acks::Acks,
    collect::resubmit,
    counters::add,
    format::{index::Place, states::Deletion},
    ledger::{ActiveRow, Ledger, Located, Parked},
    outcome::{AddOutcome, FenceOutcome, UnknownReason, WriteOutcome},
    rewrite::erasure::note_deletion,
    segment::Extent,
    shared::Shared,
};

impl Core {
    /// Indexes a group that starts at `at` in the active segment, then answers.
    pub(super) fn apply(&mut self, shared: &Shared, placed: Vec<Placed>, at: u64) {
        let mut acks = Acks::default();
        let mut later: Vec<Box<dyn FnOnce()>> = Vec::new();
        let mut parked: Vec<Parked> = Vec::new();
        let mut deleted = Vec::new();
        for p in placed {
            let place_of = |len: usize| Place {
                offset: u32::try_from(at + p.at.unwrap_or(0) as u64).unwrap_or(u32::MAX),
                len: u32::try_from(len).unwrap_or(u32::MAX),
            };
            match p.op {
                Op::Add { ledger, entry, lac, bytes, ack, .. } => {
                    let row = ActiveRow { entry, place: place_of(bytes.len()), lac, bytes: None };
                    self.index_add(shared, &ledger, row, bytes);
                    acks.push(ack, AddOutcome::Ok);
                }
                Op::Block { ledger, block, acks: waiting } => {
                    self.index_block(shared, &ledger, *block.contents(), place_of(block.bytes().len()));
                    for ack in waiting {
                        acks.push(ack, AddOutcome::Ok);
                    }
                }
                Op::Again { ledger, entry, ack } => {
                    let there = match ledger.state.lock().locate(entry) {
                        Located::Memory(_) | Located::At(..) => true,
                        Located::Sealed(extents) => extents.iter().any(Extent::is_dense),
                        Located::Pending | Located::Absent => false,
                    };
                    // Not there, or only a copy that is damaged: the write that it came behind has failed; the sender asks again.
                    let written = there && !shared.damage.has(ledger.id, entry);
                    let unknown = AddOutcome::Unknown(UnknownReason::NotWritten);
                    acks.push(ack, if written { AddOutcome::Ok } else { unknown });
                }
                Op::Fence { ledger, done } => {
                    let mut state = ledger.state.lock();
                    if p.at.is_some() {
                        state.fence_durable = true;
                        state.fence_queued = false;
                    }
                    let (lac, last_entry) = (state.lac(), tidemill_types::EntryId(state.last));
                    drop(state);
                    if let Some(done) = done {
                        let outcome = if shared.limbo() {
                            FenceOutcome::Unknown(UnknownReason::Limbo)
                        } else {
                            FenceOutcome::Fenced { lac, last_entry }
                        };
                        later.push(Box::new(move || done.answer(outcome)));
                    }
                }
                Op::Lac { ledger, lac, done } => {
                    let mut state = ledger.state.lock();
                    state.explicit_lac = state.explicit_lac.max(lac.0);
                    state.lac = state.lac.max(lac.0);
                    drop(state);
                    later.push(Box::new(move || done.answer(WriteOutcome::Ok)));
                }
                Op::Collect { ledger, done } => {
                    parked.extend(self.collected(shared, &ledger, p.deletion));
                    deleted.push(ledger.id);
                    later.push(Box::new(move || done.answer(WriteOutcome::Ok)));
                }
            }
        }
        acks.send();
        for answer in later {
            answer();
        }
        self.recent.remove_ledgers(deleted);
        resubmit(shared, parked);
    }

    fn index_add(&mut self, shared: &Shared, ledger: &Arc<Ledger>, mut row: ActiveRow, bytes: bytes::Bytes) {
        let Some(active) = &mut self.active else { return };
        active.rows += 1;
        let len = bytes.len();
        active.segment.add_live(i64::try_from(len).unwrap_or(i64::MAX), 1);
        add(&shared.counters.payload_bytes, len as u64);
        add(&shared.counters.entries, 1);
        let number = active.segment.number;
        let entry = row.entry;
        row.bytes = Some(bytes);
        {
            let mut state = ledger.state.lock();
            state.index(number, row);
            state.settle(entry);
        }
        shared.damage.healed(ledger.id, entry);
        self.touched.entry(ledger.id).or_insert_with(|| Arc::clone(ledger));
        self.recent.push(ledger, entry, len, shared.config.recent_bytes);
    }

    fn index_block(&mut self, shared: &Shared, ledger: &Arc<Ledger>, contents: BlockContents, place: Place) {
        let Some(active) = &mut self.active else { return };
        active.rows += u64::from(contents.entries);
        active.segment.add_live(place.len.into(), contents.entries.into());
        add(&shared.counters.payload_bytes, place.len.into());
        add(&shared.counters.entries, contents.entries.into());
        add(&shared.counters.packed_entries, contents.entries.into());
        let entries = contents.first.0..=contents.last().0;
        let mut state = ledger.state.lock();
        for entry in entries.clone() {
            state.index(active.segment.number, ActiveRow { entry, place, lac: contents.lac.0, bytes: None });
            state.settle(entry);
        }
        drop(state);
        for entry in entries {
            shared.damage.healed(ledger.id, entry);
        }
        self.touched.entry(ledger.id).or_insert_with(|| Arc::clone(ledger));
    }

    /// The delete is durable: forget the ledger (R20). Answers what waited for it.
    fn collected(
        &mut self,
        shared: &Shared,
        ledger: &Arc<Ledger>,
        deletion: Option<Deletion>,
    ) -> Vec<Parked> {
        self.touched.remove(&ledger.id);
        let mut state = ledger.state.lock();
        state.dead = true;
        add(&self.lane.deleted_bytes, state.bytes());
        let mut segments: Vec<u32> = Vec::new();
        for x in std::mem::take(&mut state.extents) {
            if let Some(s) = self.lane.segment(x.segment) {
                s.add_live(-i64::from(x.bytes), -i64::from(x.count));
                note_deletion(shared, &s);
            }
            segments.push(x.segment);
        }
        segments.dedup();
        let active = state.active.take();
        drop(state);
        let mut parked = Vec::new();
        if let Some(mut a) = active {
            if let Some(open) = &self.active {
                let bytes = i64::try_from(a.bytes()).unwrap_or(0);
                open.segment.add_live(-bytes, -i64::try_from(a.rows.len()).unwrap_or(0));
                if !a.rows.is_empty() {
                    note_deletion(shared, &open.segment);
                }
            }
            parked.append(&mut a.parked);
        }
        if let Some(d) = deletion {
            self.lane.hide(ledger.id, d, &segments);
        }
        shared.ledgers.remove(ledger);
        shared.damage.forget(ledger.id);
        add(&shared.counters.collected, 1);
        parked
    }
}
