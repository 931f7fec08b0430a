//! The steps in words.

use super::world::{Act, World};

pub(super) fn describe(w: &World, a: Act) -> String {
    let msg = |n: usize| {
        w.sent.get(n).map_or_else(String::new, |m| {
            let text = format!("{:?}", m.request.1);
            let name: String = text.chars().take_while(|c| c.is_alphanumeric()).collect();
            format!("{name} of broker {}", m.owner)
        })
    };
    match a {
        Act::Expire(n) => format!("the quorum ends the session of broker {n}, which does not hear of it"),
        Act::Reopen(n) => format!("broker {n} opens another session"),
        Act::Acquire(n) => format!("broker {n} asks for the partition"),
        Act::Deliver(n) => format!("arrives: {}", msg(n)),
        Act::Duplicate(n) => format!("arrives, and will again: {}", msg(n)),
        Act::Lose(n) => format!("its sender will not hear of it: {}", msg(n)),
        Act::Settle(n) => format!("broker {n} reads what became of its command"),
        Act::Another(n) => format!("broker {n} tries with another ledger"),
        Act::TakeOver(n) => format!("broker {n} reads the chain and takes its last ledger over"),
        Act::Open(n) => format!("broker {n} creates a ledger and links it"),
        Act::Hand(n) => format!("the client hands batch {} to broker {n}", w.next),
        Act::Store(n, heard) => {
            let open = w.owners.get(usize::from(n)).and_then(|o| o.open.clone());
            let ledger = open.as_ref().map_or(0, |o| o.ledger.0);
            let what = if open.is_some_and(|o| o.begun) { "the batch" } else { "the state" };
            let client = if heard { "" } else { ", the client does not hear of it" };
            format!("{what} of broker {n} is durable in ledger {ledger}{client}")
        }
        Act::Create(n) => format!("broker {n} creates a ledger ahead"),
        Act::Index(n) => format!("broker {n} writes the index of its ledger"),
        Act::Change(n) => format!("broker {n} changes the ensemble of its ledger"),
        Act::Fence(l) => format!("the auditor recovers ledger {l}, whose owner lives"),
        Act::Roll(n) => format!("broker {n} rolls"),
        Act::Close(n) => format!("broker {n} closes its ledger"),
        Act::Truncate(n) => format!("broker {n} moves the log start"),
        Act::Merge(n) => format!("broker {n} merges ledgers"),
        Act::Erase(n) => format!("broker {n} rewrites its first ledger without the deleted batches"),
        Act::Ask(n) => format!("somebody asks broker {n} about the end"),
        Act::Prove(n) => {
            let open = w.owners.get(usize::from(n)).and_then(|o| o.open.as_ref());
            let by = open.map_or("the epoch, as the quorum has it".to_owned(), |o| {
                format!(
                    "a barrier in ledger {}{}",
                    o.ledger,
                    if o.closing { ", whose close was sent" } else { "" }
                )
            });
            format!("broker {n} proves that it is the owner, by {by}")
        }
        Act::Hasten(n) => format!("broker {n} takes its close for done"),
        Act::Remove(l) => format!("the auditor removes ledger {l}, which nobody can link any more"),
        Act::Collect(l) => format!("bookies collect ledger {l}"),
    }
}
