//! Takes the entries that a repair has copied, and packs them before they are written, so that a copy is no larger than its source.

use std::sync::Arc;

use tidemill_pack::Packed;
use tidemill_types::{Entry, block::Block};

use crate::{
    accept::{accept, handle, overloaded, queue_fence},
    acks::Acks,
    lane::queue::{Op, Refused},
    outcome::{AckSink, AckTo, AddKind, AddOutcome, UnknownReason},
    report::SpaceState,
    shared::Shared,
};

/// See [`crate::Engine::add_copies`].
pub(crate) fn accept_copies(shared: &Shared, entries: &[Entry], sink: &Arc<dyn AckSink>) {
    // All are packed before the first is queued, so that they share their commit groups and the padding of those.
    let mut items = Vec::new();
    if shared.packs() {
        let mut packer = shared.packer();
        for entry in entries {
            packer.push(entry.clone(), &mut items);
        }
        packer.flush(&mut items);
    } else {
        items.extend(entries.iter().cloned().map(Packed::Entry));
    }
    let mut acks = Acks::default();
    let mut rest = entries.iter().zip((0..).map(|request| AckTo { sink: Arc::clone(sink), request }));
    for item in items {
        let unqueued = match item {
            Packed::Entry(_) => rest.next().into_iter().collect(),
            Packed::Block(block) => {
                let adds = rest.by_ref().take(block.contents().entries as usize).collect();
                queue_block(shared, block, adds, &mut acks)
            }
        };
        for (entry, ack) in unqueued {
            accept(shared, entry.bytes().clone(), AddKind::Recovery, ack, &mut acks);
        }
    }
    acks.send();
}

/// Queues a block whose entries are all new here. In every other case it returns them, and the rules for single adds decide (R24).
fn queue_block<'a>(
    shared: &Shared,
    block: Block,
    adds: Vec<(&'a Entry, AckTo)>,
    acks: &mut Acks,
) -> Vec<(&'a Entry, AckTo)> {
    let is_allowed = shared.poisoned().is_none()
        && shared.lanes.iter().all(|lane| lane.space_state() != SpaceState::Full)
        && block.bytes().len() <= shared.config.queue_bytes / 2
        && adds.iter().all(|(entry, _)| entry.bytes().len() <= shared.config.max_entry_bytes);
    let ledger = match adds.first() {
        Some((first, _)) if is_allowed => handle(shared, first, AddKind::Recovery),
        _ => None,
    };
    let Some(ledger) = ledger else { return adds };
    // R13: the check and the queueing are one step under the ledger's lock.
    let mut state = ledger.state.lock();
    if state.dead
        || state.collecting
        || state.may_have_any(block.contents().first.0..=block.contents().last().0)
    {
        return adds;
    }
    if state.fenced {
        queue_fence(shared, &ledger, &mut state);
    }
    let (entries, waiting): (Vec<&Entry>, Vec<AckTo>) = adds.into_iter().unzip();
    let op = Op::Block { ledger: Arc::clone(&ledger), block: Box::new(block), acks: waiting };
    if let Err((why, Op::Block { acks: waiting, .. })) = shared.push_back(&ledger, op) {
        for ack in waiting {
            let outcome = match why {
                Refused::Full => overloaded(shared),
                Refused::Stopped => AddOutcome::Unknown(UnknownReason::Stopped),
            };
            acks.push(ack, outcome);
        }
    } else {
        let pending = entries.iter().map(|entry| (entry.header().entry.0, entry.bytes().clone()));
        state.active_mut().pending.extend(pending);
    }
    Vec::new()
}
