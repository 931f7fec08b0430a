//! What a catch-up read allocates, and what its batches keep alive.

use std::{sync::Arc, time::Duration};

use allocation_counter::measure;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::Offset;
use tokio::runtime::Runtime;

use crate::cluster::{Broker, Cluster, produce};

const ENTRIES: i64 = 2_000;

/// A closed ledger with one small record in each entry.
fn filled() -> (Runtime, Cluster, Broker, Arc<PartitionLog>) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let (cluster, broker, log) = runtime.block_on(async {
        let cluster = Cluster::with(|config| {
            config.tail_cache_bytes = 0;
            config.catch_up_bytes = 16 << 20;
            config.read_ahead_bytes = 1 << 20;
        });
        let first = cluster.broker(1);
        let log = cluster.serve(&first).await;
        for _ in 0..ENTRIES {
            produce(&log, "a small record").await;
        }
        assert_eq!(log.release().await, LogState::Closed);
        let second = cluster.broker(2);
        let log = cluster.serve(&second).await;
        (cluster, second, log)
    });
    (runtime, cluster, broker, log)
}

#[test]
fn a_replay_allocates_less_than_once_for_ten_entries() {
    let (runtime, _cluster, _broker, log) = filled();
    let counted = measure(|| {
        let mut next = Offset(0);
        while next < Offset(ENTRIES) {
            next = runtime.block_on(log.read(next, 1 << 20)).unwrap().next_offset;
        }
    });
    assert!(counted.count_total < ENTRIES.unsigned_abs() / 10, "{counted:?}");
}

#[test]
fn a_small_result_does_not_keep_its_run_alive() {
    let (runtime, _cluster, broker, log) = filled();
    let _entered = runtime.enter();
    let mut batches = Vec::new();
    let counted = measure(|| {
        batches = runtime.block_on(log.read(Offset(0), 1_000)).unwrap().batches;
        broker.tick(&log, Duration::from_secs(31));
    });
    assert!(!batches.is_empty() && counted.bytes_max > 200 * ENTRIES.unsigned_abs() / 2, "{counted:?}");
    assert!(counted.bytes_current < 30_000, "{counted:?}");
}
