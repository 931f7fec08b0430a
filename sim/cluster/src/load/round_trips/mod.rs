//! Measures how many round trips to the bookies a `Publish` and a queue's delivery take under steady load.

mod publish;
mod queue;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tidemill_types::ClusterId;

use crate::{
    clients::{connect, form},
    fault::Fault,
    faults::Requests,
    hosts::PORT,
    trace::Trace,
};

pub(crate) const META: &str = "meta-0";
pub(crate) const BOOKIES: [&str; 3] = ["bookie-0", "bookie-1", "bookie-2"];
pub(crate) const BROKERS: [&str; 2] = ["broker-0", "broker-1"];
/// From a broker to a bookie and back.
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(400);
/// The highest median of a `Publish`, which needs one write.
const MAX_PUBLISH: f64 = 1.2;
/// The highest median of a delivery, which needs two: the message and its lease.
const MAX_DELIVERY: f64 = 2.2;

/// Returns the number of published records. It compares no replicas.
pub(crate) async fn run(seed: u64, faults: Requests, trace: Trace) -> Result<(usize, u64)> {
    let id = ClusterId(uuid::Uuid::from_u64_pair(seed, 1));
    form(vec![format!("{META}:{PORT}")], id).await.context("the cluster does not come up")?;
    let client = connect(&BROKERS.map(|name| format!("{name}:{PORT}")), BOOKIES.len()).await?;

    let mut topic = publish::Topic::create(&client).await?;
    let owner = topic.owner().await?;
    let other = BROKERS.into_iter().find(|name| *name != owner).context("there is only one broker")?;
    let measured = [
        ("Publish at the owner", MAX_PUBLISH, topic.publish_at(&owner).await?),
        ("Publish at another broker", MAX_PUBLISH, topic.publish_at(other).await?),
        ("delivery to a worker", MAX_DELIVERY, Box::pin(queue::to_workers(&client)).await?),
        ("delivery to a consumer", MAX_DELIVERY, Box::pin(queue::to_consumer(&client)).await?),
    ];
    let mut too_slow = Vec::new();
    for (what, limit, mut latencies) in measured {
        latencies.sort_unstable();
        let median = latencies.get(latencies.len() / 2).context("nothing was measured")?;
        let round_trips = median.div_duration_f64(ROUND_TRIP);
        trace.line(format_args!("round trips: {what}: {round_trips:.2}"));
        too_slow.extend((round_trips > limit).then(|| format!("{what}: {round_trips:.2} > {limit}")));
    }

    // The other broker has several batches in flight at that moment.
    faults.lock().push((ROUND_TRIP * 3 + Duration::from_millis(seed * 37 % 400), Fault::Kill(owner)));
    topic.publish_at(other).await.context("during a failover")?;
    let records = topic.check().await?;
    ensure!(too_slow.is_empty(), "too many round trips: {}", too_slow.join("; "));
    Ok((records, 0))
}
