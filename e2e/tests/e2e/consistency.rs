//! All forms of a command have the same guards and show the same state, and input that does nothing is reported.

use std::{fs, process::Command, time::Duration};

use anyhow::{Result, ensure};
use serde_json::Value;
use tidemill_client::{Client, ClientConfig, v1};
use tidemill_e2e::{Cluster, Finished, Options, binary, program, run, tidemill};

const LIMIT: Duration = Duration::from_secs(90);

fn start() -> Result<Cluster> {
    Cluster::start(Options { processes: false, ..Options::default() })
}

/// Runs a command whose arguments contain no spaces.
fn cli(cluster: &Cluster, line: &str, input: &str) -> Result<Finished> {
    let line = format!("{line} --server={}", cluster.server());
    tidemill(&line.split(' ').collect::<Vec<_>>(), input.as_bytes(), LIMIT)
}

fn stdout(cluster: &Cluster, line: &str) -> Result<String> {
    Ok(cli(cluster, line, "")?.ok()?.stdout)
}

fn json(cluster: &Cluster, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&stdout(cluster, &format!("{line} -o json"))?)?)
}

fn manifest(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{clusterRef: {{name: c}}, {spec}}}\n---\n"
    )
}

/// What a deletion without `protect_queue` would do. Released clients send it, and the operator once no ConsumerGroup is left.
fn plain_deletion(cluster: &Cluster, name: &str) -> Result<v1::DeletionDone> {
    let claim_uid = format!("manifest:default/{name}");
    let topics = vec![v1::TopicDeletion { name: name.to_owned(), claim_uid, ..Default::default() }];
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(ClientConfig::new([cluster.server()])).await?;
        let response =
            client.control().delete_topics(v1::DeleteTopicsRequest { topics, dry_run: true }).await?;
        Ok(response.results[0].done())
    })
}

#[test]
fn no_form_of_delete_removes_the_topic_of_a_queue() -> Result<()> {
    let mut cluster = start()?;
    stdout(&cluster, "queue create jobs")?;
    stdout(&cluster, "queue send jobs one")?;
    for line in ["topic delete jobs", "topic delete jobs --purge-after 1h"] {
        let done = cli(&cluster, line, "")?;
        ensure!(
            done.code == Some(2) && done.stderr.contains("holds the messages of queue jobs"),
            "{line}: {done:?}"
        );
    }
    let adopted = manifest(
        "Topic",
        "jobs",
        "partitions: 1, adoption: Take, deleteOnAck: true, retention: {time: Unlimited}",
    );
    cli(&cluster, "apply -f -", &adopted)?.ok()?;
    for line in ["delete -f -", "delete -f - --dry-run"] {
        let done = cli(&cluster, line, &adopted)?;
        ensure!(done.code == Some(4) && done.stderr.contains("UsedByQueue"), "{line}: {done:?}");
    }
    assert_eq!(plain_deletion(&cluster, "jobs")?, v1::DeletionDone::Refused);
    assert_eq!(stdout(&cluster, "queue receive jobs --wait 60s -o value")?, "one\n");
    stdout(&cluster, "queue delete jobs")?;
    cli(&cluster, "delete -f -", &adopted)?.ok()?;
    assert_eq!(json(&cluster, "topic describe jobs")?["state"], "deleted");

    for (name, policy) in [("retained", "Retain"), ("removed", "Delete")] {
        let topic = manifest("Topic", name, "partitions: 1, deleteOnAck: true");
        let both = topic.clone()
            + &manifest("ConsumerGroup", name, &format!("mode: Queue, deletionPolicy: {policy}"));
        cli(&cluster, "apply -f -", &both)?.ok()?;
        let done = cli(&cluster, "delete -f -", &topic)?;
        ensure!(done.code != Some(0) && done.stderr.contains("delete the queue first"), "{done:?}");
        assert_eq!(plain_deletion(&cluster, name)?, v1::DeletionDone::Tombstoned);
        cli(&cluster, "delete -f - --dry-run", &both)?.ok()?;
        stdout(&cluster, &format!("queue send {name} two"))?;
        let done = cli(&cluster, "delete -f -", &both)?.ok()?;
        assert_eq!(done.stderr.contains("cannot be used without its topic"), policy == "Retain", "{done:?}");
        assert_eq!(json(&cluster, &format!("topic describe {name}"))?["state"], "deleted");
        if policy == "Retain" {
            // Both remedies of the warning work, the second one also after the topic is purged.
            cli(&cluster, "apply -f -", &both)?.ok()?;
            assert_eq!(stdout(&cluster, "queue receive retained --wait 60s -o value")?, "two\n");
            cli(&cluster, "delete -f -", &both)?.ok()?;
            stdout(&cluster, "topic delete retained")?;
            stdout(&cluster, "queue delete retained")?;
        }
    }
    cluster.stop()
}

