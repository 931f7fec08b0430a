//! Reads: the disk is waited for on threads that may block, answers in flight are bounded per connection.

use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use tidemill_proto::bookie::{Code, ReadManyResponse, ReadRequest, ReadResponse, ReadResult};
use tidemill_storage::{Engine, ReadMode, ReadOutcome};
use tidemill_types::{EntryId, LedgerId};
use tokio::sync::OwnedSemaphorePermit;

use super::{
    fence,
    read_answers::{self, InFlight, MESSAGE_BYTES, Outlet, Queued, RESULT_BYTES},
    read_wait::Wait,
};
use crate::{
    codes,
    connection::Budgets,
    shared::{Core, Serving},
};

/// Most entries of a call.
const MAX_ENTRIES: i64 = 100_000;
/// Ceiling and default of a call's bytes.
const MAX_BYTES: u32 = 64 << 20;
const DEFAULT_BYTES: u32 = 4 << 20;
/// A part is filled up to [`MESSAGE_BYTES`] or so many results.
const MESSAGE_RESULTS: usize = 4_096;
/// A read of several entries and at least this many bytes is a bulk read.
const BULK_BYTES: usize = 64 << 10;

/// Starts to answer `Read`.
pub(super) fn one(
    core: &Arc<Core>,
    budgets: Budgets,
    request: ReadRequest,
) -> impl Stream<Item = InFlight<ReadResponse>> + use<> {
    start(core, budgets, vec![request], None).filter_map(|InFlight { message, room }| {
        let results: Vec<_> = message.parts.into_iter().flat_map(|part| part.results).collect();
        std::future::ready(
            (!results.is_empty()).then_some(InFlight { message: ReadResponse { results }, room }),
        )
    })
}

/// Starts to answer `ReadMany`. A message has at most as many parts as there are requests. `places` are kept until all have ended.
pub(super) fn start(
    core: &Arc<Core>,
    budgets: Budgets,
    requests: Vec<ReadRequest>,
    places: Option<OwnedSemaphorePermit>,
) -> impl Stream<Item = InFlight<ReadManyResponse>> + use<> {
    let (outlets, answers) = read_answers::channel(requests.len());
    let (sup, core) = (core.sup.clone(), core.clone());
    sup.spawn_until_stop("read", async move {
        let each = stream::iter(requests.into_iter().zip(outlets));
        each.for_each_concurrent(None, |(request, to)| answer(&core, &budgets, request, to)).await;
        drop(places);
    });
    answers
}

async fn answer(core: &Core, budgets: &Budgets, request: ReadRequest, to: Outlet) {
    let mut refusal = Vec::new();
    match (core.gate(request.identity.as_ref()), plan(&request).ok_or(Code::Invalid)) {
        (Ok(serving), Ok(plan)) => run(core, serving, plan, budgets, &to).await,
        (Err(code), _) | (_, Err(code)) => {
            refusal.push(ReadResult { entry: request.first, code: code.into(), bytes: bytes::Bytes::new() });
        }
    }
    to.end(refusal).await;
}

/// What is to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) ledger: LedgerId,
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) max_bytes: usize,
    pub(super) mode: ReadMode,
    pub(super) fence: bool,
}

impl Plan {
    pub(super) fn is_bulk(self) -> bool {
        !self.fence && self.first < self.last && self.max_bytes >= BULK_BYTES
    }
}

/// `None`: a field outside what is allowed.
pub(super) fn plan(r: &ReadRequest) -> Option<Plan> {
    let ordered = 0 <= r.first && r.first <= r.last;
    if !ordered || r.last - r.first >= MAX_ENTRIES || r.max_bytes > MAX_BYTES {
        return None;
    }
    Some(Plan {
        ledger: LedgerId(r.ledger),
        first: r.first,
        last: r.last,
        max_bytes: if r.max_bytes == 0 { DEFAULT_BYTES } else { r.max_bytes } as usize,
        mode: if r.header_only { ReadMode::Head } else { ReadMode::Full },
        fence: r.fence,
    })
}

