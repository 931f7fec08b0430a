//! The section with what a user of each system would run: our libraries on Tidemill, and Kafka's clients on Kafka.

use std::{path::Path, process::Command};

use anyhow::Context;
use serde_json::{Value, json};

use super::{
    keyed::{Column, Write},
    sheet::{CPU, Figures, RATE, Sheet},
    turns::Turn,
};
use crate::{
    machine::{files, job::Job, process},
    outcome::as_f64,
};

pub(super) const METHOD: &str = "Our Go and Java libraries on Tidemill, and franz-go and Kafka's Java client on Kafka, each with \
    three brokers. The programs are those of `sdk/bench`: they keep their default settings, except that franz-go does not compress. One \
    process writes records with distinct keys and 200 bytes to 100 partitions at full speed, and another replays them in a consumer \
    group. The first third of the records warms each process up, and counts only for the servers' CPU. Tidemill's brokers restart before \
    the replay, so that it reads from the bookies; Kafka reads from the page cache. CPU is in seconds per million records.";

pub(super) const TURNS: &[Turn<'static>] = &[
    Turn { name: "go", compares_builds: true, compares_syncs: false, run: &go },
    Turn { name: "java", compares_builds: true, compares_syncs: false, run: &java },
];

fn go(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    write_and_replay(column, sheet, "go", &|built| Command::new(built.join("franz")))
}

fn java(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    write_and_replay(column, sheet, "java", &|built| {
        let mut java = Command::new("java");
        java.args(["-cp", &format!("{0}/java:{0}/java/*", built.display()), "KafkaBench"]);
        java
    })
}

/// `kafka_client` takes the folder in which the programs of Kafka's clients were built.
fn write_and_replay(
    column: &mut Column<'_>,
    sheet: &mut Sheet,
    language: &'static str,
    kafka_client: &dyn Fn(&Path) -> Command,
) -> anyhow::Result<()> {
    let mut build = Command::new("sdk/bench/build.sh");
    build.arg(language);
    let built = process::done(build)?;
    let programs = Path::new(built.lines().last().context("sdk/bench/build.sh printed no folder")?);
    let write = Write { topic: language, ..Write::full_speed(column.args.full_speed_records()) };
    let (topic, size, warmup) = (write.topic, write.record_bytes, write.records / 3);
    let records = write.records - warmup;
    column.create(write)?;
    for (phase, case) in [("publish", "Write"), ("consume", "Replay")] {
        if phase == "consume" {
            column.empty_caches()?;
            files::synced(&column.args.data)?;
        }
        let command = if let Some(members) = column.tidemill {
            let arguments = json!({
                "role": "bench", "phase": phase, "topic": topic, "group": topic, "warmup": warmup, "records": records, "size": size,
            });
            let mut program = Command::new(programs.join(language).join("run"));
            program.arg(arguments.to_string()).env("TIDEMILL_SERVER", members.grpc_address());
            program
        } else {
            let broker = column.running.address.split(',').next().unwrap_or_default();
            let mut program = kafka_client(&programs.join("kafka"));
            program.args([broker, phase, topic]).args([warmup, records, size].map(|n| n.to_string()));
            program
        };
        let figures = measure(column, command, write, phase);
        sheet.add(&format!("{case} in {language}"), column.name, figures)?;
    }
    Ok(())
}

fn measure(column: &Column<'_>, command: Command, write: Write, phase: &str) -> anyhow::Result<Figures> {
    let cpu = || process::cost(&column.running.servers).cpu_seconds;
    let before = cpu();
    let output = Job::spawn(command, write.time_limit())?.finish(|| false)?.json;
    let server_cpu = (cpu() - before) / as_f64(write.records) * 1e6;
    let (rate, client_cpu) = rate_and_cpu(&output, phase).with_context(|| format!("no rate in: {output}"))?;
    Ok(vec![(RATE, rate), (CPU, server_cpu), ("client CPU", client_cpu)])
}

/// Finds the event `rate` among a program's lines. Returns its records per second, and its microseconds of CPU for each.
fn rate_and_cpu(output: &str, phase: &str) -> Option<(f64, f64)> {
    let mut events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let rate = events.find(|event| event["event"] == "rate")?;
    rate[phase].as_f64().zip(rate["cpu_us"].as_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_of_the_phase_is_found_among_other_events() {
        let output =
            "{\"event\":\"ready\"}\n{\"event\":\"rate\",\"publish\":0,\"consume\":500,\"cpu_us\":1.5}\n";
        assert_eq!(rate_and_cpu(output, "consume"), Some((500.0, 1.5)));
        assert_eq!(rate_and_cpu("{\"event\":\"ready\"}\n", "consume"), None);
    }
}
