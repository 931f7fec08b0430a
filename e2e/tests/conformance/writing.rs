//! Success means that a write is done: returned writes, unobserved failures, idempotency keys and atomic publishes.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::{
    history::stored,
    program::Program,
    session::{Session, on_small_cluster},
};

/// Runs the role `publish` for `lines` to its end.
fn publish(session: &Session, mut arguments: Value, lines: &[Value]) -> Result<Program> {
    arguments["role"] = json!("publish");
    let mut program = session.start(&arguments)?;
    for line in lines {
        program.write(&format!("{line}\n"))?;
    }
    program.finish()?;
    Ok(program)
}

fn line(id: usize, size: usize) -> Value {
    json!({"id": id, "key": id.to_string(), "value": id.to_string(), "size": size})
}

fn outcomes(program: &Program) -> Vec<&str> {
    program.all("result").iter().map(|result| result.outcome.as_str()).collect()
}

#[test]
fn a_write_that_fails_is_neither_committed_past_nor_lost_in_silence() -> Result<()> {
    on_small_cluster(|session| {
        let (from, to) =
            (session.topic("orders", "")?, session.topic("copies", "--config max.message.bytes=1024")?);
        let lines = [line(0, 10), line(1, 2_000), line(2, 10)];
        publish(session, json!({"topic": from, "partition": 0}), &lines)?;
        let mut forwarder = session.consume(&from, json!({"forward_to": to}))?;
        forwarder.wait_for_log("max.message.bytes")?;
        forwarder.terminate()?;
        let left: Vec<usize> =
            stored(session, &format!("{from} --group {from}"))?.iter().map(|r| r.number).collect();
        ensure!(left == [1, 2], "the group has yet to read {left:?}");

        let careless = publish(session, json!({"topic": to, "unobserved": true}), &lines)?;
        ensure!(careless.all("closed").iter().map(|closed| closed.ok).eq([false]), "{:?}", careless.events());
        Ok(())
    })
}

#[test]
fn an_idempotency_key_writes_once_and_an_atomic_publish_all_or_nothing() -> Result<()> {
    on_small_cluster(|session| {
        let topic = session.topic("orders", "--partitions 3 --config max.message.bytes=1024")?;
        let mut keyed = line(0, 10);
        keyed["idempotency_key"] = json!("request-1");
        for _ in 0..2 {
            let program = publish(session, json!({"topic": topic}), std::slice::from_ref(&keyed))?;
            ensure!(outcomes(&program) == ["written"], "{:?}", program.events());
        }
        for (size, outcome) in [(2_000, "not_written"), (10, "written")] {
            let lines = [line(1, 10), line(2, 10), line(3, size)];
            let program = publish(session, json!({"topic": topic, "atomic": true}), &lines)?;
            ensure!(outcomes(&program) == [outcome; 3], "{:?}", program.events());
        }
        let mut numbers: Vec<usize> = stored(session, &topic)?.iter().map(|record| record.number).collect();
        numbers.sort_unstable();
        ensure!(numbers == [0, 1, 2, 3], "the topic has {numbers:?}");
        Ok(())
    })
}
