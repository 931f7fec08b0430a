//! A group handles each record once and in order, while members come and go and handlers are slow or fail.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::{
    history::{check_exactly_once, handled, most_running, number},
    program::{Program, until},
    session::{Session, key_of, on_small_cluster},
};

/// A group whose members always have a backlog. It has the name of its topic.
struct BusyGroup<'a> {
    session: &'a Session,
    topic: String,
    /// The members' arguments, besides their role, topic and group.
    options: Value,
    produced: usize,
    running: Vec<Program>,
    stopped: Vec<Program>,
}

impl BusyGroup<'_> {
    /// More than a member handles in two seconds.
    const BACKLOG: usize = 200;

    fn add_member(&mut self) -> Result<()> {
        self.running.push(self.session.consume(&self.topic, self.options.clone())?);
        Ok(())
    }

    /// Sends SIGTERM to the oldest member.
    fn remove_member(&mut self) -> Result<()> {
        self.running[0].terminate()?;
        self.stopped.push(self.running.remove(0));
        Ok(())
    }

    /// Waits until every member has handled further records, and the members together some of each partition.
    fn wait_for_progress(&mut self, partitions: usize) -> Result<()> {
        let before: Vec<usize> = self.running.iter().map(|member| member.all("handled").len()).collect();
        until(&format!("{} members to make progress", before.len()), || {
            self.check_order()?;
            let done: usize = self.members().map(|member| member.all("handled").len()).sum();
            if self.produced < done + Self::BACKLOG {
                self.session.produce(&self.topic, self.produced..self.produced + Self::BACKLOG)?;
                self.produced += Self::BACKLOG;
            }
            let members = self.running.iter().zip(&before);
            let new: Vec<_> =
                members.map(|(member, before)| member.all("handled").split_off(*before)).collect();
            let active: BTreeSet<u32> = new.iter().flatten().map(|event| event.partition).collect();
            Ok(active.len() == partitions && new.iter().all(|events| events.len() >= 10))
        })
    }

    fn members(&self) -> impl Iterator<Item = &Program> {
        self.running.iter().chain(&self.stopped)
    }

    /// Checks the order across members without a common clock: if a record was handled before this read of the members' outputs,
    /// the read must find the previous record of its partition.
    fn check_order(&mut self) -> Result<()> {
        let places = |group: &Self| -> BTreeSet<(u32, i64)> {
            group
                .members()
                .flat_map(|member| member.all("handled"))
                .map(|e| (e.partition, e.offset))
                .collect()
        };
        let earlier = places(self);
        self.running.iter_mut().try_for_each(|member| member.poll().map(drop))?;
        let now = places(self);
        let early = earlier
            .iter()
            .find(|(partition, offset)| *offset > 0 && !now.contains(&(*partition, offset - 1)));
        ensure!(
            early.is_none(),
            "the partition and offset {early:?} were handled before the previous record"
        );
        Ok(())
    }
}

/// Grows a busy group from one member to `size`, stops them one by one, and checks that each record was handled once.
fn scale_out_and_in(session: &Session, size: usize, options: Value) -> Result<Vec<Program>> {
    const PARTITIONS: usize = 3;
    let topic = session.topic("orders", &format!("--partitions {PARTITIONS}"))?;
    let mut group =
        BusyGroup { session, topic, options, produced: 0, running: Vec::new(), stopped: Vec::new() };
    group.add_member()?;
    group.wait_for_progress(PARTITIONS)?;
    (1..size).try_for_each(|_| group.add_member())?;
    while !group.running.is_empty() {
        group.wait_for_progress(PARTITIONS)?;
        group.remove_member()?;
    }
    check_exactly_once(session, &group.topic, &group.stopped, group.produced)?;
    Ok(group.stopped)
}

#[test]
fn scaling_out_and_in_repeats_nothing() -> Result<()> {
    on_small_cluster(|session| scale_out_and_in(session, 3, json!({"handler_ms": 20})).map(drop))
}

