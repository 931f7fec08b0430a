//! Offload to MinIO, and a restore after the namespace was deleted with its volumes.
//!
//! The long form starts with a wrong key, and writes five times what the bookies hold.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::full;
use tidemill_e2e::kube::{
    CLUSTER, Namespace, Operator, Size, apply, client, cluster, condition, get, seen, together, topic, until,
};

use crate::local_disks::LocalDisks;
use crate::merge::merged;
use crate::minio::{Minio, PASSWORD, USER, secret};

const LIMIT: Duration = Duration::from_secs(300);
const RECORD_BYTES: usize = 16 << 10;
/// Five times the size of a small disk. Every bookie stores every record.
const LONG_RECORDS: u32 = 20_480;
/// 4 MiB.
const SHORT_RECORDS: u32 = 256;
/// Records that one run of `produce` writes.
const STEP: u32 = 2_048;

fn with_bucket(offload: &Value) -> Value {
    merged(
        &cluster(Size::SMALL),
        &json!({ "spec": { "offload": offload, "storagePolicy": { "whenDeleted": "Delete" } } }),
    )
}

/// Waits for this reason of `OffloadReady` and returns its message.
fn bucket_is(ns: &str, wanted: &str) -> Result<String> {
    until(&format!("OffloadReady to be {wanted}"), LIMIT, || {
        let object = get(ns, "tmc", CLUSTER)?.context("the Cluster is gone")?;
        let (_, reason, message) = condition(&object, "OffloadReady").context("no OffloadReady")?;
        ensure!(reason == wanted, "{reason}: {message}");
        Ok(Some(message))
    })
}

pub(crate) fn value(number: u32) -> String {
    format!("{number:07}-").repeat(RECORD_BYTES / 8)
}

/// The number, partition and offset of every record, as a new group reads them.
pub(crate) fn records(ns: &str, group: &str) -> Result<Vec<(u32, String)>> {
    let args = ["consume", "orders", "--group", group, "--from=earliest", "--until-end", "-o", "%p@%o %v"];
    let mut found = Vec::new();
    for line in client(ns, CLUSTER, &args, "", LIMIT)?.lines() {
        let (place, text) = line.split_once(' ').context("no value")?;
        let number = text.split('-').next().unwrap_or_default().parse()?;
        ensure!(text == value(number), "the record at {place} is damaged");
        found.push((number, place.to_owned()));
    }
    found.sort();
    Ok(found)
}

fn produce(ns: &str, numbers: std::ops::Range<u32>) -> Result<()> {
    let lines: String = numbers.map(|number| value(number) + "\n").collect();
    client(ns, CLUSTER, &["produce", "orders"], &lines, LIMIT).map(drop)
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn a_deleted_namespace_is_restored_from_the_bucket() -> Result<()> {
    let count = if full() { LONG_RECORDS } else { SHORT_RECORDS };
    Operator::installed()?;
    let namespace = Namespace::create("offload")?;
    let ns = namespace.name();
    let minio = Minio::start(ns)?;
    let disks = full().then(|| LocalDisks::start(ns)).transpose()?;
    let first = |secret| {
        let cluster = with_bucket(&minio.offload("first", secret));
        disks.as_ref().map(|disks| disks.small(&cluster)).unwrap_or(cluster)
    };
    if full() {
        let wrong = secret("wrong", &json!({ "accesskey": USER, "secretkey": "another-password" }));
        apply(ns, &together([wrong, first("wrong")]).to_string())?;
        namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
        seen(format!("a wrong key was reported: {}", bucket_is(ns, "AccessDenied")?))?;
    }
    let right = secret("right", &json!({ "accesskey": USER, "secretkey": PASSWORD }));
    apply(ns, &together([right, first("right")]).to_string())?;
    bucket_is(ns, "Available")?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;

    let offload = json!({ "enabled": true, "maxWait": "1m", "localRetention": { "time": "1s" } });
    let orders =
        merged(&topic("orders", 2), &json!({ "spec": { "deletionPolicy": "Retain", "offload": offload } }));
    apply(ns, &orders.to_string())?;
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    for step in 0..count.div_ceil(STEP) {
        produce(ns, step * STEP..count.min((step + 1) * STEP))?;
    }
    client(ns, CLUSTER, &["topic", "offload", "orders", "--wait"], "", LIMIT)?;
    let before = records(ns, "replay")?;
    ensure!(before.iter().map(|(number, _)| *number).eq(0..count), "{} records", before.len());
    namespace.delete(LIMIT)?;

    let namespace = Namespace::create("restore")?;
    let ns = namespace.name();
    let keys = secret("keys", &json!({ "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD }));
    let restored = merged(
        &with_bucket(&minio.offload("second", "keys")),
        &json!({ "spec": { "restoreFrom": "s3://records/first" } }),
    );
    let orders = merged(&orders, &json!({ "spec": { "adoption": "Take" } }));
    apply(ns, &together([keys, restored, orders]).to_string())?;
    namespace.wait_ready("tmc", CLUSTER, LIMIT)?;
    let message = bucket_is(ns, "Available")?;
    ensure!(message.contains("restored from s3://records/first"), "{message}");
    ensure!(records(ns, "restored")? == before, "the restored records differ");
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    produce(ns, count..count + 1)?;
    ensure!(records(ns, "restored")?.len() == 1, "the restored topic lost a new record");
    seen(format!("{count} records of 16 KiB came back from the bucket at the same offsets"))
}
