//! Running commands whose topic grows, or is deleted and created again.

use std::{
    fs::{self, File},
    io::{Read, Write},
    path::PathBuf,
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tidemill_e2e::{Cluster, Options, program, tidemill};

const LIMIT: Duration = Duration::from_secs(90);

fn start() -> Result<Cluster> {
    Cluster::start(Options { processes: false, ..Options::default() })
}

/// Runs a command whose arguments contain no spaces, and returns its output.
fn cli(cluster: &Cluster, line: &str, input: &str) -> Result<String> {
    let line = format!("{line} --server={}", cluster.server());
    Ok(tidemill(&line.split(' ').collect::<Vec<_>>(), input.as_bytes(), LIMIT)?.ok()?.stdout)
}

fn recreate(cluster: &Cluster, topic: &str) -> Result<()> {
    cli(cluster, &format!("topic delete {topic}"), "")?;
    cli(cluster, &format!("topic create {topic}"), "").map(drop)
}

fn wait_until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !holds()? {
        ensure!(Instant::now() < end, "{what} did not happen within {LIMIT:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// A command in the background, which is killed when dropped.
struct Running {
    child: Child,
    stderr: PathBuf,
}

impl Running {
    fn start(cluster: &Cluster, line: &str) -> Result<Self> {
        let stderr = cluster.root().join(uuid::Uuid::new_v4().to_string());
        let mut command = program()?;
        command.args(line.split(' ')).arg(format!("--server={}", cluster.server()));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(&stderr)?);
        Ok(Self { child: command.spawn()?, stderr })
    }

    fn write(&mut self, line: &str) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_mut().context("stdin")?, "{line}")?)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Ends the input, and returns the exit code, the rest of the output and the messages.
    fn finish(mut self) -> Result<(Option<i32>, String, String)> {
        drop(self.child.stdin.take());
        let mut stdout = self.child.stdout.take().context("stdout")?;
        let reader = std::thread::spawn(move || std::io::read_to_string(&mut stdout));
        wait_until("the exit", || Ok(self.child.try_wait()?.is_some()))?;
        let output = reader.join().ok().context("the reader panicked")??;
        Ok((self.child.wait()?.code(), output, fs::read_to_string(&self.stderr)?))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

#[test]
fn a_member_that_began_at_the_end_reads_a_recreated_topic_from_the_start() -> Result<()> {
    let mut cluster = start()?;
    cli(&cluster, "topic create t", "")?;
    cli(&cluster, "produce t", "skipped\n")?;
    cli(&cluster, "consume t --group g --from latest --until-end", "")?;
    let mut member = Running::start(&cluster, "consume t --group g --from latest --max 3")?;
    cli(&cluster, "produce t", "old\n")?;
    let mut first = [0; 4];
    member.child.stdout.as_mut().context("stdout")?.read_exact(&mut first)?;
    assert_eq!(&first, b"old\n");
    wait_until("the commit", || {
        Ok(cli(&cluster, "group describe g -o json", "")?.replace(' ', "").contains("\"committed\":2"))
    })?;

    member.signal(Signal::STOP)?;
    recreate(&cluster, "t")?;
    cli(&cluster, "produce t", "a\nb\n")?;
    member.signal(Signal::CONT)?;
    let (code, output, messages) = member.finish()?;
    assert_eq!((code, output.as_str()), (Some(0), "a\nb\n"), "{messages}");
    assert_eq!(messages.matches("deleted and re-created").count(), 1, "{messages}");
    cluster.stop()
}

#[test]
fn reading_to_the_end_of_a_recreated_topic_fails() -> Result<()> {
    let mut cluster = start()?;
    cli(&cluster, "topic create t", "")?;
    // More than a consumer buffers while its output is blocked.
    cli(&cluster, "produce t", &("x".repeat(500_000) + "\n").repeat(60))?;
    let mut readers = Vec::new();
    for line in ["consume t --until-end", "consume t --until-end --group g"] {
        let mut reader = Running::start(&cluster, line)?;
        reader.child.stdout.as_mut().context("stdout")?.read_exact(&mut [0])?;
        readers.push(reader);
    }
    recreate(&cluster, "t")?;
    for reader in readers {
        let (code, _, messages) = reader.finish()?;
        ensure!(code == Some(3) && messages.contains("UNKNOWN_TOPIC"), "{code:?}: {messages}");
    }
    cluster.stop()
}

#[test]
fn a_transaction_does_not_commit_half_of_its_input_to_a_recreated_topic() -> Result<()> {
    let mut cluster = start()?;
    cli(&cluster, "topic create t", "")?;
    let all = || cli(&cluster, "consume t --until-end --isolation read_uncommitted", "");
    let mut producer = Running::start(&cluster, "produce t --transactional-id p --transaction-timeout 15m")?;
    producer.write("old")?;
    wait_until("the first record", || Ok(all()? == "old\n"))?;
    recreate(&cluster, "t")?;
    // An idle producer notices the change by itself, so the next record reaches the new topic.
    wait_until("the warning", || Ok(fs::read_to_string(&producer.stderr)?.contains("re-created")))?;
    producer.write("new")?;
    let (code, _, messages) = producer.finish()?;
    ensure!(code == Some(3) && messages.contains("re-created; the transaction was aborted"), "{messages}");
    assert_eq!(cli(&cluster, "consume t --until-end", "")?, "");
    cluster.stop()
}

#[test]
fn a_running_copy_places_keys_like_a_producer_after_its_target_grows() -> Result<()> {
    let mut cluster = start()?;
    for line in ["topic create source", "topic create target", "topic create direct --partitions 3"] {
        cli(&cluster, line, "")?;
    }
    let keys = |value: usize| (0..12).map(|key| format!("k{key}:{value}\n")).collect::<String>();
    // The keys and partitions of the records with this value, once all have arrived.
    let places = |topic: &str, value: usize| -> Result<Vec<String>> {
        let (prefix, mut found) = (format!("{value},"), Vec::new());
        wait_until("the records", || {
            let all = cli(&cluster, &format!("consume {topic} --until-end -o %v,%k,%p"), "")?;
            found = all.lines().filter_map(|line| line.strip_prefix(&prefix)).map(str::to_owned).collect();
            Ok(found.len() == 12)
        })?;
        found.sort();
        Ok(found)
    };
    cli(&cluster, "produce direct --key-separator :", &keys(0))?;
    let expected = places("direct", 0)?;

    let copy = Running::start(&cluster, "copy source target --group g --transactional-id c")?;
    let mut round = 0;
    let mut copied = || {
        round += 1;
        cli(&cluster, "produce source --key-separator :", &keys(round))?;
        places("target", round)
    };
    ensure!(copied()? != expected);
    cli(&cluster, "topic alter target --partitions 3", "")?;
    wait_until("the new placement", || Ok(copied()? == expected))?;
    drop(copy);
    cluster.stop()
}
