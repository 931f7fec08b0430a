//! The mirror scenario. Applications move from one cluster to the other and back, while processes of both are killed.
//!
//! ```text
//! east  written ──────────> read-only ──> mirror ─────────> promoted
//! west  mirror ───────────> promoted ───> written ────────> read-only
//! ```

mod journal;
mod kills;
mod region;
mod source_changes;
mod together;

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use tidemill_client::{Client, ResetTo};
use tidemill_history::{Body, View};
use tidemill_types::mirror::PromotionMode;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

pub(crate) use self::region::{EAST, WEST};
use self::{journal::Journal, kills::Kills, region::Region};
use super::{Topic, Views};
use crate::{faults::Requests, trace::Trace};

/// Written by idempotent producers.
const ORDERS: Topic = Topic {
    name: "app-orders",
    partitions: 2,
    producers: 0,
    keys: 0,
    kept_bytes: 0,
    padding: 0,
    is_erased: false,
};
/// Written in transactions. With one partition, only one of the two brokers owns any of it.
const PAYMENTS: Topic = Topic { name: "app-payments", partitions: 1, ..ORDERS };
/// Matches both.
const MOVED: &str = "app-*";
/// Commits offsets in [`ORDERS`].
const GROUP: &str = "billing";
/// How long applications write to a cluster, while kills occur, before the next step.
const WRITING: Duration = Duration::from_secs(5);
/// What has not happened by then never will.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(400);

/// Repeats an attempt until it succeeds.
pub(super) async fn eventually<T>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let end = Instant::now() + PATIENCE;
    loop {
        match Box::pin(attempt()).await {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() >= end => bail!("waited {PATIENCE:?} for {what}: {error:#}"),
            Err(_) => sleep(POLL).await,
        }
    }
}

struct Scenario {
    east: Region,
    west: Region,
    /// Of [`ORDERS`] and [`PAYMENTS`].
    journals: [Journal; 2],
    kills: Kills,
    trace: Trace,
}

/// Returns the number of records that were sent, and of those that were compared between the clusters.
pub(crate) async fn run(
    seed: u64,
    has_kills: bool,
    requests: Requests,
    trace: Trace,
) -> Result<(usize, u64)> {
    let (east, west) =
        tokio::try_join!(biased; Box::pin(Region::form(EAST, seed)), Box::pin(Region::form(WEST, seed)))?;
    let journals = [ORDERS, PAYMENTS].map(|topic| Journal::new(topic, &trace));
    let s = Scenario { east, west, journals, kills: Kills::new(seed, has_kills, requests), trace };
    Box::pin(s.begin()).await?;
    Box::pin(source_changes::check(&s)).await.context("when the source changes")?;
    Box::pin(together::check_blocked(&s)).await.context("while a promotion is blocked")?;

    let mode = if seed.is_multiple_of(3) { PromotionMode::Forced } else { PromotionMode::Planned };
    let promoted = Box::pin(s.fail_over(mode, seed.is_multiple_of(2))).await.context("in the failover")?;
    Box::pin(s.take_over()).await.context("after the failover")?;
    let failback = Box::pin(s.fail_back(mode, &promoted));
    Box::pin(s.write_during(&s.west, failback)).await.context("in the failback")?;
    s.west.set_read_only(true).await?;
    Box::pin(s.promote(&s.east, PromotionMode::Planned)).await.context("in the return")?;
    let compared =
        Box::pin(s.compare(&s.west, &s.east, PromotionMode::Planned)).await.context("after the return")?;

    s.east.set_read_only(false).await?;
    for journal in &s.journals {
        journal.probe(&s.east).await.context("after the return")?;
        journal.check(&s.east).await.context("at the end")?;
    }
    Ok((s.journals.iter().map(Journal::sent).sum(), compared))
}

/// The offset and the content of each record below `end`.
fn records(view: &View, end: i64) -> Vec<(i64, Body)> {
    view.seen.iter().filter(|seen| seen.offset < end).map(|seen| (seen.offset, seen.body)).collect()
}

