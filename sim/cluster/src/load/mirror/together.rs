//! A promotion takes all of its topics or none, also through kills and cancellations.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};

use super::{MOVED, ORDERS, PAYMENTS, POLL, Region, Scenario, eventually, source_changes::REPLACED};

/// Longer than a quiet topic needs to become ready.
const WATCH: Duration = Duration::from_secs(16);

/// Checks that both topics of the application have left the source, or neither. Returns whether they have.
pub(super) async fn has_left(region: &Region) -> Result<bool> {
    let status = eventually("the mirror's status", async || region.status().await).await?;
    let [orders, payments] =
        [ORDERS, PAYMENTS].map(|topic| (status.has_left_source(&topic), status.has_promotion(&topic)));
    ensure!(orders == payments, "a promotion has split its topics: {status:?}");
    Ok(orders.0)
}

/// Nobody writes, so the application's topics are ready. They must wait for a third one, which has stopped, and cancelling
/// its promotion must not let them go alone.
pub(super) async fn check_blocked(s: &Scenario) -> Result<()> {
    s.west.request_promotion(&[MOVED, REPLACED.name], false).await?;
    s.kills.spread(WATCH / 4);
    let end = Instant::now() + WATCH;
    while Instant::now() < end {
        ensure!(!has_left(&s.west).await?, "a promotion has split its topics: {} is blocked", REPLACED.name);
        sleep(POLL).await;
    }
    s.west.request_promotion(&[REPLACED.name], true).await?;
    let status = eventually("the mirror's status", async || s.west.status().await).await?;
    ensure!(
        ![ORDERS, PAYMENTS].iter().any(|t| status.has_promotion(t)),
        "a part of a cancelled promotion remains: {status:?}"
    );
    Ok(())
}

/// Cancels the promotion of one topic before or after both begin theirs.
pub(super) async fn check_cancellation(s: &Scenario, region: &Region) -> Result<()> {
    region.request_promotion(&[MOVED], false).await?;
    sleep(s.kills.moment(WATCH * 3 / 2)).await;
    region.request_promotion(&[ORDERS.name], true).await?;
    let outcome = if has_left(region).await? { "too late" } else { "in time" };
    s.trace.line(format_args!("mirror: a cancellation comes {outcome}"));
    Ok(())
}