/// `script` from util-linux provides the terminal.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs script from util-linux")]
fn a_terminal_is_asked_before_anything_that_cannot_be_undone() -> Result<()> {
    let mut cluster = start()?;
    stdout(&cluster, "topic create t")?;
    cli(&cluster, "produce t", "a\nb\n")?.ok()?;
    let file = cluster.root().join("exchange.yaml");
    fs::write(&file, manifest("Exchange", "managed", "type: Topic"))?;
    let queue_file = cluster.root().join("queue.yaml");
    fs::write(&queue_file, manifest("ConsumerGroup", "q", "mode: Queue, delivery: {ttl: 1h}"))?;
    let apply_queue = format!("apply -f {}", queue_file.display());
    for line in [
        "consume t --group g --until-end",
        "queue create q",
        "queue send q one",
        "exchange create x",
        "exchange bind x --queue q",
        "tenant set shop --names shop-*",
        "user create u",
        &format!("apply -f {}", file.display()),
    ] {
        stdout(&cluster, line)?;
    }
    let state = || {
        let lines =
            ["group export g", "exchange list", "topic list -o wide", "tenant list", "user describe u"];
        lines.into_iter().map(|line| stdout(&cluster, line)).collect::<Result<Vec<_>>>()
    };
    let on_terminal = |line: &str, answer: &[u8]| {
        let line = format!("'{}' {line} --server={}", binary()?.display(), cluster.server());
        run(Command::new("script").args(["-qec", &line, "/dev/null"]), answer, LIMIT)
    };
    let before = state()?;
    for line in [
        "group delete g",
        "group delete-offsets g --topic t",
        "group reset g --to earliest --execute",
        "topic delete t",
        "exchange delete x",
        &format!("delete -f {}", file.display()),
        "topic delete t --purge-after 1h",
        "topic alter t --partitions 2",
        "topic alter t --retention 1h",
        "queue alter q --ttl 1s",
        &apply_queue,
        "exchange unbind x --queue q --all",
        "tenant delete shop",
        "user rotate u",
        "user alter u --remove-token",
        "transaction abort id",
    ] {
        let declined = on_terminal(line, b"n\n")?;
        ensure!(declined.code == Some(4) && declined.stdout.contains("Continue?"), "{line}: {declined:?}");
    }
    assert_eq!(state()?, before);
    on_terminal(&apply_queue, b"y\n")?.ok()?;
    assert_eq!(json(&cluster, "queue describe q")?["settings"]["queue.ttl.ms"], "3600000");
    on_terminal("group delete g", b"y\n")?.ok()?;
    assert_eq!(cli(&cluster, "group describe g", "")?.code, Some(3));
    on_terminal("exchange delete x --yes", b"")?.ok()?;
    assert_eq!(cli(&cluster, "exchange describe x", "")?.code, Some(3));
    cluster.stop()
}

#[test]
fn every_command_shows_the_same_state() -> Result<()> {
    let mut cluster = start()?;
    let manifests =
        manifest("Topic", "t", "partitions: 1") + &manifest("ConsumerGroup", "q", "mode: queue, topics: [t]");
    cli(&cluster, "apply -f -", &manifests)?.ok()?;
    for (change, state) in [("queue send q one", "waiting"), ("queue pause q", "paused")] {
        stdout(&cluster, change)?;
        for (line, pointer) in [
            ("queue describe q", "/state"),
            ("queue list", "/0/state"),
            ("group describe q", "/state"),
            ("group list", "/0/state"),
            ("get queues", "/0/status/state"),
            ("get consumergroups", "/0/status/state"),
        ] {
            assert_eq!(json(&cluster, line)?.pointer(pointer).and_then(Value::as_str), Some(state), "{line}");
        }
    }
    assert_eq!(json(&cluster, "group describe q")?["lag"], 1);
    assert_eq!(json(&cluster, "group list")?[0]["lag"], 1);
    assert_eq!(stdout(&cluster, "queue list --sort name -o name")?, "q\n");

    stdout(&cluster, "topic create gone")?;
    stdout(&cluster, "topic delete gone --purge-after 1h")?;
    assert_eq!(json(&cluster, "topic describe gone")?["state"], "deleted");
    assert_eq!(json(&cluster, "get topic gone")?[0]["status"]["conditions"][0]["reason"], "Deleted");
    cluster.stop()
}

