//! Runs this broker's queue coordinators, and looks after the queues that no request is using.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{error::RequestError, node::Node};
use tokio::time::Instant;

use super::{
    abandoned::delete_abandoned,
    coordinator::inspection::Inspector,
    mover::due::start_movers,
    parts::Queues,
    sends::{appends, trim},
    temporary::lifetime,
};

/// How often the queues that have changed are inspected.
const INTERVAL: Duration = Duration::from_secs(2);
/// What a deleted queue or topic leaves behind is looked for during this time after a change.
const CLEANUP: Duration = Duration::from_secs(20);

/// Runs until the broker stops.
pub async fn run(node: Arc<Node>, queues: Arc<Queues>) {
    let send_changes = queues.catalog().take_changes_task();
    let Some(send_changes) = send_changes else { return };
    // Tasks of their own, so that a long inspection does not delay them. Dropping the set ends them.
    let (mut tasks, temporary) = (tokio::task::JoinSet::new(), queues.temporary().clone());
    tasks.spawn(send_changes);
    tasks.spawn(async move { lifetime::run(&temporary).await });
    let inspector = Inspector::new(queues.coordinator().clone());
    let upkeep = Upkeep { node: &node, queues: &queues, inspector, changed_at: Instant::now() };
    let inspection = node.background().task("queue inspection").first_after(INTERVAL).every(INTERVAL);
    tokio::select! {
        biased;
        () = inspection.run_with(upkeep, |upkeep| Box::pin(upkeep.round())) => {}
        ended = tasks.join_next() => tracing::error!(?ended, "a task of the queues has ended"),
        () = Box::pin(queues.machines().run_stored()) => {}
        () = start_movers(queues.mover()) => {}
        () = Box::pin(delete_abandoned(&queues)) => {}
        () = queues.calls().send_notices() => {}
        () = appends::run(queues.sends()) => {}
        () = trim::run(queues.sends()) => {}
    }
}

struct Upkeep<'a> {
    node: &'a Node,
    queues: &'a Queues,
    inspector: Inspector,
    changed_at: Instant,
}

impl Upkeep<'_> {
    async fn round(&mut self) -> Result<(), RequestError> {
        let Self { node, queues, .. } = *self;
        if self.inspector.find_due() {
            self.changed_at = Instant::now();
        }
        queues.sends().sweep();
        queues.mover().sweep();
        queues.coordinator().sweep_workers();
        queues.share_groups().sweep();
        queues.machines().reports().sweep();
        if self.changed_at.elapsed() < CLEANUP {
            queues.machines().sweep();
            queues.coordinator().sweep();
        }
        let metrics = &node.metrics().queues;
        let memory = queues.machines().memory_used()
            + queues.sends().memory_used()
            + node.pools().temporary_queues.used()
            + node.pools().temporary_messages.used();
        metrics.memory.set(memory.cast_signed());
        metrics.series.refresh(node.now_ms(), node.config().group_lag_series);
        Box::pin(queues.admin().reopen_overdue(&self.inspector.due_records())).await;
        self.inspector.inspect().await
    }
}
