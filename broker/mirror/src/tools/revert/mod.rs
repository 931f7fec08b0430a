//! Goes back to the source after a promotion: checks, makes the topics read-only, appends their records and commits the groups.

mod append;
mod batch;
mod checks;
mod cursor;
mod groups;
mod partition;
mod schemas;
#[cfg(test)]
mod tests;
mod timestamps;
mod writer;

use std::time::Duration;

use tidemill_broker_core::{
    RequestError,
    api::{JobTopic, RevertOptions},
};
use tidemill_proto::v1;
use tidemill_types::{
    ErrorCode, Offset,
    mirror::revert::{RevertChange, RevertCursor},
};
use tokio::time::Instant;

use self::{checks::Plan, groups::Groups, partition::Partition};
use super::run::{Result, Run, counted, refused, span};

const REFUSED: &str = "Refused";

pub(super) async fn run(run: &Run<'_>, options: &RevertOptions) -> Result<&'static str> {
    run.begin("checking the source", 0).await;
    let mut plans = Box::pin(plan(run)).await?;
    if plans.is_empty() {
        return Ok(if run.has_errors() { REFUSED } else { "AlreadyReverted" });
    }
    let topics: Vec<&JobTopic> = plans.iter().map(|plan| plan.remote.topic).collect();
    let groups = Groups::read(run, &topics).await?;
    groups.check(run).await?;
    Box::pin(schemas::check(run)).await?;
    if run.has_errors() {
        return Ok(REFUSED);
    }
    run.begin("checking records", offsets_left(&plans)).await;
    for plan in &mut plans {
        plan.records += checks::scan(plan).await?;
        let topic = plan.remote.topic;
        if options.dry_run {
            report(run, topic, plan.records).await;
            for position in groups.of(topic) {
                run.job.report(groups::event(topic, position, None)).await;
            }
        }
    }
    if run.has_errors() {
        return Ok(REFUSED);
    }
    if options.dry_run {
        for topic in &topics {
            groups.warn_of_kept(run, topic).await;
        }
        for group in &groups.active_here {
            let why = format!("the revert waits until group {group} has stopped here");
            run.warn("GroupActiveHere", None, why).await;
        }
        return Ok("Ready");
    }
    drop(groups);
    idle_groups(run, &topics, options.wait).await?;
    // The scan and the wait can take long.
    check_unwritten(&plans).await?;
    if plans.iter().any(|plan| plan.records > 0) {
        // Kafka before 2.8 has a permission of its own for this.
        run.retry(|| writer::new_producer(&run.pool)).await?;
    }
    // A source that refuses them leaves the topics writable.
    Box::pin(schemas::carry_back(run)).await?;
    Box::pin(carry_out(run, &mut plans, &topics, options.wait)).await.map(|()| "Reverted")
}

async fn plan<'a>(run: &'a Run<'a>) -> Result<Vec<Plan<'a>>> {
    let mut plans = Vec::new();
    if run.job.topics.iter().all(|topic| topic.promoted().is_none()) {
        run.error("NotPromoted", None, "none of these topics is promoted").await;
        return Ok(plans);
    }
    for topic in &run.job.topics {
        plans.extend(checks::plan(run, topic).await?);
    }
    for name in run.job.other_topics() {
        let why = "the mirror has not copied it, so it stays here and stays writable";
        run.warn("TopicNotReverted", Some(&name), why).await;
    }
    Ok(plans)
}

async fn carry_out(
    run: &Run<'_>,
    plans: &mut [Plan<'_>],
    topics: &[&JobTopic],
    wait: Duration,
) -> Result<()> {
    let mut versions: Vec<_> = topics.iter().map(|topic| (topic.record.id, topic.copy.version)).collect();
    versions.sort_unstable();
    run.begin("making the topics read-only", 0).await;
    run.retry(|| run.job.store(RevertChange::Begin(versions.clone()))).await?;
    tracing::info!(mirror = %run.job.record.name, topics = topics.len(), "reverting topics to the source");
    for plan in &mut *plans {
        let ends = final_ends(run, plan.remote.topic, wait).await?;
        plan.left.iter_mut().zip(ends).for_each(|(left, end)| left.end = end);
    }
    let (groups, mut cursors) = (idle_groups(run, topics, wait).await?, Vec::new());
    Box::pin(schemas::carry_back(run)).await?;
    run.begin("appending records", offsets_left(plans)).await;
    for plan in &*plans {
        cursors.push(append_topic(plan, &groups).await?);
    }
    drop(groups);
    run.begin("committing the groups' positions", 0).await;
    let groups = idle_groups(run, topics, wait).await?;
    check_unwritten(plans).await?;
    for (Plan { remote, left, .. }, cursors) in plans.iter().zip(&cursors) {
        if !final_ends(run, remote.topic, wait).await?.into_iter().eq(left.iter().map(|left| left.end)) {
            return Err(refused(format!(
                "topic {} was made writable and written during the revert",
                remote.name()
            )));
        }
        // Once another run has finished, the groups belong to the source.
        if !checks::is_reverted(run, remote.topic, left).await? {
            groups.warn_of_kept(run, remote.topic).await;
            groups::commit(remote, cursors, &groups).await?;
        }
    }
    run.retry(|| run.job.store(RevertChange::Finish(versions.clone()))).await?;
    tracing::info!(mirror = %run.job.record.name, topics = topics.len(), "reverted topics to the source");
    Ok(())
}

async fn append_topic(plan: &Plan<'_>, groups: &Groups) -> Result<Vec<RevertCursor>> {
    let (topic, mut cursors, mut records) = (plan.remote.topic, Vec::new(), 0);
    for (index, left) in (0..).zip(&plan.left) {
        let cuts =
            groups.of(topic).iter().filter(|p| p.partition.index == index).filter_map(|p| p.offset).collect();
        let cursor = Partition::new(&plan.remote, index, left.end).revert(&cuts).await?;
        records += span(topic.promoted_end(index).unwrap_or_default(), cursor.source);
        cursors.push(cursor);
    }
    if records < plan.records {
        let why = format!(
            "retention or compaction has removed {} during the revert",
            counted(plan.records - records, "record")
        );
        plan.remote.warn("RecordsDeleted", why).await;
    }
    report(plan.remote.run, topic, records).await;
    Ok(cursors)
}

async fn check_unwritten(plans: &[Plan<'_>]) -> Result<()> {
    for Plan { remote, left, .. } in plans {
        for (index, left) in (0..).zip(left) {
            let (partition, cuts) = (Partition::new(remote, index, left.end), cursor::Cuts::new());
            let found = remote.run.retry(|| append::locate(&partition, &cuts)).await?;
            found.map_err(|why| refused(format!("{}/{index} {why}", remote.name())))?;
        }
    }
    Ok(())
}

async fn report(run: &Run<'_>, topic: &JobTopic, records: u64) {
    run.report_topic(topic, v1::MirrorToolTopic { records, ..Default::default() }).await;
}

fn offsets_left(plans: &[Plan<'_>]) -> u64 {
    plans.iter().flat_map(|plan| &plan.left).map(|left| span(left.start, left.end)).sum()
}

async fn wait_until(run: &Run<'_>, deadline: Instant, why: String) -> Result<()> {
    if Instant::now() >= deadline {
        return Err(RequestError::new(ErrorCode::DeadlineExceeded, why));
    }
    run.wait(&why).await;
    Ok(())
}

async fn final_ends(run: &Run<'_>, topic: &JobTopic, wait: Duration) -> Result<Vec<Offset>> {
    let deadline = Instant::now() + wait;
    loop {
        match run.retry(|| run.job.final_ends(topic)).await? {
            Ok(ends) => return Ok(ends),
            Err(why) => wait_until(run, deadline, format!("topic {}: {why}", topic.record.name)).await?,
        }
    }
}

/// Waits for the local members, because one that has stopped without leaving stays for its session timeout.
async fn idle_groups(run: &Run<'_>, topics: &[&JobTopic], wait: Duration) -> Result<Groups> {
    let deadline = Instant::now() + wait;
    loop {
        let groups = Box::pin(Groups::read(run, topics)).await?;
        if let Some(group) = groups.active_at_source.first() {
            return Err(refused(format!("group {group} has members at the source; stop them")));
        }
        let Some(group) = groups.active_here.first() else { return Ok(groups) };
        wait_until(
            run,
            deadline,
            format!("group {group} has members or an open transaction here; stop them"),
        )
        .await?;
        tokio::time::sleep(run.timing.positions / 2).await;
    }
}
