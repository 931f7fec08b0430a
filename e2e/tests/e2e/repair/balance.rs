//! Two bookies in each of three zones. One is drained, and gets its share back when the drain is cancelled.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tidemill_client::{Client, v1};

use super::{COPIES, LIMIT, Scene, TOPIC, options, whole};

const ZONES: [&str; 6] = ["a", "b", "c", "a", "b", "c"];

/// Waits until the bookie's description fits.
async fn wait_for(client: &Client, bookie: &str, fits: impl Fn(&v1::BookieNeeds) -> bool) -> Result<()> {
    let deadline = Instant::now() + LIMIT;
    loop {
        let now = client.admin().describe_bookie(bookie).await?;
        if fits(&now) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{now:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn check_zones(client: &Client) -> Result<()> {
    let request = v1::ListLedgersRequest { topic: TOPIC.to_owned(), limit: 10_000, ..Default::default() };
    for fragment in client.admin().list_ledgers(request).await?.ledgers.iter().flat_map(|l| &l.fragments) {
        let mut zones = BTreeSet::new();
        for name in &fragment.names {
            zones.insert(ZONES[name.rsplit('-').next().context("no name")?.parse::<usize>()?]);
        }
        ensure!(zones.len() == COPIES, "{fragment:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_stays_in_its_zone_and_the_emptied_bookie_gets_its_share_back() -> Result<()> {
    let mut options = options(6, false);
    options.set.extend(ZONES.iter().enumerate().map(|(n, zone)| format!("bookie-{n}.zone={zone}")));
    // One repair at a time keeps the zone's other bookie busy, which must not send replicas to other zones.
    options.set.extend(["meta.repairs-per-bookie=1", "meta.balance-min-bytes=1MiB"].map(str::to_owned));
    let Scene { mut cluster, client, load } = Scene::start(options).await?;
    let sent = load.finish().await?;
    let first = client.admin().describe_bookie("bookie-0").await?.bytes;
    let is_first_fuller = first > client.admin().describe_bookie("bookie-3").await?.bytes;
    let (drained, other) = if is_first_fuller { ("bookie-0", "bookie-3") } else { ("bookie-3", "bookie-0") };
    wait_for(&client, drained, |b| b.drain.as_ref().is_some_and(|d| !d.draining && d.remaining_ms > 0))
        .await?;

    client.admin().drain_bookie(drained, false).await?;
    let is_done = |d: &v1::DrainStatus| d.draining && d.moved_bytes > 0 && d.remaining_ms == 0;
    wait_for(&client, drained, |b| b.named == 0 && b.drain.as_ref().is_some_and(is_done)).await?;
    check_zones(&client).await?;

    let total = client.admin().describe_bookie(other).await?.bytes;
    client.admin().drain_bookie(drained, true).await?;
    wait_for(&client, drained, |b| b.bytes > total / 4).await?;
    check_zones(&client).await?;
    whole(&client, &sent).await?;
    cluster.stop()
}
