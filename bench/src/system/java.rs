//! The peers' client: compiled once per system against its packages.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::Context;

use super::{
    place::Place,
    running::{Client, Running},
};
use crate::{
    args::Args,
    machine::{
        job::Job,
        process::{self, Server},
    },
    work::{IN_FLIGHT, MEMORY, Work},
};

/// Fetches the packages of `peers/POM.pom.xml`, and returns their folder.
pub(crate) fn maven_packages(args: &Args, pom: &str) -> anyhow::Result<PathBuf> {
    fetch(&Place::new(args, pom)?, pom)
}

fn fetch(place: &Place, pom: &str) -> anyhow::Result<PathBuf> {
    let jars = jars(place, pom);
    let complete = place.packages.join(format!("{pom}.complete"));
    if !complete.exists() {
        let mut mvn = Command::new("mvn");
        mvn.args(["-q", "-B", "-f"])
            .arg(place.clients.join(format!("{pom}.pom.xml")))
            .arg("dependency:copy-dependencies")
            .arg(format!("-DoutputDirectory={}", jars.display()));
        process::done(mvn).context("the packages come by Maven")?;
        fs::write(&complete, "")?;
    }
    Ok(jars)
}

/// Fetches the packages of a pom and compiles the load client with `peer`.
pub(super) fn prepare(place: &Place, pom: &str, peer: &str) -> anyhow::Result<()> {
    let jars = fetch(place, pom)?;
    let classes = classes(place, peer);
    let compiled = classes.join("compiled");
    if is_newer_than_all(&compiled, &place.clients.join("java"))? {
        return Ok(());
    }
    fs::create_dir_all(&classes)?;
    let mut javac = Command::new("javac");
    javac.args(["-nowarn", "-d"]).arg(&classes).arg("-cp").arg(all_of(&jars));
    // For the classes that only one peer uses.
    javac.args(["-Xprefer:source", "-sourcepath"]).arg(place.clients.join("java"));
    for file in ["Peer", "Settings", "Latencies", "Sender", "Load", "Main", peer] {
        javac.arg(place.clients.join("java").join(format!("{file}.java")));
    }
    process::done(javac).context("the load client needs a JDK from 17 on")?;
    Ok(fs::write(compiled, "")?)
}

/// Whether `file` exists, and was written after every file in `dir`.
fn is_newer_than_all(file: &Path, dir: &Path) -> anyhow::Result<bool> {
    let Ok(file) = fs::metadata(file) else { return Ok(false) };
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        if entry?.metadata()?.modified()? >= file.modified()? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Folder of the jars of a pom.
pub(super) fn jars(place: &Place, pom: &str) -> PathBuf {
    place.packages.join(pom)
}

/// As a class path.
pub(super) fn all_of(jars: &Path) -> String {
    format!("{}/*", jars.display())
}

fn classes(place: &Place, peer: &str) -> PathBuf {
    place.packages.join("classes").join(peer)
}

/// Gives servers that listen their client, and waits until they have acknowledged a record: ports open before leaders are elected.
pub(super) fn running(
    place: &Place,
    (pom, peer): (&str, &str),
    servers: Vec<Server>,
    address: String,
) -> anyhow::Result<Running> {
    let port = process::ports(1)?[0];
    let mut java = Command::new("java");
    java.args(place.client_properties.iter().map(|file| format!("-Dclient.properties={}", file.display())));
    java.args(["-Xms1g", "-Xmx2g", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp"])
        .arg(format!("{}:{}", classes(place, peer).display(), all_of(&jars(place, pom))))
        .args(["Main", peer, &address, &port.to_string()]);
    let mut process = Server::start(java, place.logs.join(format!("{}-client.log", peer.to_lowercase())))?;
    process::wait_for(port, std::slice::from_mut(&mut process), Duration::from_secs(60))?;
    let running = Running { servers, address, client: Some(Client { process, port }) };
    running.call("first first partitions=1", Duration::ZERO)?.finish(|| false).context("the first record")?;
    Ok(running)
}

/// Makes the topic.
pub(super) fn create(running: &Running, topic: &str, settings: &str) -> anyhow::Result<()> {
    let line = format!("{topic} create {settings}");
    running.call(&line, Duration::ZERO)?.finish(|| false).map(drop).context("cannot create the topic")
}

/// Starts a piece of work.
pub(super) fn load(running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
    let Work { partitions, record_bytes, batch_bytes, .. } = work;
    // With small batches, a full buffer would take longer to drain than the work takes.
    let memory = MEMORY.min(batch_bytes * 1_024);
    let line = format!(
        "{} {} partitions={partitions} records={records} rate={} bytes={record_bytes} batchBytes={batch_bytes} \
         lingerMs={} inFlight={IN_FLIGHT} memoryBytes={memory} warmupMs={} ms={}",
        work.topic(),
        work.mode(),
        work.rate(),
        work.linger.as_millis(),
        work.warmup.as_millis(),
        work.time.as_millis()
    );
    running.call(&line, work.warmup + work.time)
}
