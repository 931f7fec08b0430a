//! The libraries lose and repeat nothing behind real HTTP/2 proxies with their default limits.

use std::{
    env,
    fs::{self, File},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::Command,
};

use anyhow::{Result, ensure};
use serde_json::json;
use tidemill_e2e::Cluster;

use crate::{
    history::{check_exactly_once, finish_exactly_once, wait_until_handled},
    program::{Process, until},
    publisher::Publisher,
    session::{Session, each_with, key_of, steady},
};

/// Above nginx's timeouts of 60 seconds, and HAProxy's of 50.
const SLOW_MS: u64 = 65_000;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Nginx,
    HaProxy,
}

/// Dropping it ends the process.
struct LoadBalancer {
    kind: Kind,
    address: SocketAddr,
    folder: tempfile::TempDir,
    _process: Process,
}

impl LoadBalancer {
    fn start(kind: Kind, server: SocketAddr) -> Result<Self> {
        let (address, folder) = (tidemill_e2e::free()?, tempfile::tempdir()?);
        let (program, flags, config): (_, &[&str], _) = match kind {
            Kind::Nginx => ("nginx", &["-e", "stderr", "-c"], nginx_config(address, server, folder.path())),
            Kind::HaProxy => ("haproxy", &["-db", "-f"], haproxy_config(address, server)),
        };
        let (file, log) = (folder.path().join("config"), folder.path().join("log"));
        fs::write(&file, config)?;
        let mut command = Command::new(program);
        command.env("PATH", format!("{}:/usr/sbin", env::var("PATH")?)).args(flags).arg(file);
        let mut process = Process(command.stderr(File::create(&log)?).spawn()?);
        until(&format!("{program} to listen"), || {
            ensure!(process.0.try_wait()?.is_none(), "it has ended: {}", fs::read_to_string(&log)?);
            Ok(TcpStream::connect(address).is_ok())
        })?;
        Ok(Self { kind, address, folder, _process: process })
    }

    fn has_cut_a_long_stream(&self) -> Result<bool> {
        let log = fs::read_to_string(self.folder.path().join("log"))?;
        Ok(log.lines().any(|line| line.contains("too large") && line.contains("/ConsumeStream")))
    }
}

/// Apart from `grpc_pass`, the settings only name files and addresses.
fn nginx_config(address: SocketAddr, server: SocketAddr, folder: &Path) -> String {
    let folder = folder.display();
    let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let folders = kinds.map(|kind| format!("{kind}_temp_path {folder}/{kind};")).join(" ");
    format!(
        "daemon off; master_process off; pid {folder}/pid; error_log stderr; events {{}}
        http {{
            access_log off; {folders}
            server {{ listen {address} http2; location / {{ grpc_pass grpc://{server}; }} }}
        }}\n"
    )
}

/// HAProxy has no timeouts of its own. These are those of Debian's configuration.
fn haproxy_config(address: SocketAddr, server: SocketAddr) -> String {
    format!(
        "listen tidemill
            mode http
            timeout connect 5s
            timeout client 50s
            timeout server 50s
            bind {address} proto h2
            server broker {server} proto h2\n"
    )
}

/// Publishes 25 MiB to a topic and 6 MiB to a queue, and reads both.
fn move_bulk(session: &Session) -> Result<()> {
    let (topic, queue) = (session.topic("bulk", "--partitions 4")?, session.queue("jobs", "")?);
    let mut publisher = Publisher::start(session, json!({"topic": topic}))?;
    for sizes in [&[2 << 10; 4_000][..], &[100 << 10; 140], &[900 << 10; 4]] {
        publisher.send_sizes(sizes)?;
    }
    publisher.all_written()?;
    let count = publisher.finish(session)?.len();
    finish_exactly_once(session, &topic, session.consume(&topic, json!({}))?, count)?;

    let mut sender = Publisher::start(session, json!({"queue": queue}))?;
    sender.send_sizes(&[100 << 10; 60])?;
    sender.all_written()?;
    let count = sender.finish(session)?.len();
    let mut worker = session.start(&json!({"role": "work", "queue": queue}))?;
    wait_until_handled(&mut worker, count)?;
    worker.terminate()
}

/// Makes the requests of one stream exceed 1 MiB. Every other record is skipped with a long error, which its update carries.
fn outgrow_the_body_limit(session: &Session, balancer: &LoadBalancer) -> Result<()> {
    const PARTITIONS: usize = 16;
    const ROUND: usize = 80 * PARTITIONS;
    const MOST_ROUNDS: usize = 10;
    let topic = session.topic("long", &format!("--partitions {PARTITIONS}"))?;
    let arguments = json!({
        "concurrency": PARTITIONS, "handler_ms": 60, "fail_value": "bad", "fail_text": "x".repeat(1_000), "skip": true,
    });
    let (mut consumer, mut count) = (session.consume(&topic, arguments)?, 0);
    while count == 0 || (balancer.kind == Kind::Nginx && !balancer.has_cut_a_long_stream()?) {
        ensure!(count < MOST_ROUNDS * ROUND, "the stream has not reached nginx's limit");
        let pair = |number: usize| {
            let record =
                |value| json!({"key": key_of(number), "value": value, "partition": number % PARTITIONS});
            format!("{}\n{}\n", record("bad".to_owned()), record(number.to_string()))
        };
        let input: String = (count..count + ROUND).map(pair).collect();
        session.cli_with_input(&format!("produce {topic} --json"), &input)?;
        count += ROUND;
        wait_until_handled(&mut consumer, count)?;
    }
    consumer.terminate()?;
    let skipped = consumer.all("failed").len();
    ensure!(skipped == count, "{count} bad records were skipped {skipped} times");
    check_exactly_once(session, &topic, &[consumer], count)
}

fn run_behind(kind: Kind) -> Result<()> {
    let cluster = Cluster::start(steady())?;
    let (mut sessions, mut balancers) = (Session::all(&cluster.server())?, Vec::new());
    for session in &mut sessions {
        let balancer = LoadBalancer::start(kind, cluster.address())?;
        session.program_env = vec![("TIDEMILL_SERVER", balancer.address.to_string())];
        balancers.push(balancer);
    }
    each_with(&sessions, &balancers, |session, balancer| {
        let (quiet, reports) = (session.topic("quiet", "")?, session.topic("reports", "--partitions 1")?);
        session.produce(&quiet, 0..1)?;
        let mut idle = session.consume(&quiet, json!({}))?;
        idle.wait_for(1, "handled")?;
        session.produce(&reports, 0..3)?;
        let slow = session.consume(&reports, json!({"slow_value": "1", "slow_ms": SLOW_MS}))?;

        move_bulk(session)?;
        outgrow_the_body_limit(session, balancer)?;

        finish_exactly_once(session, &reports, slow, 3)?;
        // This consumer has now been idle for longer than the slow call took.
        session.produce(&quiet, 1..2)?;
        finish_exactly_once(session, &quiet, idle, 2)
    })
    .map(drop)
}

#[test]
#[ignore = "needs nginx"]
fn nginx_loses_and_repeats_nothing() -> Result<()> {
    run_behind(Kind::Nginx)
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_loses_and_repeats_nothing() -> Result<()> {
    run_behind(Kind::HaProxy)
}
