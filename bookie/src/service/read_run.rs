//! `ReadRun`: consecutive entries in a few large buffers. It has the limits of `Read`, and never denies or fences.

use std::sync::Arc;

use futures::{Stream, stream};
use tidemill_proto::bookie::{ReadRunRequest, ReadRunResponse};
use tidemill_storage::{Engine, ReadMode, RunOutcome};
use tidemill_types::{EntryId, UnverifiedRun};
use tokio::sync::mpsc::{self, Sender};
use tonic::Status;

use super::{
    invalid_field,
    read::{Plan, plan},
    read_answers::{InFlight, MESSAGE_BYTES},
    read_wait::Wait,
};
use crate::{connection::Budgets, shared::Core};

type Response = InFlight<ReadRunResponse>;

/// What the caller accepts.
#[derive(Clone, Copy)]
struct Accepts {
    blocks: bool,
    unverified: bool,
}

/// Starts the read. A request for another bookie, or for one that is not ready, gets an empty response.
pub(super) fn start(
    core: &Arc<Core>,
    budgets: &Budgets,
    request: ReadRunRequest,
) -> Result<impl Stream<Item = Response> + use<>, Status> {
    let read = request.read.ok_or_else(|| invalid_field("read", "required"))?;
    if read.header_only || read.fence {
        return Err(invalid_field("read", "header_only and fence must not be set"));
    }
    let plan = plan(&read).ok_or_else(|| {
        invalid_field("read", "first from 0, last from first to first + 99999, and max_bytes up to 64 MiB")
    })?;
    let (caller, mut responses) = mpsc::channel(1);
    if let Ok(serving) = core.gate(read.identity.as_ref()) {
        let budgets = budgets.one_of(request.connections);
        let accepts = Accepts { blocks: request.blocks, unverified: request.unverified };
        let owner = core.clone();
        core.sup.spawn_until_stop("read", async move {
            run(&owner, &serving.engine, plan, accepts, &budgets, &caller).await;
        });
    }
    Ok(stream::poll_fn(move |cx| responses.poll_recv(cx)))
}

async fn run(
    core: &Core,
    engine: &Engine,
    mut plan: Plan,
    accepts: Accepts,
    budgets: &Budgets,
    caller: &Sender<Response>,
) {
    let mut wait = Wait::new(caller, plan.is_bulk());
    loop {
        let make = || part(core, engine, plan, accepts, &wait);
        let Some((outcome, permit)) = wait.build(budgets, MESSAGE_BYTES, make).await else { return };
        let RunOutcome { run, is_interrupted } = outcome;
        let Some(end) = run.end() else { return };
        let bytes = run.size();
        let (items, stored) = run.item_sizes().fold((0, 0), |(items, sum), size| (items + 1, sum + size));
        let mean_item = bytes / items;
        core.counters.reads.inc_by(run.entries() as u64);
        core.counters.read_bytes.inc_by(stored as u64);
        let mut permit = Some(permit);
        let mut pieces = run.into_pieces().into_iter().peekable();
        while let Some(piece) = pieces.next() {
            // The transport sends the pieces in order, so the last one keeps the budget of all.
            let room = permit.take_if(|_| pieces.peek().is_none()).into_iter().collect();
            let message = ReadRunResponse { entries: piece.bytes, gap: piece.gap };
            if caller.send(InFlight { message, room }).await.is_err() {
                return;
            }
        }
        // With less than two mean entries or blocks left, another part would be tiny or exceed the limit.
        if is_interrupted || end.0 > plan.last || bytes + 2 * mean_item > plan.max_bytes {
            return;
        }
        plan = Plan { first: end.0, max_bytes: plan.max_bytes - bytes, ..plan };
        wait.has_sent();
    }
}

/// The first entries of `plan`, and the bytes of memory that they take.
async fn part(
    core: &Core,
    engine: &Engine,
    plan: Plan,
    accepts: Accepts,
    wait: &Wait<'_, Response>,
) -> Option<(RunOutcome<UnverifiedRun>, usize)> {
    let first = EntryId(plan.first);
    let entries = usize::try_from(plan.last - plan.first + 1).unwrap_or(usize::MAX);
    let bytes = plan.max_bytes.min(MESSAGE_BYTES);
    // If the first entry is still in memory, so are the newer ones, and they need not wait for the disk.
    let needs_disk = engine.try_read_cached(plan.ledger, first, ReadMode::Full).is_none();
    let disk = engine.disk_of(plan.ledger).filter(|_| needs_disk);
    let read = move |engine: &Engine, should_stop: &dyn Fn() -> bool| {
        if accepts.unverified {
            engine.read_unverified_run(plan.ledger, first, entries, bytes, accepts.blocks, should_stop)
        } else if accepts.blocks {
            engine.read_packed_run(plan.ledger, first, entries, bytes, should_stop).into_unverified()
        } else {
            engine.read_run(plan.ledger, first, entries, bytes, should_stop).into_unverified()
        }
    };
    let outcome = wait.on_disk(core, engine, plan.ledger, disk, read).await?;
    let size = outcome.run.size();
    Some((outcome, size))
}
