//! While the mirror cannot reach its source, records are deleted there and a topic is created again. Neither may go unreported.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::{Journal, ORDERS, PAYMENTS, Scenario, eventually};
use crate::{fault::Fault, load::Topic};

const TRIMMED: Topic = Topic { name: "trimmed", ..PAYMENTS };
pub(super) const REPLACED: Topic = Topic { name: "replaced", ..PAYMENTS };
/// The fetches that were waiting at the source have returned by then.
const LONG_POLL: Duration = Duration::from_secs(2);

/// Returns the end of a topic with one partition, once its copy has reached that.
async fn caught_up(s: &Scenario, topic: &Topic) -> Result<i64> {
    let ends = s.east.ends(topic).await?;
    eventually("the copy", async || {
        let copied = s.west.ends(topic).await?;
        ensure!(copied == ends, "{} ends at {ends:?}, and its copy at {copied:?}", topic.name);
        Ok(ends[0])
    })
    .await
}

/// It also creates the mirror. It runs before any kill, so that the number of lost records is certain.
pub(super) async fn check(s: &Scenario) -> Result<()> {
    let [trimmed, replaced, successor] =
        [TRIMMED, REPLACED, REPLACED].map(|topic| Journal::new(topic, &s.trace));
    for journal in [&trimmed, &replaced] {
        journal.create(&s.east).await?;
        journal.probe(&s.east).await?;
    }
    s.west.apply_mirror(None, &[]).await?;
    for topic in [ORDERS, PAYMENTS, REPLACED] {
        caught_up(s, &topic).await?;
    }
    let copied = caught_up(s, &TRIMMED).await?;

    s.kills.between_clusters(Fault::Hold).await;
    sleep(LONG_POLL).await;
    let admin = s.east.client().await?.admin();
    trimmed.probe(&s.east).await?;
    trimmed.probe(&s.east).await?;
    let deleted = s.east.ends(&TRIMMED).await?[0];
    trimmed.probe(&s.east).await?;
    admin.delete_records(TRIMMED.name, 0, Some(deleted)).await?;
    admin.delete_topic(REPLACED.name).await?;
    successor.create(&s.east).await?;
    // The new topic is longer than the copy, so a fetch at the copy's end would return a record.
    successor.probe(&s.east).await?;
    successor.probe(&s.east).await?;
    s.kills.between_clusters(Fault::Repair).await;

    caught_up(s, &TRIMMED).await?;
    let status = eventually("the re-created topic to stop", async || {
        let status = s.west.status().await?;
        ensure!(status.state(&REPLACED) == Some("Stopped"), "{status:?}");
        Ok(status)
    });
    let (skipped, counted) = ((deleted - copied).unsigned_abs(), status.await?.lost(&TRIMMED));
    ensure!(counted == skipped, "the mirror has skipped {skipped} offsets, and counted {counted}");
    replaced.check(&s.west).await.map(drop)
}
