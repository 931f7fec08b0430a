//! What a pass makes of records that no later one of their key replaces and that are too old.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_types::{CleanupPolicy, Offset, TopicConfig, meta::Command};

use crate::{
    cluster::NOW_MS,
    compaction::{Map, cluster, config, fill, map_of, passes, put, read_all},
};

const MINUTE_MS: i64 = 60_000;

/// Retention takes whole ledgers. Of those that stay a pass takes the records that are older than the topic keeps them, if it
/// deletes at all.
#[tokio::test(start_paused = true)]
async fn a_pass_leaves_out_what_is_expired() {
    for (policy, expires) in [(CleanupPolicy::CompactAndDelete, true), (CleanupPolicy::Compact, false)] {
        let c = cluster(|_| {});
        let b = c.broker(1);
        let log = c.serve(&b).await;
        let keep =
            TopicConfig { retention_ms: Some(MINUTE_MS), roll_ms: Some(60 * MINUTE_MS), ..config(policy) };
        log.set_config(Arc::new(keep));
        let mut map = Map::new();
        for key in ["old-1", "old-2"] {
            put(&log, key, Some("v")).await;
            map.insert(key.into(), "v".into());
        }
        // Two minutes later, into the same ledger: its last record is young, so it stays as a whole.
        c.clock.advance(Duration::from_mins(2));
        c.quorum.own(Command::Tick { wall_ms: NOW_MS + 2 * MINUTE_MS, jump: true });
        b.meta.confirmed.store(NOW_MS + 2 * MINUTE_MS, Ordering::SeqCst);
        fill(&b, &log, 6, 10, &mut map).await;
        passes(&b, &log, 1).await;
        assert_eq!(log.log_start(), Offset(0), "retention took a ledger: {policy:?}");
        if expires {
            map.retain(|key, _| !key.starts_with(b"old-"));
        }
        assert_eq!(map_of(&read_all(&log, Offset(0), 1 << 20).await.0), map, "{policy:?}");
    }
}
