//! Runs this broker's queue coordinators, and looks after the queues that no request is using.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::{
    abandoned::delete_abandoned, coordinator::inspection::inspect_all, mover::due::start_movers,
    parts::Queues, sends::trim, temporary::lifetime,
};
use crate::node::Node;

/// How often idle queues look for new records, and the metrics are updated.
const INTERVAL: Duration = Duration::from_secs(2);
/// Each queue in the metrics counts as this many series against `group-lag-series`.
const SERIES: u64 = 9;

/// Runs until the broker stops.
pub(crate) async fn run(node: Arc<Node>, queues: Arc<Queues>) {
    let send_changes = queues.catalog().take_changes_task();
    let Some(send_changes) = send_changes else { return };
    // Tasks of their own, so that a long inspection does not delay them. Dropping the set ends them.
    let (mut tasks, temporary) = (tokio::task::JoinSet::new(), queues.temporary().clone());
    tasks.spawn(send_changes);
    tasks.spawn(async move { lifetime::run(&temporary).await });
    tokio::select! {
        biased;
        ended = tasks.join_next() => tracing::error!(?ended, "a task of the queues has ended"),
        () = Box::pin(queues.machines().run_stored()) => {}
        () = start_movers(queues.mover()) => {}
        () = Box::pin(delete_abandoned(&queues)) => {}
        () = Box::pin(inspect(&node, &queues)) => {}
        () = Box::pin(trim::run(queues.sends())) => {}
    }
}

async fn inspect(node: &Node, queues: &Queues) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        queues.machines().sweep();
        queues.sends().sweep();
        queues.mover().sweep();
        queues.coordinator().sweep();
        queues.share_groups().sweep();
        let memory = queues.machines().memory_used()
            + queues.sends().memory_used()
            + queues.catalog().hosted().pools.used();
        node.metrics().queues.memory.set(memory.cast_signed());
        let records = queues.catalog().queue_records();
        Box::pin(queues.admin().reopen_overdue(&records)).await;
        let mut all = inspect_all(queues.coordinator(), records).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot inspect the queues");
            BTreeMap::new()
        });
        queues.coordinator().update_figures(&all);
        let (count, most) = (all.len(), u64::from(node.config().group_lag_series) / SERIES);
        while all.len() as u64 > most {
            all.pop_last();
        }
        node.metrics().queues.replace(&all, count, node.clock().realtime_ms());
    }
}
