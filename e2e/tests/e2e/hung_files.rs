//! Logs that nobody reads and files that hang stop neither data nor changes.

use std::{
    fs,
    io::{self, BufRead, BufReader},
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tidemill_e2e::{Cluster, Options, free, get, program, security::SecureCluster, tidemill};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(90);

fn until(what: &str, mut is_so: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !is_so()? {
        ensure!(Instant::now() < end, "timed out until {what}");
        std::thread::park_timeout(Duration::from_millis(100));
    }
    Ok(())
}

fn make_pipe(path: &Path) -> Result<()> {
    ensure!(Command::new("mkfifo").arg(path).status()?.success());
    Ok(())
}

fn run(server: SocketAddr, line: &str, input: &str) -> Result<String> {
    let server = format!("--server={server}");
    let args: Vec<&str> = line.split(' ').chain([server.as_str()]).collect();
    Ok(tidemill(&args, input.as_bytes(), LIMIT)?.ok()?.stdout)
}

/// The messages of the warnings about logs. None of them may count as a problem.
fn log_warnings(server: SocketAddr) -> Result<Vec<String>> {
    let done = tidemill(&["cluster", "health", "-o", "json", &format!("--server={server}")], b"", LIMIT)?;
    let health: Value = serde_json::from_str(&done.stdout)?;
    ensure!(!health["problems"].to_string().contains("LogBehind"), "{health}");
    let warnings = health["warnings"].as_array().into_iter().flatten();
    Ok(warnings.filter(|w| w["reason"] == "LogBehind").map(|w| w["message"].to_string()).collect())
}

struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

#[test]
fn a_standard_error_that_nobody_reads_stops_nothing() -> Result<()> {
    let (folder, server, http) = (tempfile::tempdir()?, free()?, free()?);
    let (reader, writer) = io::pipe()?;
    let mut up = program()?;
    up.args(["up", "-v", "--bookies=1", "--kafka=off", "--sqs=off", "--amqp=off", "--schema-registry=off"])
        .args([format!("--listen={server}"), format!("--http={http}")])
        .arg("--set=broker.internal-partitions=1")
        .current_dir(folder.path())
        .env("TIDEMILL_LOG", "trace")
        .stdin(Stdio::null())
        .stderr(writer);
    let mut process = Killed(up.spawn()?);
    drop(up);
    until("it is ready", || Ok(matches!(get(http, "/readyz"), Ok((200, _)))))?;
    let mut topics = 0;
    until("lines are dropped", || {
        topics += 1;
        run(server, &format!("topic create t{topics}"), "")?;
        Ok(!get(http, "/metrics")?.1.contains("tidemill_log_dropped_lines_total 0\n"))
    })?;
    run(server, "topic create last", "")?;
    run(server, "produce last", "a\n")?;
    assert_eq!(run(server, "consume last --until-end", "")?, "a\n");
    ensure!(!log_warnings(server)?.is_empty());

    let mut lines = BufReader::new(reader).lines();
    for expected in ["lines are missing from standard error missing=", "resource=\"topic:last\""] {
        ensure!(lines.by_ref().map_while(Result::ok).any(|line| line.contains(expected)), "{expected}");
    }
    // The pipe fills again.
    kill_process(Pid::from_child(&process.0), Signal::TERM)?;
    until("it exits", || Ok(process.0.try_wait()?.is_some()))?;
    assert_eq!(process.0.wait()?.code(), Some(0));
    Ok(())
}

#[test]
fn health_names_every_member_whose_audit_file_takes_no_lines() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let pipe = folder.path().join("audit");
    make_pipe(&pipe)?;
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let mut both_ends = fs::File::options().read(true).write(true).custom_flags(nonblocking).open(&pipe)?;
    while io::Write::write(&mut both_ends, b"\n").is_ok() {}
    let options = Options { bookies: 1, brokers: 2, metas: 1, processes: true, ..Options::default() };
    let cluster = Cluster::with_args(options, &[&format!("--audit-log-file={}", pipe.display())], &[])?;
    let other = SocketAddr::from(([127, 0, 0, 1], cluster.port("broker-1")?));
    run(other, "topic create orders", "")?;
    run(other, "produce orders", "a\n")?;
    until("health names the other broker and the quorum", || {
        let warnings = log_warnings(cluster.address())?.concat();
        Ok(warnings.contains("broker broker-1 ") && warnings.contains("quorum member "))
    })?;

    let mut written = Vec::new();
    until("the lines arrive and the warnings end", || {
        // It ends with `WouldBlock` when the pipe is empty.
        let _empty = io::Read::read_to_end(&mut both_ends, &mut written);
        let has_line = String::from_utf8_lossy(&written).contains("topic:orders");
        Ok(has_line && log_warnings(cluster.address())?.is_empty())
    })
}

#[test]
fn a_certificate_file_that_hangs_stops_no_connection() -> Result<()> {
    let mut secure = SecureCluster::small(1, &[])?;
    let mut replaced = 0;
    for entry in fs::read_dir(secure.cluster.data().join("tls"))? {
        let path = entry?.path();
        if path.ends_with("tls.key") {
            // Opening a pipe that has no writer blocks, as on a volume that hangs.
            make_pipe(&path.with_extension("pipe"))?;
            fs::rename(path.with_extension("pipe"), &path)?;
            replaced += 1;
        }
    }
    assert_eq!(replaced, 1);
    let cli = |line: &str, input: &str| {
        let args: Vec<&str> = line.split(' ').collect();
        anyhow::Ok(secure.cli(&secure.admin, &args, input.as_bytes())?.ok()?.stdout)
    };
    cli("topic create orders", "")?;
    until("the hang is noticed", || {
        cli("produce orders", "a\n")?;
        Ok(secure.cluster.warnings().iter().any(|line| line.contains("reading does not finish")))
    })?;
    assert_eq!(cli("consume orders --max 1", "")?, "a\n");
    secure.cluster.stop()
}