#[test]
fn a_rebalance_amid_concurrent_lists_repeats_nothing() -> Result<()> {
    on_small_cluster(|session| {
        let options = json!({"handler_ms": 100, "concurrency": 2, "batch_size": 5, "report_starts": true});
        for member in scale_out_and_in(session, 2, options)? {
            let lengths: BTreeSet<usize> = member.all("batch").iter().map(|list| list.count).collect();
            ensure!(
                !lengths.contains(&0) && lengths.last() == Some(&5),
                "the lists had the lengths {lengths:?}"
            );
            ensure!(most_running(&member)? <= 2, "more than 2 handlers ran at once");
        }
        Ok(())
    })
}

#[test]
fn a_rebalance_amid_concurrent_handlers_repeats_nothing() -> Result<()> {
    on_small_cluster(|session| {
        let options = json!({"handler_ms": 40, "concurrency": 3, "report_starts": true});
        let first = scale_out_and_in(session, 3, options)?.remove(0);
        let most = most_running(&first)?;
        ensure!((2..=3).contains(&most), "{most} handlers ran at once");
        Ok(())
    })
}

/// The broker's default revoke timeout is 10 seconds, which the library must raise.
#[test]
fn a_slow_handler_keeps_its_partition_and_finishes_after_sigterm() -> Result<()> {
    on_small_cluster(|session| {
        let topic = session.topic("orders", "--partitions 2")?;
        for number in 0..2 {
            let record = format!("{}:{number}\n", key_of(number));
            session.cli_with_input(
                &format!("produce {topic} --partition {number} --key-separator :"),
                &record,
            )?;
        }
        let arguments = json!({"role": "consume", "topics": [topic], "group": topic, "handler_ms": 16_000});
        let mut first = session.start(&arguments)?;
        first.wait_for(1, "ready")?;
        until("the first member to join", || {
            first.poll()?;
            let is_listed = session.cli("group list -o name")?.lines().any(|name| name == topic);
            Ok(is_listed && session.cli_json(&format!("group describe {topic}"))?["members"][0].is_object())
        })?;
        let mut members = [first, session.start(&arguments)?];
        members[1].wait_for(1, "ready")?;
        // One record is then done, and the handler has started on the other one or is about to.
        until("a record to be handled", || {
            members.iter_mut().try_fold(false, |found, m| Ok(found | !m.poll()?.all("handled").is_empty()))
        })?;
        members.iter().try_for_each(|member| member.signal(Signal::TERM))?;
        members.iter_mut().try_for_each(|member| member.exits_with(0))?;
        check_exactly_once(session, &topic, &members, 2)
    })
}

#[test]
fn a_handler_that_throws_is_retried_in_place_unless_the_caller_skips() -> Result<()> {
    on_small_cluster(|session| {
        let topic = session.topic("orders", "")?;
        session.produce(&topic, 0..5)?;
        let mut retrying = session
            .start(&json!({"role": "consume", "topics": [topic], "group": topic, "fail_value": "2", "fail_times": 3}))?;
        retrying.wait_for(5, "handled")?;
        retrying.terminate()?;
        let calls = retrying.events()[1..].iter().map(|event| Ok((event.event.as_str(), number(event)?)));
        let calls = calls.collect::<Result<Vec<_>>>()?;
        let (ok, failed) = (|number| ("handled", number), ("failed", 2));
        ensure!(calls == [ok(0), ok(1), failed, failed, failed, ok(2), ok(3), ok(4)], "{calls:?}");
        check_exactly_once(session, &topic, &[retrying], 5)?;

        // The group resumes after the first five records.
        session.produce(&topic, 5..8)?;
        let mut skipping = session.start(
            &json!({"role": "consume", "topics": [topic], "group": topic, "fail_value": "6", "skip": true}),
        )?;
        skipping.wait_for(2, "handled")?;
        skipping.terminate()?;
        ensure!(
            handled(&skipping)? == [5, 7] && skipping.all("failed").len() == 1,
            "{:?}",
            skipping.events()
        );
        let left = session.cli(&format!("consume {topic} --group {topic} --until-end"))?;
        ensure!(left.is_empty(), "not committed: {left}");
        Ok(())
    })
}
