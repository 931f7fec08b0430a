//! Retention of a partition that was written while all clocks were ahead.

use std::{sync::atomic::Ordering, time::Duration};

use tidemill_types::{Offset, meta::Command};

use crate::{
    cluster::{Cluster, NOW_MS, tick_until},
    retention::{config, fill},
};

const YEAR_MS: i64 = 365 * 86_400_000;
const HOUR_MS: i64 = 3_600_000;

#[tokio::test(start_paused = true)]
async fn records_with_append_times_in_the_future_are_kept_for_their_retention_and_no_longer() {
    let c = Cluster::new();
    let b = c.broker(1);
    let log = c.serve(&b).await;
    log.set_config(config(None, Some(HOUR_MS)));
    b.meta.confirmed.store(NOW_MS, Ordering::SeqCst);
    b.clock.jump_wall(YEAR_MS);
    c.quorum.own(Command::Tick { wall_ms: NOW_MS + YEAR_MS, jump: true });
    fill(&b, &log, 2).await;
    b.clock.jump_wall(-YEAR_MS);

    b.meta.confirmed.store(NOW_MS + HOUR_MS - 1, Ordering::SeqCst);
    for _ in 0..30 {
        b.tick(&log, Duration::from_mins(1));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(log.log_start(), Offset(0));
    b.meta.confirmed.store(NOW_MS + 2 * HOUR_MS, Ordering::SeqCst);
    tick_until(&b, &log, "retention", || log.log_start() == log.high_watermark()).await;
}