#[test]
fn patterns_and_settings_that_do_nothing_are_reported() -> Result<()> {
    let mut cluster = start()?;
    stdout(&cluster, "exchange create x --type Fanout")?;
    for (line, input, says) in [
        ("tenant set a --names a-(1|2)", String::new(), "matches nothing"),
        ("user create u --allow read:exchange:a.#", String::new(), "matches nothing"),
        ("mirror create m --source east --topics a?", String::new(), "matches nothing"),
        (
            "topic create t -c cleanup.policy=Compact,retention.ms=1d",
            String::new(),
            "retention.ms has no effect",
        ),
        ("topic alter t -c local.retention.ms=1h", String::new(), "until the cluster has a bucket"),
        ("queue create q --overflow reject-publish", String::new(), "queue.overflow has no effect"),
        ("exchange bind x --queue q --key k", String::new(), "has no effect"),
        ("produce t --key k --header a=1,b=2", "value\n".to_owned(), "repeat the flag"),
        ("queue send q one --header a=1,b=2", String::new(), "repeat the flag"),
        ("apply -f -", manifest("User", "v", "grants: ['read:topic:a,read:group:b']"), "matches nothing"),
        (
            "apply -f -",
            manifest("Topic", "w", "retentionOverflow: Reject"),
            "retention.overflow has no effect",
        ),
    ] {
        let stderr = cli(&cluster, line, &input)?.ok()?.stderr;
        ensure!(stderr.lines().any(|l| l.starts_with("warning: ") && l.contains(says)), "{line}: {stderr}");
    }
    stdout(&cluster, "tenant set shop --names shop-a,shop-b --max-partitions 1")?;
    let refused = cli(&cluster, "topic create shop-b --partitions 4", "")?;
    ensure!(refused.stderr.contains("TENANT_LIMIT"), "{refused:?}");
    cluster.stop()
}

#[test]
fn tenant_set_keeps_what_it_is_not_given() -> Result<()> {
    let mut cluster = start()?;
    let set = |flags: &str| -> Result<Value> {
        stdout(&cluster, &format!("tenant set shop {flags}"))?;
        let tenants = json(&cluster, "tenant list")?;
        assert_eq!([&tenants[0]["topics"][0], &tenants[0]["queues"][0]], ["shop-*"; 2]);
        let (limits, users) = (&tenants[0]["limits"], &tenants[0]["users"]);
        Ok(serde_json::json!([limits["partitions"], limits["queues"], limits["storedBytes"], users]))
    };
    let nameless = cli(&cluster, "tenant set shop --max-queues 3", "")?;
    ensure!(nameless.code == Some(2) && nameless.stderr.contains("--names"), "{nameless:?}");
    assert_eq!(
        set("--names shop-* --users app --max-partitions 2 --max-queues 3")?,
        serde_json::json!([2, 3, null, ["app"]])
    );
    assert_eq!(set("--max-stored-bytes 1KiB")?, serde_json::json!([2, 3, 1024, ["app"]]));
    assert_eq!(set("--max-queues unlimited --users=")?, serde_json::json!([2, null, 1024, []]));
    cluster.stop()
}

#[test]
fn context_list_marks_the_cluster_in_use() -> Result<()> {
    let home = tempfile::tempdir()?;
    let with = |server: Option<&str>, line: &str| {
        let mut command = program()?;
        command.args(line.split(' ')).env("XDG_CONFIG_HOME", home.path()).env_remove("TIDEMILL_SERVER");
        command.envs(server.map(|server| ("TIDEMILL_SERVER", server)));
        anyhow::Ok(run(&mut command, b"", LIMIT)?.ok()?.stdout)
    };
    for line in ["context add a --server 127.0.0.1:1", "context add b --server 127.0.0.1:2", "context use a"]
    {
        with(None, line)?;
    }
    for (server, line, address) in [
        (None, "context list", "127.0.0.1:1"),
        (None, "context list --context b", "127.0.0.1:2"),
        (Some("127.0.0.1:3"), "context list", "127.0.0.1:3"),
        (Some("127.0.0.1:3"), "context list --context b", "127.0.0.1:2"),
        (None, "context list --server 127.0.0.1:4", "127.0.0.1:4"),
    ] {
        let listed = with(server, line)?;
        let marked: Vec<&str> = listed.lines().filter(|row| row.starts_with('*')).collect();
        ensure!(matches!(marked[..], [row] if row.ends_with(address)), "{line}: {listed}");
    }
    Ok(())
}
