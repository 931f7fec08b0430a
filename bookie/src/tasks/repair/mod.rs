//! Repairs of which this bookie is the target (R23): the quorum's leader records them in the ledgers, this bookie looks for
//! them, copies what it lacks from the other members, and ends them. A restart finds them again: nothing is kept here.

mod local;
mod meter;
mod moves;
mod pace;
mod remote;
mod run;
mod timeouts;
mod turns;

use std::{collections::HashSet, sync::Arc, time::Duration};

use tidemill_ledger::transport::GrpcTransport;
use tidemill_meta_client::MetaClient;
use tidemill_types::{
    LedgerId,
    meta::{Answer, Query},
};
use tokio::{task::JoinSet, time::Instant};

use self::{run::Worker, timeouts::Timeouts, turns::Turns};
use crate::{
    records::NoAnswer,
    shared::{Core, Serving},
};

/// Between two looks for work.
const LOOK: Duration = Duration::from_secs(1);
/// The same for a moment after a repair has finished, because the auditor is about to assign the next ones.
const EAGER_LOOK: Duration = Duration::from_millis(100);
/// Repairs at once, so that some read while others write. They share one pace.
const AT_ONCE: usize = 8;
/// Records of one look: the auditor gives a bookie fewer.
const PAGE: u32 = 100;

/// Works until it is dropped, which ends repairs that are under way: they are found again.
pub(crate) async fn run(core: Arc<Core>, client: MetaClient, serving: Arc<Serving>) {
    let turns = Turns::new(&core.config, core.write_latency.clone(), core.copy_rate.clone());
    let worker = Arc::new(Worker {
        core,
        client,
        serving,
        transport: GrpcTransport::new(),
        turns,
        timeouts: Timeouts::default(),
    });
    let mut jobs: JoinSet<(LedgerId, bool)> = JoinSet::new();
    let mut working: HashSet<LedgerId> = HashSet::new();
    let mut finished_at: Option<Instant> = None;
    loop {
        let is_eager = finished_at.is_some_and(|at| at.elapsed() < LOOK);
        tokio::select! {
            () = next_look(&worker.client, is_eager) => {}
            Some(done) = jobs.join_next() => {
                let Ok((ledger, finished)) = done else {
                    // One that panicked is not known by its ledger: all are dropped and found again.
                    jobs.shutdown().await;
                    working.clear();
                    continue;
                };
                working.remove(&ledger);
                worker.core.counters.repairs_running.set(count(working.len()));
                finished_at = finished.then(Instant::now);
                // The next one at once, unless this one failed: it would be tried again without a pause.
                if !finished {
                    continue;
                }
            }
        }
        if working.len() >= AT_ONCE {
            continue;
        }
        let found = match assigned(&worker).await {
            Ok(found) => found,
            Err(why) => {
                tracing::debug!(%why, "cannot check for repairs; will retry");
                continue;
            }
        };
        for ledger in found {
            if working.len() < AT_ONCE && working.insert(ledger) {
                let worker = worker.clone();
                jobs.spawn(async move {
                    let finished = worker.repair(ledger).await;
                    (ledger, finished)
                });
            }
        }
        worker.core.counters.repairs_running.set(count(working.len()));
    }
}

/// The session's renewals report when there may be work, so an idle bookie reads nothing.
async fn next_look(client: &MetaClient, is_eager: bool) {
    if is_eager {
        return tokio::time::sleep(EAGER_LOOK).await;
    }
    tokio::time::sleep(LOOK).await;
    if let Some(session) = client.session() {
        session.bookie_has_work().await;
    }
}

fn count(n: usize) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

/// Ledgers whose repair names this bookie as the worker.
async fn assigned(worker: &Worker) -> Result<Vec<LedgerId>, NoAnswer> {
    let query = Query::Repairs { worker: Some(worker.serving.id), after: None, limit: PAGE };
    match worker.client.read(&query).await? {
        (Answer::Ledgers(found), _) => Ok(found.into_iter().map(|r| r.id).collect()),
        (other, _) => Err(NoAnswer(format!("unexpected response: {other:?}"))),
    }
}