async fn run(core: &Core, serving: Arc<Serving>, plan: Plan, budgets: &Budgets, to: &Outlet) {
    if plan.fence {
        // R25: only after the fence and all adds accepted before are durable and indexed may a "no" be said. In limbo the
        // fence stands although its answer is unknown: what is there is still told, and nothing missing is denied.
        let fenced = fence::one(core, &serving, plan.ledger).await;
        if fenced.0 != Code::Ok && !serving.engine.limbo() {
            let unknown =
                |entry| ReadResult { entry, code: Code::Unknown.into(), bytes: bytes::Bytes::new() };
            for first in (plan.first..=plan.last).step_by(MESSAGE_RESULTS) {
                let Some(room) = budgets.read(MESSAGE_RESULTS * RESULT_BYTES, to.gone()).await else {
                    return;
                };
                if !to.send((first..=plan.last).take(MESSAGE_RESULTS).map(unknown).collect(), room).await {
                    return;
                }
            }
            return;
        }
    }
    let mut next = plan.first;
    let mut left = plan.max_bytes;
    let mut wait = Wait::new(to.sender(), plan.is_bulk());
    while next <= plan.last && left > 0 {
        let want = left.min(MESSAGE_BYTES);
        // Also where one byte is asked for: a whole entry comes, and its size is not known yet.
        let expected = MESSAGE_BYTES + MESSAGE_RESULTS * RESULT_BYTES;
        let make = || part(core, &serving.engine, plan, (next, want), &wait);
        let Some((outcomes, permit)) = wait.build(budgets, expected, make).await else { return };
        let bytes: usize = outcomes.iter().map(|(_, o)| len(o)).sum();
        let Some(&(last, ref last_outcome)) = outcomes.last() else { return };
        // Another entry like the last would pass the limit, and cost a message of its own.
        let full = bytes + len(last_outcome) > left;
        let ended = !plan.fence && (full || !matches!(last_outcome, ReadOutcome::Entry(_)));
        core.counters.reads.inc_by(outcomes.len() as u64);
        core.counters.read_bytes.inc_by(bytes as u64);
        let results = outcomes.into_iter().map(result).collect();
        if !to.send(results, permit).await || ended {
            return;
        }
        next = last.0 + 1;
        left = left.saturating_sub(bytes.max(1));
        wait.has_sent();
    }
}

/// The answers from `next` on that go together, and the bytes of memory that they take.
async fn part(
    core: &Core,
    engine: &Engine,
    plan: Plan,
    (next, want): (i64, usize),
    wait: &Wait<'_, Queued>,
) -> Option<(Vec<(EntryId, ReadOutcome)>, usize)> {
    let mut outcomes = cached(engine, plan, next, want);
    if outcomes.is_empty() {
        let read = move |engine: &Engine, should_stop: &dyn Fn() -> bool| {
            fill(engine, plan, next, want, should_stop)
        };
        outcomes = wait.on_disk(core, engine, plan.ledger, engine.disk_of(plan.ledger), read).await?;
    }
    let bytes = outcomes.iter().map(|(_, o)| RESULT_BYTES + len(o)).sum();
    Some((outcomes, bytes))
}

/// Answers that need no disk, such as the newest entries: no other thread is asked for them. Empty: the first one needs it.
fn cached(engine: &Engine, plan: Plan, next: i64, want: usize) -> Vec<(EntryId, ReadOutcome)> {
    let mut out = Vec::new();
    let mut bytes = 0;
    for entry in (next..=plan.last).take(MESSAGE_RESULTS) {
        let Some(outcome) = engine.try_read_cached(plan.ledger, EntryId(entry), plan.mode) else { break };
        // At least one entry goes, however large.
        if !out.is_empty() && bytes + len(&outcome) > want {
            break;
        }
        bytes += len(&outcome);
        let negative = !matches!(outcome, ReadOutcome::Entry(_));
        out.push((EntryId(entry), outcome));
        if negative && !plan.fence {
            break;
        }
    }
    out
}

/// One message's worth of answers from `next` on.
fn fill(
    engine: &Engine,
    plan: Plan,
    next: i64,
    want: usize,
    should_stop: &dyn Fn() -> bool,
) -> Vec<(EntryId, ReadOutcome)> {
    let mut out = Vec::new();
    let mut next = next;
    let mut left = want;
    while next <= plan.last && out.len() < MESSAGE_RESULTS {
        let entries =
            usize::try_from(plan.last - next + 1).unwrap_or(usize::MAX).min(MESSAGE_RESULTS - out.len());
        let got =
            engine.read_range_until(plan.ledger, EntryId(next), entries, left.max(1), plan.mode, should_stop);
        let bytes: usize = got.iter().map(|(_, o)| len(o)).sum();
        let Some(&(last, ref outcome)) = got.last() else { break };
        let negative = !matches!(outcome, ReadOutcome::Entry(_));
        next = last.0 + 1;
        left = left.saturating_sub(bytes);
        out.extend(got);
        if left == 0 || !negative || !plan.fence {
            break;
        }
    }
    out
}

fn len(outcome: &ReadOutcome) -> usize {
    match outcome {
        ReadOutcome::Entry(b) => b.len(),
        _ => 0,
    }
}

fn result((entry, outcome): (EntryId, ReadOutcome)) -> ReadResult {
    let code = codes::read(&outcome).into();
    let bytes = match outcome {
        ReadOutcome::Entry(b) => b,
        _ => bytes::Bytes::new(),
    };
    ReadResult { entry: entry.0, code, bytes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_outside_the_limits_are_refused() {
        let ok = ReadRequest { first: 0, last: 9, ..Default::default() };
        assert_eq!(plan(&ok).unwrap().max_bytes, 4 << 20);
        for (first, last, max_bytes) in
            [(-1, 0, 0), (5, 4, 0), (0, MAX_ENTRIES, 0), (0, i64::MAX, 0), (0, 0, MAX_BYTES + 1)]
        {
            let r = ReadRequest { first, last, max_bytes, ..Default::default() };
            assert!(plan(&r).is_none(), "{first} {last} {max_bytes}");
        }
    }
}
