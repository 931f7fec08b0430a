//! What a plan learns from a live cluster.

use anyhow::Result;
use serde_json::{Value, json};
use tidemill_client::{ResetTo, v1};

use super::scene::{Plan, Scene, object};

/// Checks the exit code, and that one finding has this effect, this number of records and these words.
#[track_caller]
fn check(plan: &Plan, code: i32, effect: &str, records: Option<u64>, words: &str) {
    let matches = |finding: &Value| {
        finding["effect"] == effect
            && finding["records"].as_u64() == records
            && finding.to_string().contains(words)
    };
    assert!(plan.code == Some(code) && plan.findings.iter().any(matches), "{plan:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_counts_what_it_deletes_and_knows_undeclared_topics() -> Result<()> {
    let mut scene = Scene::start().await?;
    let topic = |name: &str, spec: Value| object("Topic", name, spec);
    let cluster = |time: &str, hosts: Value| {
        object("Cluster", "main", json!({"topicDefaults": {"retentionTime": time}, "virtualHosts": hosts}))
    };
    let (main, orders) = (cluster("30d", json!([])), topic("orders", json!({"retention": {"time": "9d"}})));
    let base = [main.clone(), orders.clone()];
    let elsewhere = [topic("team", json!({})), topic("jobs", json!({"retention": {"time": "Unlimited"}}))];
    let queue = |spec: Value| object("ConsumerGroup", "jobs", spec);
    scene.run("apply", &[&base[..], &elsewhere, &[queue(json!({"mode": "Queue"}))]].concat())?.ok()?;
    scene
        .client
        .admin()
        .create_topic("legacy", 1, [("retention.ms".to_owned(), "-1".to_owned())], true)
        .await?;
    scene.fill(&["orders", "team", "legacy", "jobs"], 5).await?;
    scene.client.groups().reset("billing", &["orders".to_owned()], &[], &ResetTo::Latest, true).await?;
    let control = scene.client.control();
    let before = control.list_topics(v1::ListTopicsRequest::default()).await?.topics;
    let adding = |added: Value| [main.clone(), orders.clone(), added];

    check(&scene.plan(&base, &base[..1])?, 1, "TopicDeleted", Some(20), "all 20");
    let shorter = [main.clone(), topic("orders", json!({"retention": {"time": "1d"}}))];
    check(&scene.plan(&base, &shorter)?, 1, "RecordsDeleted", Some(5), "has 20 records");
    let defaults = [cluster("1d", json!([])), orders.clone()];
    check(&scene.plan(&base, &defaults)?, 1, "RecordsDeleted", Some(5), "Topic team has 20 records");
    let policy = json!({"name": "short", "pattern": "^jobs$", "definition": {"max-length": 1}});
    let policies = [cluster("30d", json!([{"name": "/", "policies": [policy]}])), orders.clone()];
    check(&scene.plan(&base, &policies)?, 1, "RecordsDeleted", Some(20), "Queue jobs has 20 messages");

    let take = |time: &str| adding(topic("legacy", json!({"adoption": "Take", "retention": {"time": time}})));
    check(&scene.plan(&base, &take("1d"))?, 1, "RecordsDeleted", Some(5), "Topic legacy has 20 records");
    check(&scene.plan(&base, &take("Unlimited"))?, 0, "Created", None, "adopts");
    check(&scene.plan(&base, &adding(topic("legacy", json!({}))))?, 2, "Rejected", None, "Exists");
    let rival = adding(topic("rival", json!({"topicName": "team"})));
    check(&scene.plan(&base, &rival)?, 2, "Rejected", None, "managed by Topic default/team");
    let reset = json!({"topics": ["orders"], "reset": {"id": "one", "to": "earliest"}});
    check(
        &scene.plan(&base, &adding(object("ConsumerGroup", "billing", reset)))?,
        1,
        "OffsetsReset",
        None,
        "1 partition",
    );

    // The Cluster's default is in another folder, and stays in force.
    let grown = [topic("team", json!({"partitions": 2}))];
    check(&scene.plan(&elsewhere[..1], &grown)?, 0, "KeysMove", None, "grows");
    let compacted = [topic("team", json!({"partitions": 2, "cleanupPolicy": "Compact"}))];
    check(&scene.plan(&elsewhere[..1], &compacted)?, 2, "Rejected", None, "tidemill copy");

    // Only a cluster that a flag names can prove that a Cluster without `security` is closed.
    let mut exposed = base.clone();
    exposed[0]["spec"]["listeners"] =
        json!([{"name": "grpc", "port": 7450, "external": {"type": "LoadBalancer"}}]);
    check(&scene.plan(&base, &exposed)?, 0, "Updated", None, "LoadBalancer");
    check(&scene.plan_as(&scene.reader, &[], &base, &exposed)?, 1, "ClusterExposed", None, "if it is open");

    // A topic that the caller cannot see is not taken to be absent.
    let server = format!("--server={}", scene.secure.cluster.server());
    let narrow = scene.secure.user("narrow", &["describe:topic:orders"]).await?;
    check(
        &scene.plan_as(&narrow, &[&server], &base, &take("1d"))?,
        1,
        "NotChecked",
        None,
        "describe:cluster",
    );
    let two = adding(topic("far", json!({"clusterRef": {"name": "other"}})));
    check(&scene.plan(&base, &two)?, 2, "Invalid", None, "default/main, default/other");
    let chosen = scene.plan_as(
        &scene.reader,
        &["--cluster=default/main"],
        &base,
        &[&shorter[..], &two[2..]].concat(),
    )?;
    check(&chosen, 1, "RecordsDeleted", Some(5), "has 20 records");
    check(&scene.plan_as(&scene.reader, &["--offline"], &base, &shorter)?, 1, "RecordsDeleted", None, "1d");

    let after = control.list_topics(v1::ListTopicsRequest::default()).await?.topics;
    let versions = |topics: &[v1::TopicState]| topics.iter().map(|t| (t.id, t.version)).collect::<Vec<_>>();
    assert_eq!(versions(&before), versions(&after));

    // Only a flag makes the comparison mandatory.
    scene.secure.cluster.stop()?;
    check(
        &scene.plan_as(&scene.reader, &["--timeout=200ms"], &base, &base)?,
        0,
        "NotChecked",
        None,
        "not compared",
    );
    check(
        &scene.plan_as(&scene.reader, &["--timeout=200ms", &server], &base, &base)?,
        2,
        "Invalid",
        None,
        "not compared",
    );
    Ok(())
}
