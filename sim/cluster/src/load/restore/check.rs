//! What must hold in the restored cluster.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use tidemill_client::{Client, Settlement};
use tidemill_history::{Body, Id, Seen};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    COPY, Confirmed, DONE, INPUT, JOBS, LATEST, MAX_LENGTH, PAUSE, RELAY, RELAYED, ROUTE, ROUTED, publish,
};
use crate::{
    load::{
        Topic,
        transactions::{copy, high_watermarks, read_all, retried},
    },
    settle::PATIENCE,
    trace::Trace,
};

/// The committed records of each partition. It waits until the transactions that were open are aborted.
async fn records(client: &Client, topic: &Topic) -> Result<Vec<Vec<Seen>>> {
    let views = read_all(client, topic).await?;
    ensure!(views.values().all(|view| view.stuck.is_none()), "{} cannot be read to its end", topic.name);
    Ok(views.into_values().map(|view| view.seen).collect())
}

async fn bodies(client: &Client, topic: &Topic) -> Result<Vec<Vec<Body>>> {
    let of = |seen: Vec<Seen>| seen.into_iter().map(|record| record.body).collect::<Vec<Body>>();
    Ok(records(client, topic).await?.into_iter().map(of).collect())
}

pub(super) async fn restored(client: &Client, saved: &Confirmed, trace: &Trace) -> Result<()> {
    let input = bodies(client, &INPUT).await?;
    ensure!(
        input.iter().all(|partition| Some(partition) == input.first()),
        "a transaction is partly restored: {input:?}"
    );
    let all = input.concat();
    let lost =
        saved.committed.iter().find(|&&sequence| !all.contains(&Body::Intact(Id { producer: 0, sequence })));
    ensure!(lost.is_none(), "transaction {lost:?} was committed before the recovery point, and is lost");

    let (_known, ends) = watch::channel(Some(high_watermarks(client, &INPUT).await?));
    Box::pin(copy(client, &ROUTE, ends, trace)).await?;
    let output = bodies(client, &COPY).await?;
    ensure!(output == input, "the pipeline's output differs from its input: {output:?}, {input:?}");

    let jobs = records(client, &JOBS).await?.concat();
    let groups = client.groups();
    let positions = retried(|| groups.committed(RELAY, &[])).await?;
    let committed = positions.iter().filter_map(|position| position.offset).max().unwrap_or(0);
    let relayed = bodies(client, &RELAYED).await?.concat();
    let skipped = jobs.iter().find(|job| job.offset < committed && !relayed.contains(&job.body));
    ensure!(skipped.is_none(), "the group continues at {committed}, and the output of {skipped:?} is lost");

    let (done, delivered) = (bodies(client, &DONE).await?.concat(), drain(client).await?);
    let skipped = jobs.iter().find(|job| !delivered.contains(&job.offset) && !done.contains(&job.body));
    ensure!(skipped.is_none(), "the queue does not deliver {skipped:?}, whose output is lost");
    let repeated: Vec<_> = delivered.intersection(&saved.acknowledged).collect();
    ensure!(
        repeated.is_empty(),
        "the queue repeats {repeated:?}, which were acknowledged before the recovery point"
    );
    Box::pin(routing(client, saved)).await?;
    trace.line(format_args!(
        "restore: checked {} transactions, and {} jobs of which {} were waiting",
        all.len() / 2,
        jobs.len(),
        delivered.len(),
    ));
    Ok(())
}

/// The exchange, its bindings, its messages and the length limit are restored, and the consumer is not.
async fn routing(client: &Client, saved: &Confirmed) -> Result<()> {
    let routed = bodies(client, &ROUTED).await?.concat();
    let lost =
        saved.routed.iter().find(|&&sequence| !routed.contains(&Body::Intact(Id { producer: 1, sequence })));
    ensure!(lost.is_none(), "job {lost:?} was routed before the recovery point, and is lost");

    let (queues, end, mut added) = (client.queues(), Instant::now() + PATIENCE, 0);
    let consumers = retried(|| queues.count_consumers(JOBS.name)).await?;
    ensure!(consumers == 0, "the restored queue has {consumers} consumers");
    // The length limit is held until somebody confirms it.
    let limit = [("queue.max.length".to_owned(), MAX_LENGTH.to_string())];
    retried(|| queues.alter(LATEST, limit.clone().into())).await?;
    while added <= MAX_LENGTH {
        if publish(client, u32::MAX).await {
            added += 1;
        } else {
            ensure!(Instant::now() < end, "the restored exchange does not route");
            sleep(PAUSE).await;
        }
    }
    let jobs = retried(|| queues.describe(JOBS.name)).await?.counts.context("no counts")?;
    ensure!(jobs.available + jobs.unread >= added, "the queue has lost its binding: {jobs:?}");
    let latest = retried(|| queues.describe(LATEST)).await?.counts.context("no counts")?;
    ensure!(
        latest.available == MAX_LENGTH
            && latest.accepted >= routed.len() as u64 + added
            && latest.accepted == latest.available + latest.unread + latest.dropped_overflow,
        "the queue with a length limit miscounts {} restored and {added} new records: {latest:?}",
        routed.len()
    );
    Ok(())
}

/// The offsets of the jobs that the queue delivers.
async fn drain(client: &Client) -> Result<BTreeSet<i64>> {
    let (queues, end, mut offsets) = (client.queues(), Instant::now() + PATIENCE, BTreeSet::new());
    loop {
        for message in retried(|| queues.receive(JOBS.name, 5, PAUSE)).await?.messages {
            offsets.insert(message.offset);
            queues.settle(JOBS.name, &message.receipt, Settlement::Acknowledge).await?;
        }
        let counts = retried(|| queues.describe(JOBS.name)).await?.counts;
        if counts.as_ref().is_some_and(|c| c.available + c.in_flight + c.delayed + c.moving + c.unread == 0) {
            return Ok(offsets);
        }
        ensure!(Instant::now() < end, "the queue does not drain: {counts:?}");
    }
}