/// Checks that `copy` has the records of `source` up to its `ends`, and returns how many those are.
fn same_records(name: &str, source: &Views, copy: &Views, ends: &[i64]) -> Result<u64> {
    let mut count = 0;
    for (((partition, source), copy), end) in source.iter().zip(copy.values()).zip(ends) {
        let (source, copy) = (records(source, *end), records(copy, i64::MAX));
        ensure!(
            source == copy,
            "{name}/{partition} has {source:?} below offset {end}, and its copy {copy:?}"
        );
        count += copy.len() as u64;
    }
    Ok(count)
}

async fn committed(region: &Region) -> Result<BTreeMap<u32, i64>> {
    let groups = region.client().await?.groups();
    let all = eventually("the group's offsets", async || Ok(groups.committed(GROUP, &[]).await?)).await?;
    Ok(all.into_iter().filter_map(|position| Some((position.source.partition, position.offset?))).collect())
}

/// Moves the group to the end of its topic every second.
async fn commit(client: &Client, stop: &CancellationToken) -> Result<()> {
    let (groups, topics) = (client.groups(), [ORDERS.name.to_owned()]);
    while !stop.is_cancelled() {
        eventually("a commit", async || {
            Ok(groups.reset(GROUP, &topics, &[], &ResetTo::Latest, true).await?)
        })
        .await?;
        sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

impl Scenario {
    async fn begin(&self) -> Result<()> {
        for journal in &self.journals {
            journal.create(&self.east).await?;
        }
        // It is the first producer of its cluster, like the one after the promotion. Both get the same id.
        self.journals[0].probe(&self.east).await
    }

    /// Runs the applications on `region` until `work` is done and all their writes have an outcome.
    async fn write_during(&self, region: &Region, work: impl Future<Output = Result<()>>) -> Result<()> {
        let (client, stop, [orders, payments]) =
            (region.client().await?, CancellationToken::new(), &self.journals);
        let work = async {
            work.await?;
            stop.cancel();
            Ok(())
        };
        let ended = tokio::try_join!(
            biased;
            Box::pin(work),
            Box::pin(orders.produce(&client, &stop)),
            Box::pin(payments.transact(&client, &stop)),
            Box::pin(commit(&client, &stop)),
        );
        ended.map(drop)
    }

    /// Returns the ends at which each topic was promoted.
    async fn fail_over(&self, mode: PromotionMode, loses_source: bool) -> Result<Vec<Vec<i64>>> {
        let work = async {
            self.kills.spread(WRITING);
            sleep(WRITING).await;
            if mode == PromotionMode::Forced {
                let lost: &[&str] = if loses_source { EAST.brokers } else { &[] };
                self.kills.while_down(lost, Box::pin(self.promote(&self.west, mode))).await?;
            }
            Ok(())
        };
        Box::pin(self.write_during(&self.east, Box::pin(work))).await?;
        self.east.set_read_only(true).await?;
        if mode == PromotionMode::Planned {
            Box::pin(self.promote(&self.west, mode)).await?;
        }
        Box::pin(self.compare(&self.east, &self.west, mode)).await?;
        Ok(vec![self.west.ends(&ORDERS).await?, self.west.ends(&PAYMENTS).await?])
    }

    async fn promote(&self, region: &Region, mode: PromotionMode) -> Result<()> {
        self.trace.line(format_args!("mirror: {mode:?} promotion"));
        self.kills.during_promotion(region.names, mode);
        if mode == PromotionMode::Planned {
            Box::pin(together::check_cancellation(self, region)).await?;
        }
        region.apply_mirror(Some(mode), &[]).await?;
        let end = Instant::now() + PATIENCE;
        while !Box::pin(together::has_left(region)).await? && Instant::now() < end {
            sleep(POLL).await;
        }
        eventually("the promotion", async || {
            let status = region.status().await?;
            let is_promoted = |topic: &Topic| status.state(topic) == Some("Promoted");
            ensure!(is_promoted(&ORDERS) && is_promoted(&PAYMENTS), "{status:?}");
            Ok(())
        })
        .await
    }

    /// Compares topics that were promoted and not written since with their source. Returns the number of records.
    async fn compare(&self, source: &Region, copy: &Region, mode: PromotionMode) -> Result<u64> {
        let (is_planned, mut count) = (mode == PromotionMode::Planned, 0);
        for journal in &self.journals {
            let (topic, original) = (&journal.topic, journal.check(source).await.context("at the source")?);
            let (source_ends, ends) = (source.ends(topic).await?, copy.ends(topic).await?);
            let is_within = ends.iter().zip(&source_ends).all(|(end, source)| end <= source);
            ensure!(
                ends == source_ends || (is_within && !is_planned),
                "{} ends at {source_ends:?}, and its copy at {ends:?}",
                topic.name
            );
            if !is_planned {
                journal.abandon_from(&ends);
            }
            count += same_records(topic.name, &original, &journal.check(copy).await?, &ends)?;
        }
        let (original, copied, ends) =
            (committed(source).await?, committed(copy).await?, copy.ends(&ORDERS).await?);
        let skips_nothing = copied.iter().all(|(partition, offset)| {
            Some(offset) <= original.get(partition) && Some(offset) <= ends.get(*partition as usize)
        });
        ensure!(
            !original.is_empty() && skips_nothing && (copied == original || !is_planned),
            "the group was at {original:?}, and continues at {copied:?} in partitions that end at {ends:?}"
        );
        Ok(count)
    }

    /// New producers write to the promoted topics, also after a broker has taken one over that it last knew as a mirror.
    async fn take_over(&self) -> Result<()> {
        let [orders, payments] = &self.journals;
        orders.probe(&self.west).await?;
        orders.check(&self.west).await?;
        let owner = self.west.owner(&PAYMENTS).await?;
        self.kills.while_down(&[owner.as_str()], Box::pin(payments.probe(&self.west))).await
    }

    /// Makes the east a mirror of the west. Only a topic that was written after it was promoted is copied again.
    async fn fail_back(&self, mode: PromotionMode, promoted: &[Vec<i64>]) -> Result<()> {
        self.kills.during_failback();
        self.east.apply_mirror(None, &[]).await?;
        let status = eventually("the failback", async || {
            let status = self.east.status().await?;
            let is_decided =
                |topic: &Topic| status.state(topic) == Some("Mirroring") || status.has_diverged(topic);
            ensure!(is_decided(&ORDERS) && is_decided(&PAYMENTS), "{status:?}");
            Ok(status)
        });
        let (status, mut diverged) = (status.await?, Vec::new());
        for (Journal { topic, .. }, promoted) in self.journals.iter().zip(promoted) {
            if status.has_diverged(topic) {
                let ends = self.east.ends(topic).await?;
                let is_right = mode == PromotionMode::Forced && ends != *promoted;
                ensure!(
                    is_right,
                    "{} was promoted at {promoted:?}, and cannot fail back at {ends:?}",
                    topic.name
                );
                diverged.push(topic.name);
            } else {
                self.trace.line(format_args!("mirror: {} fails back without a copy", topic.name));
            }
        }
        if !diverged.is_empty() {
            self.trace.line(format_args!("mirror: {diverged:?} must be copied again"));
            self.kills.during_failback();
            self.east.apply_mirror(None, &diverged).await?;
            let resynced = eventually("the resync", async || {
                let status = self.east.status().await?;
                ensure!(
                    [ORDERS, PAYMENTS].iter().all(|t| status.state(t) == Some("Mirroring")),
                    "{status:?}"
                );
                Ok(())
            });
            resynced.await?;
        }
        self.kills.spread(WRITING);
        sleep(WRITING).await;
        Ok(())
    }
}
