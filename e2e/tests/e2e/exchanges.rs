//! Exchanges as users meet them: the CLI and manifests.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{Cluster, Finished, Options, tidemill};

const LIMIT: Duration = Duration::from_secs(180);
const EXAMPLE: &str = include_str!("../../../examples/exchanges/logs.yaml");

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

#[test]
fn manifests_manage_their_own_bindings_and_no_others() -> Result<()> {
    let mut cluster = Cluster::start(Options { processes: false, ..Options::default() })?;
    let route = |key: &str| stdout(&cluster, &format!("exchange route logs {key} -o name"));
    let planned = cli(&cluster, "diff -f -", EXAMPLE)?;
    assert_eq!(
        (planned.code, planned.stdout.matches("would be created").count()),
        (Some(1), 9),
        "{planned:?}"
    );
    cli(&cluster, "apply -f -", EXAMPLE)?.ok()?;
    assert_eq!(route("billing.error")?, "queue/logs-billing\nqueue/logs-errors\ntopic/logs\n");

    // What `get` prints has the bindings and the limits, so applying it changes nothing.
    for kind in ["exchanges", "topics", "consumergroups"] {
        let printed = stdout(&cluster, &format!("get {kind} -o json"))?;
        assert_eq!(cli(&cluster, "diff -f -", &printed)?.ok()?.stdout, "", "{kind}");
    }
    let topic: Value = serde_json::from_str(&stdout(&cluster, "get topic logs -o json")?)?;
    assert_eq!(topic[0]["spec"]["bindings"], json!([{"exchange": "logs", "key": "#"}]));

    cli(&cluster, "exchange publish logs --key-separator :", "shop.info:1\nshop.error:2\n")?.ok()?;
    assert_eq!(stdout(&cluster, "queue receive logs-errors --max 9 --wait 60s --ack -o value")?, "2\n");
    stdout(&cluster, "exchange create unbound")?;
    fails(&cluster, "exchange publish unbound a b", "", 3, "2 messages reached no queue or topic")?;
    stdout(&cluster, "exchange delete unbound")?;
    fails(&cluster, "exchange publish nothing x", "", 3, "tidemill exchange create")?;

    stdout(&cluster, "exchange bind logs --queue logs-errors --key *.fatal")?;
    let unbind = "exchange unbind logs --queue logs-errors --key *.error";
    fails(&cluster, unbind, "", 4, "claimed by ConsumerGroup default/logs-errors")?;
    let without = EXAMPLE.replace("  bindings: [{exchange: logs, key: \"*.error\"}]\n", "");
    assert_eq!(
        cli(&cluster, "diff -f -", &without)?.stdout,
        "consumergroup.tidemill.dev/logs-errors\n  bindings: remove exchange logs -> queue logs-errors, key \"*.error\"\n"
    );
    cli(&cluster, "apply -f -", &without)?.ok()?;
    assert_eq!(
        [route("shop.error")?, route("shop.fatal")?],
        ["topic/logs\n", "queue/logs-errors\ntopic/logs\n"]
    );
    let misspelt = without.replace("{exchange: logs-dead}", "{exchange: logs-deaf}");
    fails(&cluster, "apply -f -", &misspelt, 4, "WaitingForExchange")?;

    // A retained queue keeps its bindings, and anybody may then remove them.
    cli(&cluster, "delete -f -", &stdout(&cluster, "get consumergroup logs-billing -o yaml")?)?.ok()?;
    assert!(stdout(&cluster, "exchange unbind logs --queue logs-billing --all")?.contains("billing.*"));
    cli(&cluster, "delete -f -", EXAMPLE)?.ok()?;
    assert_eq!(stdout(&cluster, "exchange list -o name")?, "");
    cluster.stop()
}
