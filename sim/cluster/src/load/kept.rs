//! A topic that keeps so many bytes, and of which records are deleted by hand: its start never goes back, and never further than somebody
//! asked for or the topic says.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_client::{At, Client};
use tokio_util::sync::CancellationToken;

use super::{Topic, offsets};
use crate::trace::Trace;

/// The highest offset below which somebody asked to delete. Clones share it.
pub type Asked = Arc<Mutex<i64>>;

/// Deletes records now and then, and looks where the log begins.
///
/// # Errors
/// The start went back, or a deletion that succeeded left records.
pub async fn delete(
    client: Client,
    topic: Topic,
    seed: u64,
    asked: Asked,
    stop: CancellationToken,
    trace: Trace,
) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed ^ 0x6b65_7074);
    let mut start = 0;
    while !stop.is_cancelled() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(100..1_000))).await;
        let Ok(found) = offsets(&client, &topic, At::Earliest).await else { continue };
        let now = found.first().copied().unwrap_or(0);
        ensure!(now >= start, "the start of {} went back from {start} to {now}", topic.name);
        start = now;
        if rng.random_bool(0.8) {
            continue;
        }
        let Ok(ends) = offsets(&client, &topic, At::Latest).await else { continue };
        let end = ends.first().copied().unwrap_or(0);
        let before = rng.random_range(start..=end.max(start));
        {
            let mut asked = asked.lock();
            *asked = before.max(*asked);
        }
        match client.admin().delete_records(topic.name, 0, Some(before)).await {
            Ok(done) => {
                trace.line(format_args!("client: {} begins at {}", topic.name, done.log_start));
                ensure!(done.log_start >= before, "deleted below {before}, and {} is there", done.log_start);
                start = start.max(done.log_start);
            }
            Err(e) => trace.line(format_args!("client: {} below {before}: {e}", topic.name)),
        }
    }
    Ok(())
}
