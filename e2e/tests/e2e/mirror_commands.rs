//! Mirrors as users meet them without Kubernetes: `up --mirror-from`, the CLI and manifests.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{Cluster, Finished, Options, free, kube::until, security::SecureCluster, tidemill};

const LIMIT: Duration = Duration::from_secs(180);
const READ_ONLY: &str = "{apiVersion: tidemill.dev/v1alpha1, kind: Topic, metadata: {name: orders}, \
                         spec: {clusterRef: {name: c}, adoption: Take, readOnly: true}}";
const MIRROR: &str = "{apiVersion: tidemill.dev/v1alpha1, kind: Mirror, metadata: {name: default}, \
                      spec: {clusterRef: {name: c}, source: default, adoption: Take, topics: {include: [orders]}, maxLag: 1m}}";

fn small() -> Options {
    Options { bookies: 1, processes: false, ..Options::default() }
}

/// The arguments of `line` contain no spaces.
fn cli(cluster: &Cluster, line: &str, input: &str) -> Result<Finished> {
    let line = format!("--server={} {line}", cluster.server());
    tidemill(&line.split(' ').collect::<Vec<_>>(), input.as_bytes(), LIMIT)
}

fn stdout(cluster: &Cluster, line: &str) -> Result<String> {
    Ok(cli(cluster, line, "")?.ok()?.stdout)
}

fn fails(cluster: &Cluster, line: &str, input: &str, code: i32, text: &str) -> Result<()> {
    let done = cli(cluster, line, input)?;
    ensure!(done.code == Some(code) && done.stderr.contains(text), "{line}: {done:?}");
    Ok(())
}

fn refuses_writes(cluster: &Cluster) -> Result<()> {
    let done = cli(cluster, "produce orders", "x\n")?;
    ensure!(done.code != Some(0) && done.stderr.contains("read-only"), "{done:?}");
    Ok(())
}

/// The status of the mirror, once its only topic has copied this many offsets.
fn copied(cluster: &Cluster, end: u64) -> Result<Value> {
    until(&format!("{end} copied offsets"), LIMIT, || {
        let status: Value = serde_json::from_str(&stdout(cluster, "mirror describe default -o json")?)?;
        ensure!(status["ready"] == true && status["topics"][0]["partitions"][0]["end"] == end, "{status}");
        Ok(Some(status))
    })
}

#[test]
fn a_trial_is_taken_over_by_a_manifest_and_promoted() -> Result<()> {
    let kafka = free()?;
    let mut source = Cluster::with_args(small(), &[&format!("--kafka={kafka}")], &[])?;
    for topic in ["orders", "other"] {
        stdout(&source, &format!("topic create {topic} --partitions 1"))?;
    }
    cli(&source, "produce orders", "a\nb\nc\n")?.ok()?;
    let flags = ["--kafka=off", &format!("--mirror-from={kafka}"), "--mirror-topics=ord*"];
    let mut copy = Cluster::with_args(small(), &flags, &[])?;
    assert_eq!(
        copied(&copy, 3)?["counts"],
        json!({"mirroring": 1, "stopped": 0, "promoting": 0, "promoted": 0})
    );
    refuses_writes(&copy)?;
    let altered = cli(&copy, "topic alter orders --retention 30d", "")?.ok()?;
    ensure!(altered.stderr.contains("the mirror reverts"), "{altered:?}");

    stdout(&copy, "mirror create default --source default --topics ord*")?;
    fails(&copy, "mirror create default --source default", "", 4, "another configuration")?;
    stdout(&copy, "mirror alter default --exclude-groups reports")?;
    assert!(stdout(&copy, "mirror describe default")?.contains("groups: * except reports\n"));
    fails(&copy, "mirror describe absent", "", 3, "tidemill mirror list")?;
    fails(&copy, "mirror resync default ordres", "", 3, "does not exist")?;
    fails(&copy, "mirror promote default other", "", 2, "matches no topic")?;

    // What `get` prints changes nothing, with and without a claim.
    let unchanged = || -> Result<()> {
        let printed = stdout(&copy, "get mirrors -o json")?;
        assert_eq!(cli(&copy, "diff -f -", &printed)?.ok()?.stdout, "");
        Ok(())
    };
    unchanged()?;
    assert!(cli(&copy, "diff -f -", MIRROR)?.stdout.contains("  maxLag: 30s -> 1m\n"));
    cli(&copy, "apply -f -", MIRROR)?.ok()?;
    unchanged()?;
    fails(&copy, "mirror delete default", "", 4, "claimed by Mirror default/default")?;

    // Once `apply` has returned, the source's end is final.
    let applied = cli(&source, "apply -f - --wait 150s", READ_ONLY)?.ok()?;
    ensure!(!applied.stderr.contains("has not taken effect"), "{applied:?}");
    refuses_writes(&source)?;
    source.stop()?;

    fails(&copy, "mirror promote default --wait 0s", "", 5, "--cancel")?;
    let cancel = || stdout(&copy, "mirror promote default --cancel");
    assert_eq!(cancel()?, "promotion of topic orders cancelled\n");
    assert_eq!(cancel()?, "topic orders is not being promoted; nothing to cancel\n");
    // A topic that has failed back has this key, and the promotion must still make it writable.
    stdout(&copy, "topic alter orders --config read.only=true")?;
    assert!(stdout(&copy, "mirror promote default --force")?.starts_with("topic orders promoted by force"));
    cli(&copy, "produce orders", "d\n")?.ok()?;
    assert_eq!(stdout(&copy, "consume orders --until-end")?, "a\nb\nc\nd\n");
    fails(&copy, "mirror promote default --cancel", "", 4, "has begun")?;
    cli(&copy, "delete -f -", MIRROR)?.ok()?;
    assert_eq!(stdout(&copy, "mirror list -o name")?, "");
    copy.stop()
}

