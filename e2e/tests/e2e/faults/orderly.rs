//! `tidemill up` is asked to end while records are written and read: nobody is told anything that is not so, and the next start has
//! nothing to clean up.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tidemill_e2e::{Cluster, Options, program, tidemill};

use super::LIMIT;

const PARTITIONS: u32 = 8;

/// A command that goes on by itself, with its output in files; it is killed with the test.
struct Running {
    child: Child,
    name: String,
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended by itself.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Running {
    fn start(cluster: &Cluster, name: &str, args: &[&str], input: Stdio) -> Result<Self> {
        let file = |kind| File::create(cluster.root().join(format!("{name}.{kind}")));
        let child = program()?
            .args(args)
            .arg(format!("--server={}", cluster.server()))
            .stdin(input)
            .stdout(file("out")?)
            .stderr(file("err")?)
            .spawn()?;
        Ok(Self { child, name: name.to_owned() })
    }

    fn printed(&self, cluster: &Cluster, kind: &str) -> Result<String> {
        Ok(fs::read_to_string(cluster.root().join(format!("{}.{kind}", self.name)))?)
    }

    fn signal(&self) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::TERM)?)
    }

    fn code(&mut self) -> Result<Option<i32>> {
        let end = Instant::now() + LIMIT;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status.code());
            }
            ensure!(Instant::now() < end, "{} does not end", self.name);
            thread::park_timeout(Duration::from_millis(5));
        }
    }
}

fn until(what: &str, mut so: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !so()? {
        ensure!(Instant::now() < end, "{what}");
        thread::park_timeout(Duration::from_millis(5));
    }
    Ok(())
}

/// The numbers in front of the words of the producer's account.
fn counts(report: &str) -> Result<[usize; 3]> {
    let number = |word: &str| {
        let before = report.split(word).next().unwrap_or_default();
        before.rsplit(' ').next().unwrap_or_default().parse().with_context(|| format!("{word} in {report}"))
    };
    Ok([number(" records acknowledged")?, number(" not written")?, number(" of unknown outcome")?])
}

fn ends_in_order(processes: bool) -> Result<()> {
    let mut cluster = Cluster::start(Options { processes, ..Options::default() })?;
    let server = format!("--server={}", cluster.server());
    let partitions = format!("--partitions={PARTITIONS}");
    tidemill(&["topic", "create", "t", &partitions, &server], b"", LIMIT)?.ok()?;

    let args = ["produce", "t", "--delivery-timeout=4s", "--rate=20000", "--linger=1ms"];
    let mut producing = Running::start(&cluster, "produce", &args, Stdio::piped())?;
    let mut input = producing.child.stdin.take().context("stdin")?;
    // It ends with the producer, which takes no more once a record was not delivered.
    let feeding = thread::spawn(move || (0..u32::MAX).try_for_each(|n| writeln!(input, "{n}")));
    let mut reading = Running::start(&cluster, "consume", &["consume", "t"], Stdio::null())?;
    until("nothing is read", || Ok(reading.printed(&cluster, "out")?.lines().count() > 5_000))?;

    let code = cluster.end(LIMIT)?;
    ensure!(code == Some(0), "tidemill up ended with {code:?}\n{}", cluster.logs());
    // The members hand over, close their ledgers and seal their segments. Having to kill one is logged as an error.
    let errors: Vec<_> = cluster.warnings().into_iter().filter(|l| l.contains(" ERROR ")).collect();
    ensure!(errors.is_empty(), "{errors:#?}");
    let code = producing.code()?;
    let report = producing.printed(&cluster, "err")?;
    ensure!(code == Some(1) || code == Some(5), "{code:?}: {report}");
    ensure!(feeding.join().is_ok_and(|fed| fed.is_err()), "the input was taken to its end");
    let [acked, not_written, unknown] =
        counts(report.lines().find(|l| l.starts_with("error: ")).context("no report")?)?;
    ensure!(acked > 5_000 && not_written + unknown > 0, "{report}");

    let before = cluster.warnings().len();
    cluster.up()?;
    let read = tidemill(&["consume", "t", "--until-end", "-o=%p %v", &server], b"", LIMIT)?.ok()?.stdout;
    let mut last = BTreeMap::new();
    for line in read.lines() {
        let (partition, value) = line.split_once(' ').context("a partition and a value")?;
        let value: u64 = value.parse()?;
        let earlier = last.insert(partition.to_owned(), value);
        ensure!(earlier.is_none_or(|e| e < value), "partition {partition}: {value} behind {earlier:?}");
    }
    let there = read.lines().count();
    ensure!((acked..=acked + unknown).contains(&there), "{there} records are there; {report}");

    // The reader saw nothing of it but a pause.
    until("the reader stands still", || Ok(reading.printed(&cluster, "out")?.lines().count() >= there))?;
    reading.signal()?;
    let code = reading.code()?;
    ensure!(code == Some(130), "{code:?}: {}", reading.printed(&cluster, "err")?);
    let sorted = |text: &str| -> Result<Vec<u64>> {
        let mut all = text.lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        all.sort_unstable();
        Ok(all)
    };
    let values: String =
        read.lines().filter_map(|l| l.split_once(' ')).map(|(_, v)| format!("{v}\n")).collect();
    ensure!(sorted(&reading.printed(&cluster, "out")?)? == sorted(&values)?, "the reader saw other records");

    let mut warnings = cluster.warnings().split_off(before);
    // These depend on the machine that runs the test.
    warnings.retain(|line| !line.contains("use ext4 or XFS"));
    ensure!(warnings.len() < PARTITIONS as usize, "{warnings:#?}");
    cluster.stop()
}

#[test]
fn a_cluster_of_processes_ends_in_the_middle_of_everything() -> Result<()> {
    ends_in_order(true)
}

#[test]
fn a_cluster_in_one_process_ends_in_the_middle_of_everything() -> Result<()> {
    ends_in_order(false)
}
