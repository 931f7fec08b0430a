//! Truncations, and the rewrites that production's planner allows. They run beside the writes, so nobody waits for their commands.

use tidemill_partition_log::compaction::{InBucket, Planner, Rewrite};
use tidemill_types::{
    Offset,
    meta::{Answer, Command, Compaction, Query},
};
use uuid::Uuid;

use super::{
    PartitionScope,
    ledgers::{close_at, create},
    parts::Sent,
    quorum::PARTITION,
    world::{Act, World, holds},
};
use crate::hash::Part;

/// Stands in a rewritten ledger for a batch that was not copied.
const ERASED: i32 = -1;

pub(super) fn actions(w: &World, n: u8, out: &mut Vec<Act>) {
    let owner = &w.owners[usize::from(n)];
    if !owner.serving || !holds(&w.quorum, n, owner) {
        return;
    }
    // A truncation that removes a ledger needs a newer snapshot, so this one stays in the first.
    let first_end = w.quorum.partition().and_then(|p| p.chain.get(1)).map_or(owner.end, |e| e.base_offset.0);
    if w.left.truncations > 0 && w.log_start() + 1 < first_end {
        out.push(Act::Truncate(n));
    }
    if w.left.merges > 0 && plan_merge(w, n).is_some() {
        out.push(Act::Merge(n));
    }
    if w.left.erasures > 0 && plan_erasure(w, n).is_some() {
        out.push(Act::Erase(n));
    }
}

fn planner(w: &World, n: u8) -> Option<Planner> {
    let (state, owner) = (w.quorum.state(), &w.owners[usize::from(n)]);
    let Answer::Partition(Some(view)) = state.query(&Query::Partition(PARTITION)) else { return None };
    Some(Planner {
        bucket: InBucket::of(&view, &state.tier_record(PARTITION)),
        view,
        manifests: Vec::new(),
        is_offloaded: false,
        has_newer_snapshot: owner.open.as_ref().is_some_and(|open| open.begun),
        stable: Offset(owner.end),
    })
}

fn plan_merge(w: &World, n: u8) -> Option<Rewrite> {
    let planner = planner(w, n)?;
    planner
        .merge(&planner.replaceable())
        .filter(|rewrite| rewrite.input.len() > 1 && !rewrite.offsets.is_empty())
}

fn plan_erasure(w: &World, n: u8) -> Option<Rewrite> {
    let planner = planner(w, n)?;
    let mut input = planner.replaceable();
    input.retain(|(_, base)| base.0 < w.log_start());
    planner.front(&input)
}

pub(super) fn truncate(w: &mut World, n: u8) {
    w.left.truncations -= 1;
    let (epoch, to) = (w.owners[usize::from(n)].epoch, Offset(w.log_start() + 1));
    send(w, n, crate::queue::permit().advance_log_start(PARTITION, epoch, to));
}

pub(super) fn merge(scope: &PartitionScope, w: &mut World, n: u8) {
    w.left.merges -= 1;
    if let Some(rewrite) = plan_merge(w, n) {
        write(scope, w, n, &rewrite);
    }
}

pub(super) fn erase(scope: &PartitionScope, w: &mut World, n: u8) {
    w.left.erasures -= 1;
    if let Some(rewrite) = plan_erasure(w, n) {
        write(scope, w, n, &rewrite);
    }
}

fn write(scope: &PartitionScope, w: &mut World, n: u8, rewrite: &Rewrite) -> Option<()> {
    let first_kept = w.log_start() + i64::from(scope.lossy_rewrites);
    let mut batches = Vec::new();
    for (ledger, base) in &rewrite.input {
        let stored = w.store(ledger.id)?.batches.iter().take(usize::try_from(ledger.records?).ok()?);
        batches.extend(
            stored.zip(base.0..).map(|(batch, offset)| if offset < first_kept { ERASED } else { *batch }),
        );
    }
    let (ledger, count) = (create(w, n)?, batches.len());
    w.store_mut(ledger)?.edit(|store| store.batches = batches);
    let owner = &w.owners[usize::from(n)];
    let (session, epoch) = (owner.session, owner.epoch);
    let close = Command::Close { close: close_at(w, ledger, count)?, epoch: Some(epoch) };
    let closed = w.quorum.edit(|q| {
        let request = q.request(close);
        q.apply(session, &request)
    });
    closed.ok()?;
    let step = rewrite.step(&[(ledger, rewrite.offsets.end)], Uuid::nil);
    send(w, n, Command::Compact(Compaction { partition: PARTITION, epoch, step }));
    Some(())
}

fn send(w: &mut World, n: u8, command: Command) {
    let (session, request) = (w.owners[usize::from(n)].session, w.quorum.edit(|q| q.request(command)));
    w.sent.push(Part::new(Sent { owner: n, session, request, heard: false, again: false }));
}
