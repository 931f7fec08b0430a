//! What must hold in every state.

use tidemill_transaction::{Flow, TransactionOutcome};

use super::{TransactionScope, World, participant::Fate, steps::PRODUCER_ID};

/// The first invariant of the scope that is broken.
pub(super) fn violated(scope: &TransactionScope, world: &World) -> Option<String> {
    let mut broken = Vec::new();
    for node in &world.nodes {
        for (tag, fate) in node.fates() {
            match (fate, world.transactions[usize::from(tag)].committed) {
                (Fate::Visible, false) => broken
                    .push(format!("A: transaction {tag} is visible in {:?} without a commit", node.name)),
                (Fate::Discarded, true) => {
                    broken.push(format!("T: committed transaction {tag} is discarded in {:?}", node.name));
                }
                _ => {}
            }
        }
        if node.open(PRODUCER_ID).is_some_and(|producer| !world.coordinator.owes_marker(producer, &node.name))
        {
            broken.push(format!("H: a transaction hangs in {:?}", node.name));
        }
    }
    if world.zombie_committed {
        broken.push("F: a replaced producer has committed".to_owned());
    }
    for (tag, t) in world.transactions.iter().enumerate().filter(|_| scope.flow == Flow::Implicit) {
        let outcome = world.coordinator.entry(&world.id).map(|entry| entry.outcome(t.producer));
        let correct = match outcome {
            Ok(TransactionOutcome::Forgotten) => !world.is_in_doubt(tag),
            _ => (outcome == Ok(TransactionOutcome::Committed)) == t.committed,
        };
        if !correct {
            broken.push(format!("O: the outcome of transaction {tag} is reported as {outcome:?}"));
        }
    }
    broken.into_iter().find(|what| what.starts_with(|letter| scope.invariants.contains(letter)))
}
