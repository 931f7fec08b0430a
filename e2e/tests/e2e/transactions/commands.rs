//! `produce --transactional-id`, `consume --isolation`, `transaction`, `copy` and `verify --transactions`.

use std::{io::Write, process::Stdio};

use anyhow::Context;
use serde_json::Value;
use tidemill_e2e::{Options, program};

use super::*;

fn start() -> Result<Cluster> {
    Cluster::start(Options { processes: false, ..Options::default() })
}

fn spawn(cluster: &Cluster, line: &str) -> Result<Process> {
    let mut command = program()?;
    command.args(line.split(' ')).arg(format!("--server={}", cluster.server()));
    Ok(Process(command.stdin(Stdio::piped()).spawn()?))
}

fn json(cluster: &Cluster, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&run(cluster, line, "")?.ok()?.stdout)?)
}

fn uncommitted(cluster: &Cluster, topic: &str) -> Result<Vec<String>> {
    lines(cluster, &format!("consume {topic} --until-end --isolation read_uncommitted"))
}

/// Starts a producer, and waits until `value` is in its open transaction.
fn open_transaction(cluster: &Cluster, value: &str) -> Result<Process> {
    let mut producer = spawn(cluster, "produce t --transactional-id p --transaction-timeout 15m")?;
    writeln!(producer.0.stdin.as_mut().context("its input")?, "{value}")?;
    wait_until("the write", || Ok(uncommitted(cluster, "t")?.iter().any(|line| line == value)))?;
    Ok(producer)
}

#[test]
fn truncation_and_resets_fail_instead_of_stopping_at_an_open_transaction() -> Result<()> {
    let mut cluster = start()?;
    run(&cluster, "topic create t --partitions 1", "")?.ok()?;
    run(&cluster, "produce t", "early\n")?.ok()?;
    let _producer = open_transaction(&cluster, "pending")?;
    run(&cluster, "produce t", "late\n")?.ok()?;
    let commands = [
        "group reset g --topic t --to 3 --execute",
        "group reset g --topic t --to 2100-01-01T00:00:00Z --execute",
        "topic truncate t --before 2100-01-01T00:00:00Z --yes",
        "topic truncate t --before latest --yes",
    ];
    let server = &*format!("--server={}", cluster.server());
    // Each waits for a few seconds.
    let results = std::thread::scope(|scope| {
        commands
            .map(|line| {
                scope
                    .spawn(move || tidemill(&line.split(' ').chain([server]).collect::<Vec<_>>(), b"", LIMIT))
            })
            .map(|thread| thread.join().unwrap())
    });
    for (line, result) in commands.iter().zip(results) {
        let result = result?;
        ensure!(result.code == Some(4) && result.stderr.contains("transaction list"), "{line}: {result:?}");
    }
    assert_eq!(uncommitted(&cluster, "t")?, ["early", "late", "pending"]);
    run(&cluster, "group reset g --topic t --to 1 --execute", "")?.ok()?;
    run(&cluster, "transaction abort p", "")?.ok()?;
    run(&cluster, "topic truncate t --before latest", "")?.ok()?;
    ensure!(uncommitted(&cluster, "t")?.is_empty());
    cluster.stop()
}

#[test]
fn produce_commits_at_the_end_of_its_input_and_never_otherwise() -> Result<()> {
    let mut cluster = start()?;
    run(&cluster, "topic create t --partitions 3", "")?.ok()?;
    let bad =
        run(&cluster, "produce t --transactional-id p --key-separator :", "a:bad-line\nno separator\n")?;
    ensure!(
        bad.code == Some(2) && bad.stderr.contains("line 2") && bad.stderr.contains("aborted"),
        "{bad:?}"
    );
    for (flags, input) in [("", "whole\ncut"), (" --delimiter ;", "whole;cut")] {
        let cut = run(&cluster, &format!("produce t --transactional-id p{flags}"), input)?;
        ensure!(cut.code != Some(0) && cut.stderr.contains("in the middle of a record"), "{cut:?}");
    }

    let mut producer = open_transaction(&cluster, "interrupted")?;
    let open = json(&cluster, "transaction describe p -o json")?;
    ensure!(open["state"] == "ongoing" && open["partitions"][0]["topic"] == "t", "{open}");
    ensure!(lines(&cluster, "transaction list -o name")? == ["p"]);
    producer.signal(Signal::TERM)?;
    ensure!(producer.exit_code()? == Some(130));
    ensure!(lines(&cluster, "transaction abort p")? == ["p has no open transaction"]);

    let mut producer = open_transaction(&cluster, "terminated")?;
    ensure!(lines(&cluster, "transaction abort p")? == ["p aborted"]);
    drop(producer.0.stdin.take());
    ensure!(producer.exit_code()? == Some(4));

    let mut zombie = open_transaction(&cluster, "fenced")?;
    run(&cluster, "produce t --transactional-id p --key-separator :", "a:1\nb:2\nc:3\n")?.ok()?;
    drop(zombie.0.stdin.take());
    ensure!(zombie.exit_code()? == Some(4));

    wait_until("the markers", || {
        Ok(json(&cluster, "transaction describe p -o json")?["state"] == "complete-commit")
    })?;
    ensure!(lines(&cluster, "consume t --until-end --group g")? == ["1", "2", "3"]);
    let group = json(&cluster, "group describe g -o json")?;
    ensure!(group["lag"] == 0, "markers and aborted records count as lag: {group}");
    ensure!(run(&cluster, "transaction describe nobody", "")?.code == Some(3));

    let report =
        json(&cluster, "admin verify --transactions --duration 2s --producers 2 --partitions 4 --json")?;
    ensure!(report["transactions"]["committed"].as_u64() > Some(0), "{report}");
    cluster.stop()
}