#[test]
fn the_flags_log_in_with_scram_over_tls_and_a_corrected_password_needs_no_restart() -> Result<()> {
    let mut source = SecureCluster::small(1, &[])?;
    let admin = |line: &str, input: &str| -> Result<Finished> {
        source.cli(&source.admin, &line.split(' ').collect::<Vec<_>>(), input.as_bytes())?.ok()
    };
    admin("topic create orders --partitions 1", "")?;
    admin("produce orders", "a\nb\n")?;
    let token =
        admin("user create mirror --allow read:topic:* --allow describe:group:* -o token", "")?.stdout;
    let dir = tempfile::tempdir()?;
    let password = dir.path().join("password");
    std::fs::write(&password, "wrong\n")?;
    let flags = [
        "--kafka=off",
        &format!("--mirror-from={}", source.kafka),
        &format!("--mirror-ca-file={}", source.ca_file().display()),
        "--mirror-username=mirror",
        &format!("--mirror-password-file={}", password.display()),
    ];
    let mut copy = Cluster::with_args(small(), &flags, &[])?;
    until("a refused login", LIMIT, || {
        let status: Value = serde_json::from_str(&stdout(&copy, "mirror describe default -o json")?)?;
        let problem = &status["problems"][0];
        let is_refused = problem["message"].as_str().is_some_and(|text| text.contains("cannot log in"));
        ensure!(problem["reason"] == "SourceUnreachable" && is_refused, "{status}");
        Ok(Some(()))
    })?;

    std::fs::write(&password, token)?;
    copied(&copy, 2)?;
    assert_eq!(stdout(&copy, "consume orders --until-end")?, "a\nb\n");
    copy.stop()?;
    source.cluster.stop()
}

#[test]
fn a_planned_failover_of_a_queue_repeats_no_acknowledged_message_and_loses_none() -> Result<()> {
    let kafka = free()?;
    let mut source = Cluster::with_args(small(), &[&format!("--kafka={kafka}")], &[])?;
    for line in [
        "queue create jobs --partitions 1 --lease 1h",
        "queue send jobs delayed --delay 1h",
        "queue send jobs done leased done waiting",
        "queue receive jobs --wait 30s --ack",
        "queue receive jobs --wait 30s",
        "queue receive jobs --wait 30s --ack",
    ] {
        stdout(&source, line)?;
    }
    let mut copy = Cluster::with_args(small(), &["--kafka=off", &format!("--mirror-from={kafka}")], &[])?;
    until("the topic", LIMIT, || stdout(&copy, "topic describe jobs").map(Some))?;
    stdout(&copy, "queue create jobs --topic jobs")?;
    stdout(&copy, "mirror promote default")?;
    assert_eq!(stdout(&copy, "queue receive jobs --max 10 --wait 30s -o value")?, "leased\nwaiting\n");
    let queue: Value = serde_json::from_str(&stdout(&copy, "queue describe jobs -o json")?)?;
    assert_eq!(json!([queue["accepted"], queue["delayed"], queue["dropped"]]), json!([3, 1, 0]));
    source.stop()?;
    copy.stop()
}
