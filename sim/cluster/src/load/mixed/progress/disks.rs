//! Disks that fill up shortly before the faults end, and stay full until the operator frees space.

use std::{convert::Infallible, time::Duration};

use anyhow::Result;
use futures::future::try_join_all;
use tidemill_client::{Client, ClientError, Settlement, v1};
use tokio::time::sleep;

use super::{Progress, SPARE, case::cycle, held, local_queue, within};
use crate::{
    fault::Fault,
    hosts::Host,
    load::mixed::{PAUSE, queue::setting},
    plan::Plan,
};

/// A queue whose messages take most of the disks.
const BACKLOG: &str = "backlog";
/// With [`MESSAGE_BYTES`], three segments of a bookie.
const MESSAGES: usize = 24;
const MESSAGE_BYTES: usize = 250_000;
/// Little enough to make a bookie read-only, with room for essential writes.
const HEADROOM_BYTES: u64 = 900 << 10;
/// How long before the end of the faults the disks fill up.
const FULL_FOR: Duration = Duration::from_secs(2);

/// How the operator frees space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remedy {
    Purge,
    Truncate,
    DeleteQueue,
    AddSpace,
    /// Needs the headroom.
    Consume,
}

/// Half of the seeds have full disks.
fn remedy(seed: u64) -> Option<Remedy> {
    let remedies = [Remedy::Consume, Remedy::Purge, Remedy::Truncate, Remedy::DeleteQueue, Remedy::AddSpace];
    (1..=5).contains(&(seed % 10)).then(|| cycle(&remedies, seed))
}

/// Whether the disks have no free block, and the bookies are restarted on them.
fn has_no_free_block(seed: u64) -> bool {
    remedy(seed) != Some(Remedy::Consume) && seed % 2 == seed / 10 % 2
}

/// The faults that fill the disks in this plan.
pub(crate) fn faults(plan: &Plan) -> Vec<(Duration, Fault)> {
    let (at, mut faults) = (plan.heal_at.saturating_sub(FULL_FOR), Vec::new());
    for bookie in plan.bookie_names().into_iter().filter(|_| remedy(plan.seed).is_some()) {
        if has_no_free_block(plan.seed) {
            faults.extend([(at, Fault::Shrink(bookie.clone(), 0)), (at + FULL_FOR / 2, Fault::Kill(bookie))]);
        } else {
            faults.push((at, Fault::Shrink(bookie, HEADROOM_BYTES)));
        }
    }
    faults
}

/// `None` if the disks do not fill up, as in a run without faults.
fn planned_remedy(plan: &Plan) -> Option<Remedy> {
    remedy(plan.seed).filter(|_| plan.faults.iter().any(|(_, fault)| matches!(fault, Fault::Shrink(..))))
}

pub(super) async fn create(client: &Client, plan: &Plan) -> Result<()> {
    if planned_remedy(plan).is_none() {
        return Ok(());
    }
    let queues = client.queues();
    let mut request = local_queue(BACKLOG);
    // One message per entry, because the simulated bookies accept only small entries.
    request.topic_config.extend([setting("max.message.bytes", MESSAGE_BYTES + 10_000)]);
    queues.create(request).await?;
    let message = v1::OutgoingMessage { body: vec![b'x'; MESSAGE_BYTES].into(), ..Default::default() };
    let sends = (0..MESSAGES).map(|_| queues.send(BACKLOG, vec![message.clone()]));
    for result in try_join_all(sends).await?.into_iter().flatten() {
        result?;
    }
    Ok(())
}

/// Takes the space that bookies reclaim by themselves, as other files would. Only the remedy may free the disks.
async fn keep_full(bookies: &[Host]) -> Infallible {
    loop {
        bookies.iter().for_each(|bookie| bookie.shrink(HEADROOM_BYTES));
        sleep(Duration::from_millis(20)).await;
    }
}

/// Whether writes fail with `DISK_FULL` after the faults. A bookie that got a new disk may leave enough room.
async fn are_full(progress: &Progress, healed_at: Duration) -> Result<bool> {
    sleep(healed_at.saturating_sub(crate::now())).await;
    let probing = async {
        loop {
            match progress.send(SPARE, "probe", String::new()).await {
                Ok(()) if crate::now() > healed_at + FULL_FOR => return false,
                Ok(()) => {}
                Err(error) if error.to_string().contains("DISK_FULL") => return true,
                Err(error) => progress.run.trace.line(format_args!("mixed: {error}")),
            }
            sleep(PAUSE).await;
        }
    };
    within("writes neither succeed nor report full disks", probing).await
}

/// Waits for the end of the faults. If the disks are full, it applies the remedy once and waits until the cluster accepts messages.
pub(super) async fn free(
    progress: &Progress,
    plan: &Plan,
    healed_at: Duration,
    bookies: &[Host],
) -> Result<()> {
    let Some(remedy) = planned_remedy(plan) else {
        sleep(healed_at.saturating_sub(crate::now())).await;
        return Ok(());
    };
    sleep(healed_at.saturating_sub(crate::now() + FULL_FOR)).await;
    let were_full = tokio::select! {
        biased;
        never = keep_full(bookies) => match never {},
        full = are_full(progress, healed_at) => full?,
    };
    let probe = || progress.send(SPARE, "probe", String::new());
    let applied = progress.insist(|| Box::pin(apply(progress, remedy, bookies)));
    within(&format!("{remedy:?} fails on full disks"), applied).await?;
    within(&format!("the disks stay full after {remedy:?}"), progress.insist(probe)).await?;
    if were_full {
        let level = if has_no_free_block(plan.seed) { "no free block" } else { "headroom" };
        progress.note(format_args!("{remedy:?} freed disks with {level}"));
    }
    if remedy == Remedy::AddSpace {
        within("the backlog cannot be purged", progress.insist(|| progress.run.queues.purge(BACKLOG)))
            .await?;
    }
    if remedy != Remedy::DeleteQueue {
        within(&format!("the backlog keeps messages after {remedy:?}"), async {
            while progress.counts(BACKLOG).await.is_none_or(|counts| held(&counts) > 0) {
                sleep(PAUSE).await;
            }
        })
        .await?;
    }
    Ok(())
}

async fn apply(progress: &Progress, remedy: Remedy, bookies: &[Host]) -> Result<(), ClientError> {
    let (client, queues) = (&progress.run.client, &progress.run.queues);
    match remedy {
        Remedy::Purge => queues.purge(BACKLOG).await.map(drop),
        Remedy::Truncate => client.admin().delete_records(BACKLOG, 0, None).await.map(drop),
        Remedy::DeleteQueue => queues.delete(BACKLOG).await,
        Remedy::AddSpace => {
            bookies.iter().for_each(Host::enlarge);
            Ok(())
        }
        Remedy::Consume => {
            while held(&queues.describe(BACKLOG).await?.counts.unwrap_or_default()) > 0 {
                let messages = queues.receive(BACKLOG, 100, PAUSE).await?.messages;
                let receipts: Vec<String> = messages.into_iter().map(|message| message.receipt).collect();
                if !receipts.is_empty() {
                    queues.settle_all(BACKLOG, receipts, Settlement::Acknowledge).await?;
                }
            }
            Ok(())
        }
    }
}