#[test]
fn a_restarted_copy_takes_over_from_a_frozen_one_and_copies_each_record_once() -> Result<()> {
    let mut cluster = start()?;
    for topic in ["source", "target"] {
        run(&cluster, &format!("topic create {topic} --partitions 4"), "")?.ok()?;
    }
    let input =
        |range: std::ops::Range<u32>| range.map(|n| format!("key-{}:{n}\n", n % 40)).collect::<String>();
    let copy = "copy source target --group g --transactional-id c";
    run(&cluster, "produce source --key-separator : --header h=1", &input(0..1_000))?.ok()?;
    run(&cluster, &format!("{copy} --until-end"), "")?.ok()?;
    run(&cluster, "produce source --key-separator : --transactional-id p", &input(1_000..2_000))?.ok()?;

    // Only a takeover ends this transaction before the test's limit.
    let mut frozen = spawn(&cluster, &format!("{copy} --commit-interval 10m --transaction-timeout 15m"))?;
    wait_until("the uncommitted copies", || Ok(uncommitted(&cluster, "target")?.len() >= 2_000))?;
    frozen.signal(Signal::STOP)?;
    run(&cluster, &format!("{copy} --until-end"), "")?.ok()?;
    frozen.signal(Signal::CONT)?;
    ensure!(frozen.exit_code()? == Some(4), "the replaced process must stop by itself");

    let content = |topic: &str| lines(&cluster, &format!("consume {topic} --until-end -o %p,%k,%v,%h,%T"));
    let source = content("source")?;
    ensure!(source.len() == 2_000);
    wait_until("the markers", || Ok(content("target")?.len() >= source.len()))?;
    ensure!(content("target")? == source);
    ensure!(run(&cluster, "copy source source --group g --transactional-id c", "")?.code == Some(2));
    ensure!(run(&cluster, "copy source missing --group g --transactional-id c", "")?.code == Some(3));
    cluster.stop()
}

#[test]
fn a_dump_of_the_bucket_has_only_committed_records() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = dir.path().to_str().context("a folder")?;
    let set = vec!["broker.offload-catalog-ms=500ms".to_owned(), "broker.internal-partitions=4".to_owned()];
    let options = Options { processes: false, set, ..Options::default() };
    let mut cluster = Cluster::with_args(options, &["--offload", bucket], &[])?;
    run(&cluster, "topic create t --partitions 1", "")?.ok()?;
    run(&cluster, "produce t", "before\n")?.ok()?;
    let _fenced = open_transaction(&cluster, "aborted")?;
    // Its marker is in the next ledger.
    run(&cluster, "topic offload t --wait", "")?.ok()?;
    run(&cluster, "produce t --transactional-id p", "committed\n")?.ok()?;
    let _open = open_transaction(&cluster, "open")?;
    run(&cluster, "produce t", "after\n")?.ok()?;
    run(&cluster, "topic offload t --wait", "")?.ok()?;

    let dump = |flags: &[&str]| -> Result<Vec<Value>> {
        let printed = tidemill(&[&["offload", "inspect", bucket, "--records"], flags].concat(), &[], LIMIT)?;
        printed
            .ok()?
            .stdout
            .lines()
            .map(|line| Ok(serde_json::from_str::<Value>(line)?["value"].take()))
            .collect()
    };
    assert_eq!(dump(&[])?, ["before", "committed", "after"]);
    assert_eq!(dump(&["--uncommitted"])?, ["before", "aborted", "committed", "open", "after"]);
    cluster.stop()
}
