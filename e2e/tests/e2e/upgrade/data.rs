//! A released data directory opens whole.

use std::{collections::BTreeMap, fs::File, io::read_to_string};

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tidemill_e2e::{Cluster, Options, tidemill};

use super::{LIMIT, for_each_release};

/// What `tidemill up` starts by default.
pub(super) fn options() -> Options {
    Options { processes: false, ..Options::default() }
}

/// Runs a command against the cluster and returns its output.
pub(super) fn run(cluster: &Cluster, args: &[&str], input: &str) -> Result<String> {
    let server = format!("--server={}", cluster.server());
    Ok(tidemill(&[args, &["--quiet", &server]].concat(), input.as_bytes(), LIMIT)?.ok()?.stdout)
}

fn json_lines(text: &str) -> Result<Vec<Value>> {
    Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// The records of `orders` in order, then the latest value of each key of `changes`, then the offsets of `billing`.
pub(super) fn contents(cluster: &Cluster) -> Result<Vec<Value>> {
    let read = |topic| json_lines(&run(cluster, &["consume", topic, "--until-end", "-o=json"], "")?);
    let mut orders = read("orders")?;
    orders.sort_by_key(|r| (r["partition"].as_u64(), r["offset"].as_u64()));
    let fields = ["partition", "offset", "key", "value", "headers", "timestamp"];
    let mut lines: Vec<Value> = orders.iter().map(|r| json!(fields.map(|field| &r[field]))).collect();

    let mut latest = BTreeMap::new();
    for record in read("changes")? {
        latest.insert(record["key"].as_str().context("a key")?.to_owned(), record["value"].clone());
    }
    latest.retain(|_, value| !value.is_null());
    lines.push(json!(latest));

    let group: Value = serde_json::from_str(&run(cluster, &["group", "export", "billing"], "")?)?;
    let offsets = group["offsets"].as_array().context("offsets")?.iter();
    let mut offsets: Vec<_> =
        offsets.map(|o| (o["topic"].as_str(), o["partition"].as_u64(), o["offset"].as_i64())).collect();
    offsets.sort_unstable();
    lines.push(json!(offsets));
    Ok(lines)
}

fn ensure_same(found: &[Value], expected: &[Value]) -> Result<()> {
    for (line, (found, expected)) in (1..).zip(found.iter().zip(expected)) {
        ensure!(found == expected, "line {line}: found {found}, expected {expected}");
    }
    ensure!(found.len() == expected.len(), "found {} lines, expected {}", found.len(), expected.len());
    Ok(())
}

#[test]
fn a_released_data_directory_opens_whole_and_accepts_writes() -> Result<()> {
    for_each_release(|release| {
        let unzip = |name| File::open(release.join(name)).map(GzDecoder::new);
        let expected = json_lines(&read_to_string(unzip("contents.jsonl.gz")?)?)?;
        let unpack = |root: &_| Ok(tar::Archive::new(unzip("data.tar.gz")?).unpack(root)?);
        let mut cluster = Cluster::with_data(options(), unpack)?;
        ensure_same(&contents(&cluster)?, &expected)?;
        run(&cluster, &["diff", "-f", &release.join("manifests.yaml").to_string_lossy()], "")?;

        run(&cluster, &["produce", "orders"], "after the upgrade\n")?;
        cluster.stop()?;
        cluster.up()?;
        let (new, old): (Vec<_>, Vec<_>) =
            contents(&cluster)?.into_iter().partition(|line| line[3] == "after the upgrade");
        ensure!(new.len() == 1, "{new:?}");
        ensure_same(&old, &expected)?;
        cluster.stop()
    })
}

#[test]
fn a_released_data_directory_is_offloaded_and_restored_whole() -> Result<()> {
    for_each_release(|release| {
        let unzip = |name| File::open(release.join(name)).map(GzDecoder::new);
        let expected = json_lines(&read_to_string(unzip("contents.jsonl.gz")?)?)?;
        let unpack = |root: &_| Ok(tar::Archive::new(unzip("data.tar.gz")?).unpack(root)?);
        let bucket = tempfile::tempdir()?;
        let url = bucket.path().to_str().context("the folder's name")?;
        let mut old =
            Cluster::with_data(Options { set: vec![format!("broker.offload={url}")], ..options() }, unpack)?;
        for topic in ["orders", "changes"] {
            run(&old, &["topic", "offload", topic, "--wait"], "")?;
        }
        old.kill_all()?;
        let restored = Cluster::with_args(options(), &["--restore-from", url], &[])?;
        ensure_same(&contents(&restored)?, &expected)
    })
}
