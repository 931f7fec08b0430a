//! The exactly-once helper is a consumer: a bad record holds up only its partition, and members can come and go.

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::{
    history::{by_key, stored},
    program::Program,
    session::{Session, on_small_cluster},
};

/// A group that copies one topic to another.
struct Copier<'a> {
    session: &'a Session,
    from: String,
    to: String,
    dead: String,
}

impl<'a> Copier<'a> {
    fn new(session: &'a Session, name: &str) -> Result<Self> {
        let to =
            session.topic(&format!("{name}-copies"), "--partitions 2 --config max.message.bytes=4096")?;
        let dead = session.topic(&format!("{name}-dead"), "")?;
        Ok(Self { session, from: session.topic(name, "--partitions 4")?, to, dead })
    }

    fn start(&self, mut arguments: Value) -> Result<Program> {
        arguments["role"] = json!("transform");
        arguments["from"] = json!(self.from);
        arguments["to"] = json!(self.to);
        arguments["group"] = json!(self.from);
        self.session.start(&arguments)
    }

    fn wait_for_lag(&self, lag: usize) -> Result<()> {
        let is_there = |group: &Value| {
            group["offsets"].as_array().is_some_and(|all| all.len() == 4) && group["lag"] == lag
        };
        self.session.described(&format!("group describe {}", self.from), is_there).map(drop)
    }

    /// Checks that each input has one copy, in the order of its key, except those that have one dead letter instead.
    fn check(&self, bad: &[usize]) -> Result<()> {
        let (mut inputs, copies) = (stored(self.session, &self.from)?, stored(self.session, &self.to)?);
        inputs.retain(|input| !bad.contains(&input.number));
        ensure!(by_key(&copies) == by_key(&inputs), "the copies are {:?}", by_key(&copies));
        let mut letters: Vec<usize> =
            stored(self.session, &self.dead)?.iter().map(|letter| letter.number).collect();
        letters.sort_unstable();
        ensure!(letters == bad, "the dead letters are {letters:?}");
        Ok(())
    }

    /// Creates the group, so that it can be described at once.
    fn produce(&self, count: usize) -> Result<()> {
        self.session.produce_in_turn(&self.from, 0..count, 4)?;
        self.session.cli(&format!("group reset {0} --topic {0} --to earliest --execute", self.from)).map(drop)
    }
}

#[test]
fn a_failing_record_holds_up_only_its_partition_and_becomes_one_dead_letter() -> Result<()> {
    on_small_cluster(|session| {
        let copier = Copier::new(session, "orders")?;
        copier.produce(40)?;
        // The record is the third of ten in its partition.
        let mut retrying = copier.start(json!({"fail_value": "9"}))?;
        copier.wait_for_lag(8)?;
        retrying.terminate()?;

        let limited = json!({"fail_value": "9", "dead_letter_topic": copier.dead, "give_up_after_ms": 1_000, "report_counters": true});
        let mut giving_up = copier.start(limited)?;
        copier.wait_for_lag(0)?;
        giving_up.terminate()?;
        let counters = giving_up.counters()?;
        ensure!((counters.published, counters.dead_letters) == (7, 1), "{counters:?}");
        copier.check(&[9])
    })
}

#[test]
fn a_refused_output_is_a_failure_of_its_record_and_a_missing_topic_is_not() -> Result<()> {
    on_small_cluster(|session| {
        let mut copier = Copier::new(session, "orders")?;
        copier.produce(40)?;
        let mut arguments = json!({
            "dead_letter_topic": copier.dead, "max_attempts": 3, "retry": true,
            "grow_value": "9", "grow_size": 5_000, "fail_value": "22", "reject": true,
        });
        let to = std::mem::replace(&mut copier.to, "missing".to_owned());
        copier.start(arguments.clone())?.fails_with("UNKNOWN_TOPIC")?;
        copier.to = to;

        arguments["concurrency"] = json!(4);
        let mut transform = copier.start(arguments)?;
        copier.wait_for_lag(0)?;
        transform.terminate()?;
        let refusals =
            transform.all("callback").into_iter().filter(|call| call.message.contains("refuses an output"));
        let attempts: Vec<usize> = refusals.map(|call| call.attempt).collect();
        ensure!(attempts == [1, 2, 3], "the error callback got the attempts {attempts:?}");
        copier.check(&[9, 22])
    })
}

#[test]
fn members_that_are_frozen_killed_and_stopped_write_each_output_once() -> Result<()> {
    const RECORDS: usize = 400;
    on_small_cluster(|session| {
        let copier = Copier::new(session, "orders")?;
        copier.produce(RECORDS)?;
        let describe = format!("group describe {}", copier.from);
        let start = |name: &str| {
            let mut arguments = json!({"name": name, "handler_ms": 25, "concurrency": 2});
            // A frozen process keeps its partitions for minutes, unless its instance is replaced.
            if name != "killed" {
                arguments["instance"] = json!("pod-0");
            }
            copier.start(arguments)
        };
        let has_partitions = |group: &Value, name: &str| {
            group["members"].as_array().into_iter().flatten().any(|member| {
                member["client"].as_str().is_some_and(|client| client.starts_with(name))
                    && member["assigned"].as_array().is_some_and(|assigned| !assigned.is_empty())
            })
        };
        let mut members = Vec::new();
        for name in ["frozen", "killed"] {
            members.push(start(name)?);
            session.described(&describe, |group| has_partitions(group, name))?;
        }
        members[0].signal(Signal::STOP)?;
        session.produce_in_turn(&copier.from, RECORDS..2 * RECORDS, 4)?;
        drop(members.pop());
        members.push(start("last")?);
        session.described(&describe, |group| has_partitions(group, "last"))?;
        members[0].signal(Signal::CONT)?;
        members[0].exits_with(1)?;
        copier.wait_for_lag(0)?;
        members[1].terminate()?;
        copier.check(&[])
    })
}
