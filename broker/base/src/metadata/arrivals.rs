//! Follows when other brokers become live, so that client connections can be spread over them.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_types::SessionId;
use tokio::{sync::watch, time::Instant};

use super::{Metadata, live_brokers};

/// Keeps `newest` at the time when the newest of the other live brokers became live. Those that were live before this broker
/// started do not count.
pub async fn follow(metadata: Arc<Metadata>, newest: watch::Sender<Option<Instant>>) {
    let mut changes = metadata.mirror.changed();
    let mut arrivals: BTreeMap<_, _> = other_sessions(&metadata).into_iter().map(|id| (id, None)).collect();
    while changes.changed().await.is_ok() {
        let arrival = |id| (id, arrivals.get(&id).copied().unwrap_or_else(|| Some(Instant::now())));
        arrivals = other_sessions(&metadata).into_iter().map(arrival).collect();
        let latest = arrivals.values().copied().max().flatten();
        newest.send_if_modified(|known| std::mem::replace(known, latest) != latest);
    }
}

fn other_sessions(metadata: &Metadata) -> Vec<SessionId> {
    let table = metadata.mirror.table();
    live_brokers(&table).filter(|m| m.id != metadata.node.member()).filter_map(|m| m.session).collect()
}
