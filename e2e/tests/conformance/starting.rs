//! A program starts before its topic or queue exists, and again after an operator has changed it.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    history::{handled, stored},
    program::{Program, until},
    session::{Session, on_small_cluster},
};

const DAY_MS: &str = "86400000";

/// Starts a program with `wait_for_creation`.
fn start_waiting(session: &Session, mut arguments: Value) -> Result<Program> {
    arguments["wait_for_creation"] = json!(true);
    session.start(&arguments)
}

/// Runs the role `create` until it has succeeded.
fn create(session: &Session, arguments: &Value) -> Result<()> {
    let mut program = session.start(arguments)?;
    program.exits_with(0).with_context(|| arguments.to_string())?;
    ensure!(program.all("created").len() == 1, "{arguments}: {:?}", program.events());
    Ok(())
}

/// The number of partitions and the settings of a topic, and the settings of a queue.
fn definitions(session: &Session, topic: &str, queue: &str) -> Result<Value> {
    let topic = session.cli_json(&format!("topic describe {topic}"))?;
    let partitions = topic["partitions"].as_array().context("no partitions")?.len();
    let queue = session.cli_json(&format!("queue describe {queue}"))?;
    Ok(json!({"partitions": partitions, "topic": topic["config"], "queue": queue["settings"]}))
}

/// The worker has one handler, which always fails for the message 0. Without a backoff, that message would always be next.
fn work_past_a_bad_job(session: &Session, queue: &str, mut worker: Program) -> Result<()> {
    session.produce(queue, 0..4)?;
    worker.wait_for(3, "handled")?;
    worker.wait_for(3, "failed")?;
    worker.terminate()?;
    let mut good = handled(&worker)?;
    good.sort_unstable();
    let is_counted = (1..).zip(worker.all("failed")).all(|(count, event)| event.deliveries == count);
    ensure!(good == [1, 2, 3] && is_counted, "{:?}", worker.events());
    Ok(())
}

#[test]
fn programs_wait_for_creation_work_past_a_bad_job_and_start_after_an_alter() -> Result<()> {
    on_small_cluster(|session| {
        let (topic, queue) = (session.name("orders"), session.name("jobs"));
        // The group has another name, so that only the topic can put its name into the log.
        let group = session.name("billing");
        let mut consumer =
            start_waiting(session, json!({"role": "consume", "topics": [topic], "group": group}))?;
        let mut worker = start_waiting(
            session,
            json!({"role": "work", "queue": queue, "concurrency": 1, "fail_value": "0"}),
        )?;
        consumer.wait_for_log(&topic)?;
        worker.wait_for_log(&queue)?;
        session.cli(&format!("topic create {topic} --partitions 2 --config retention.ms={DAY_MS}"))?;
        session.cli(&format!("queue create {queue}"))?;
        session.produce(&topic, 0..5)?;
        consumer.wait_for(5, "handled")?;
        consumer.terminate()?;
        work_past_a_bad_job(session, &queue, worker)?;

        session
            .cli(&format!("topic alter {topic} --partitions 3 --config max.message.bytes=2097152 --yes"))?;
        session.cli(&format!("queue alter {queue} --backoff 1s"))?;
        let altered = definitions(session, &topic, &queue)?;
        let settings = json!({"retention.ms": DAY_MS});
        create(session, &json!({"role": "create", "topic": topic, "partitions": 2, "settings": settings}))?;
        create(session, &json!({"role": "create", "queue": queue}))?;
        let found = definitions(session, &topic, &queue)?;
        ensure!(found == altered, "{altered} became {found}");
        Ok(())
    })
}

#[test]
fn a_change_to_a_named_setting_is_accepted_only_with_keep_existing() -> Result<()> {
    on_small_cluster(|session| {
        let (topic, queue) = (session.name("orders"), session.name("jobs"));
        let requests = [
            (
                json!({"role": "create", "topic": topic, "partitions": 2, "settings": {"retention.ms": DAY_MS}}),
                "TOPIC_EXISTS",
            ),
            (
                json!({"role": "create", "queue": queue, "settings": {"queue.lease.ms": "45000"}}),
                "QUEUE_EXISTS",
            ),
        ];
        requests.iter().try_for_each(|(arguments, _)| create(session, arguments))?;
        let created = definitions(session, &topic, &queue)?;
        let named = json!([
            created["partitions"],
            created["topic"]["retention.ms"],
            created["queue"]["queue.lease.ms"]
        ]);
        ensure!(named == json!([2, DAY_MS, "45000"]), "{created}");

        session.cli(&format!("topic alter {topic} --retention 3d"))?;
        session.cli(&format!("queue alter {queue} --lease 5m"))?;
        let altered = definitions(session, &topic, &queue)?;
        for (mut arguments, code) in requests {
            session.start(&arguments)?.fails_with(code)?;
            arguments["keep_existing"] = json!(true);
            create(session, &arguments)?;
        }
        let found = definitions(session, &topic, &queue)?;
        ensure!(found == altered, "{altered} became {found}");
        Ok(())
    })
}

#[test]
fn a_program_waits_for_creation_only_on_request_and_stops_while_it_waits() -> Result<()> {
    on_small_cluster(|session| {
        let (missing, to, id) =
            (session.name("missing"), session.topic("copies", "")?, session.name("copier"));
        let transform =
            json!({"role": "transform", "from": missing, "to": to, "group": id, "transactional_id": id});
        for (arguments, code) in [
            (
                json!({"role": "consume", "topics": [missing], "group": session.name("billing")}),
                "UNKNOWN_TOPIC",
            ),
            (json!({"role": "work", "queue": missing}), "UNKNOWN_QUEUE"),
            (transform.clone(), "UNKNOWN_TOPIC"),
        ] {
            session.start(&arguments)?.fails_with(code)?;
            let mut waiting = start_waiting(session, arguments)?;
            waiting.wait_for_log(&missing)?;
            waiting.terminate()?;
        }

        let mut waiting = start_waiting(session, transform)?;
        waiting.wait_for_log(&missing)?;
        session.produce(&session.topic("missing", "")?, 0..3)?;
        until("the copies", || {
            waiting.poll()?;
            Ok(stored(session, &to)?.len() == 3)
        })?;
        waiting.terminate()
    })
}
