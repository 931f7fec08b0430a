//! The model, held to what was seen of production.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, HashSet},
};

use tidemill_sim::{
    explore::Model,
    hash::Print,
    partition::{Act, PartitionModel, PartitionScope, Seen},
};

use super::production::Deeds;

/// States that a search may take; most take some hundreds.
const LIMIT: usize = 300_000;
/// What a step that was seen is worth, in the cost of others: about what it takes to get from one to the next.
const STEP: i64 = 8;

/// Whether the model can do all that was seen; else the last step that it can do.
///
/// Best first: there are many ways to do the same, and any of them will do. What happens seldom in production costs more.
pub(crate) fn followed(seen: &[Seen], deeds: &Deeds) -> Result<(), usize> {
    let scope = PartitionScope::new().with(|s| {
        (s.batches, s.expiries, s.unknowns) = (deeds.batches, deeds.take_overs, deeds.faults);
        (s.rolls, s.closes) = (deeds.rolls, deeds.closes);
        (s.all_commands, s.links) = (true, true);
    });
    let model = PartitionModel(scope);
    let (mut known, mut furthest, mut acts) = (HashSet::new(), 0, Vec::new());
    let mut worlds = vec![(model.initial(), 0usize, 0i64)];
    let mut open = BinaryHeap::from([(0i64, Reverse(0usize))]);
    while let Some((_, Reverse(place))) = open.pop() {
        let (world, at, cost) = worlds[place].clone();
        furthest = furthest.max(at);
        if at + 1 == seen.len() {
            return Ok(());
        }
        acts.clear();
        model.actions(&world, &mut acts);
        for act in &acts {
            let then = model.apply(&world, *act);
            if let Some(broken) = model.violated(&then) {
                panic!("the model breaks on the way: {broken}");
            }
            let now = then.seen();
            let Some(to) = [at, at + 1].into_iter().find(|n| seen.get(*n) == Some(&now)) else { continue };
            if known.insert(Print::of(&(model.fingerprint(&then), to))) {
                let cost = cost + price(*act);
                open.push((STEP * i64::try_from(to).expect("a short run") - cost, Reverse(worlds.len())));
                worlds.push((then, to, cost));
            }
        }
        if known.len() > LIMIT {
            break;
        }
    }
    Err(furthest)
}

fn price(act: Act) -> i64 {
    match act {
        Act::Expire(_) | Act::Reopen(_) | Act::Close(_) | Act::Roll(_) => 3,
        Act::Lose(_) => 6,
        _ => 1,
    }
}
