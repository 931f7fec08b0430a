//! What moves messages on a user's behalf stops while it would give that user lost access, and resumes when the grant returns.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::security::{SecureCluster, with_token};
use tidemill_proto::v1::{self, exchanges_client::ExchangesClient};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);
const TEAM: &str = "user create team --allow all:queue:team-* --allow all:exchange:team-* --allow read:topic:payments \
                    --allow read:exchange:events -o token";

/// Runs commands whose arguments contain no spaces.
struct User<'a> {
    secure: &'a SecureCluster,
    token: String,
}

impl<'a> User<'a> {
    fn admin(secure: &'a SecureCluster) -> Self {
        Self { secure, token: secure.admin.clone() }
    }

    fn create(&self, line: &str) -> Result<Self> {
        Ok(Self { secure: self.secure, token: self.run(line)?.trim().to_owned() })
    }

    /// Returns the standard output and the standard error.
    fn write(&self, line: &str, input: &str) -> Result<(String, String)> {
        let args: Vec<&str> = line.split(' ').collect();
        let finished =
            self.secure.cli(&self.token, &args, input.as_bytes())?.ok().with_context(|| line.to_owned())?;
        Ok((finished.stdout, finished.stderr))
    }

    fn run(&self, line: &str) -> Result<String> {
        Ok(self.write(line, "")?.0)
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} -o json"))?)?)
    }

    fn drain(&self, queue: &str) -> Result<String> {
        self.run(&format!("queue receive {queue} --max 10 --ack -o value"))
    }

    fn await_message(&self, queue: &str) -> Result<String> {
        self.run(&format!("queue receive {queue} --wait 50s --ack -o value"))
    }

    fn health(&self) -> Result<String> {
        Ok(self.secure.cli(&self.token, &["cluster", "health"], b"")?.stdout)
    }

    fn wait_for_stuck_dead_letters(&self, queue: &str, why: &str) -> Result<()> {
        let problem = format!("DeadLettersStuck: queue {queue} has dead letters that cannot move: {why}");
        wait_until(&problem, || Ok(self.health()?.contains(&problem)))
    }
}

fn wait_until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !is_done()? {
        ensure!(Instant::now() < end, "waited {LIMIT:?} for {what}");
        std::thread::park_timeout(Duration::from_millis(100));
    }
    Ok(())
}

#[test]
fn a_workers_error_is_hidden_from_a_user_that_may_no_longer_read_the_topic() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    admin.run("topic create payments --partitions 1")?;
    admin.write("produce payments", "secret\n")?;
    let team = admin.create(TEAM)?;
    team.run("queue create team-jobs --topic payments")?;
    let receipt = team.run("queue receive team-jobs --wait 50s -o receipt")?;
    team.run(&format!("queue release team-jobs {} --error secret", receipt.trim()))?;
    let failures = || anyhow::Ok(team.json("queue describe team-jobs")?["activity"]["failures"].clone());
    assert_eq!(failures()?["lastError"], "secret");

    admin.run("user alter team --revoke read:topic:payments")?;
    wait_until("the revocation", || Ok(failures()?["lastError"] == ""))?;
    assert_eq!(failures()?["count"], 1);
    let text = team.run("queue describe team-jobs")?;
    assert!(!text.contains("secret"), "{text}");
    Ok(())
}

#[test]
fn a_queue_keeps_its_dead_letters_while_its_owner_may_not_read_its_topic() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    admin.run("topic create payments --partitions 1")?;
    let team = admin.create(TEAM)?;
    team.run("queue create team-jobs --topic payments --ttl 1s --dead-letter team-dead --set queue.dead.letter.expired=true")?;
    let forged = team.run("queue alter team-jobs --set internal.owner=admin").unwrap_err();
    assert!(format!("{forged:#}").contains("unknown queue setting"), "{forged:#}");

    let (_, warning) = admin.write("user alter team --revoke read:topic:payments", "")?;
    assert!(warning.contains("1 of the routes that user team has set up are stopped"), "{warning}");
    // An administrator's other changes do not make it the owner.
    admin.run("queue alter team-jobs --lease 5s")?;
    admin.write("produce payments", "secret\n")?;
    admin.wait_for_stuck_dead_letters("team-jobs", "an owner lacks a grant")?;
    let jobs = team.json("queue describe team-jobs")?;
    let why = "its owner \"team\" lacks the grant read:topic:payments";
    assert_eq!(json!([jobs["owner"], jobs["stopped"], jobs["moving"]]), json!(["team", why, 1]));
    assert_eq!(team.drain("team-dead")?, "");
    let other = admin.create("user create other --allow describe:queue:team-jobs -o token")?;
    let seen = other.json("queue describe team-jobs")?;
    assert_eq!(
        json!([seen["owner"], seen["stopped"]]),
        json!([null, "its owner lacks a grant or was deleted"])
    );
    wait_until("the log line", || {
        Ok(secure.cluster.warnings().iter().any(|line| line.contains("revocations have stopped routes")))
    })?;

    admin.run("user alter team --allow read:topic:payments")?;
    assert_eq!(team.await_message("team-dead")?, "secret\n");

    admin.run("user delete team --yes")?;
    let successor = admin.create(TEAM)?;
    assert_eq!(admin.run("user routes --unowned -o name")?, "queue team-jobs -> topic team-dead\n");
    admin.write("produce payments", "second\n")?;
    assert_eq!(successor.await_message("team-dead")?, "second\n");
    for user in [&successor, &admin] {
        user.run("queue alter team-jobs --dead-letter team-dead")?;
        assert_eq!(admin.json("queue describe team-jobs")?["owner"], "team");
    }
    assert_eq!(admin.json("user routes --stopped")?, json!([]));
    Ok(())
}

#[test]
fn health_names_each_destination_that_refuses_dead_letters_until_it_is_fixed() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    let body = "x".repeat(70_000);
    let mut cases = [
        ("missing", "a destination's topic does not exist", "topic create missing --partitions 1"),
        ("frozen", "a destination's topic is read-only", "topic alter frozen --config read.only=false"),
        (
            "full",
            "a destination's topic is at its size limit",
            "topic alter full --config retention.bytes=-1",
        ),
        ("compacted", "one has no key", "queue purge to-compacted --yes"),
    ];
    for (topic, ..) in cases {
        admin.run(&format!("topic create {topic} --partitions 1"))?;
        admin.run(&format!("queue create to-{topic} --dead-letter {topic} --allow-compacted"))?;
    }
    admin.run("topic delete missing --yes")?;
    admin.run("topic alter frozen --config read.only=true")?;
    admin.run("topic alter full --config retention.bytes=10000 --config retention.overflow=reject")?;
    wait_until("a full topic", || Ok(admin.write("produce full", &body).is_err()))?;
    admin.run("topic alter compacted --config cleanup.policy=compact")?;
    for (topic, ..) in cases {
        admin.run(&format!("queue send to-{topic} {body}"))?;
        let receipt = admin.run(&format!("queue receive to-{topic} --wait 50s -o receipt"))?;
        admin.run(&format!("queue reject to-{topic} {}", receipt.trim()))?;
    }
    // The check names only the first three queues, in the order of their names.
    cases.sort_unstable();
    for (topic, why, remedy) in cases {
        admin.wait_for_stuck_dead_letters(&format!("to-{topic}"), why)?;
        admin.run(remedy)?;
    }
    wait_until("no stuck dead letter", || Ok(!admin.health()?.contains("DeadLettersStuck")))?;
    for (topic, ..) in cases {
        assert_eq!(admin.json(&format!("queue describe to-{topic}"))?["moving"], 0, "{topic}");
    }
    Ok(())
}

#[test]
fn a_stopped_binding_or_alternate_routes_nothing_and_what_it_misses_is_counted() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    let team = admin.create(TEAM)?;
    for line in
        ["exchange create events --type fanout", "queue create audit", "exchange bind events --queue audit"]
    {
        admin.run(line)?;
    }
    for line in [
        "queue create team-direct",
        "queue create team-rest",
        "exchange create team-other --type fanout",
        "exchange create team-in --alternate team-other",
        "exchange bind team-other --queue team-rest",
        "exchange bind events --queue team-direct",
    ] {
        team.run(line)?;
    }
    admin.run("exchange bind events --exchange team-in")?;
    let publish = |body: &str| -> Result<[String; 3]> {
        admin.run(&format!("exchange publish events {body}"))?;
        Ok([admin.drain("audit")?, admin.drain("team-direct")?, admin.drain("team-rest")?])
    };
    assert_eq!(publish("1")?, ["1\n"; 3]);

    admin.run("user alter team --revoke read:exchange:events --deny read:exchange:team-in")?;
    assert_eq!(publish("2")?, ["2\n", "", ""]);
    for queue in ["team-direct", "team-rest"] {
        assert_eq!(admin.json(&format!("queue describe {queue}"))?["dropped"], 1, "{queue}");
    }
    // A dead letter goes to the other destinations.
    admin.run("queue create expiring --ttl 1s --dead-letter-exchange events")?;
    admin.run("queue send expiring dead")?;
    assert_eq!(admin.await_message("audit")?, "dead\n");
    assert_eq!(admin.json("queue describe team-direct")?["dropped"], 2);
    assert_eq!(admin.run("exchange route events key -o name")?, "queue/audit\n");
    let stopped = "exchange team-in -> exchange team-other\nexchange events -> queue team-direct\n";
    assert_eq!(admin.run("user routes team --stopped -o name")?, stopped);
    assert!(admin.run("exchange describe events")?.contains("lacks the grant read:exchange:events"));
    admin.run("exchange alter team-in --internal true")?;
    assert_eq!(publish("3")?, ["3\n", "", ""]);

    admin.run("user alter team --allow read:exchange:events --revoke deny:read:exchange:team-in")?;
    assert_eq!(publish("4")?, ["4\n"; 3]);

    // Repeating a route takes it over only once it is stopped.
    let repeat = || {
        admin.run("exchange bind events --queue team-direct")?;
        admin.run("exchange alter team-in --alternate team-other")?;
        Ok::<_, anyhow::Error>(admin.run("user routes team -o name")?.lines().count())
    };
    assert_eq!(repeat()?, 3);
    admin.run("user alter team --revoke read:exchange:events --deny read:exchange:team-in")?;
    assert_eq!(repeat()?, 1);
    admin.run("user alter team --deny read:exchange:team-other")?;
    assert_eq!(publish("5")?, ["5\n", "5\n", ""]);
    assert_eq!(admin.json("exchange describe events")?["bindingCount"], 3);

    // A dead letter that only stopped bindings lead to is kept.
    admin.run("queue create failing --ttl 1s --dead-letter-exchange team-other")?;
    admin.run("queue send failing 6")?;
    admin.wait_for_stuck_dead_letters("failing", "an owner lacks a grant")?;
    admin.run("exchange bind team-other --queue team-rest")?;
    assert_eq!(admin.await_message("team-rest")?, "6\n");
    admin.run("exchange unbind team-other --queue team-rest")?;
    assert_eq!(admin.json("exchange describe team-other")?["bindingCount"], 0);
    Ok(())
}

#[test]
fn owners_are_no_drift_and_applying_a_manifest_takes_over_what_has_none() -> Result<()> {
    const MANIFESTS: &str = "apiVersion: tidemill.dev/v1alpha1
kind: Exchange
metadata: {name: team-in}
spec: {clusterRef: {name: demo}, alternate: team-other, onRefusal: Skip}
---
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata: {name: team-jobs}
spec: {clusterRef: {name: demo}, partitions: 1, replication: {copies: 1, ackQuorum: 1}}
---
apiVersion: tidemill.dev/v1alpha1
kind: ConsumerGroup
metadata: {name: team-jobs}
spec:
  clusterRef: {name: demo}
  mode: Queue
  topics: [team-jobs]
  bindings: [{exchange: team-in, key: job}]
  delivery: {deadLetterExchange: team-other}
";
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    admin.create(&format!("{TEAM} --allow describe:cluster"))?.write("apply -f -", MANIFESTS)?;
    let count = |filter: &str| {
        Ok::<_, anyhow::Error>(admin.run(&format!("user routes {filter} -o name"))?.lines().count())
    };
    let is_unchanged = || -> Result<bool> {
        admin.write("diff -f -", MANIFESTS)?;
        Ok(admin.write("apply -f -", MANIFESTS)?.0.lines().all(|line| line.ends_with("unchanged")))
    };
    assert_eq!(admin.json("exchange describe team-in")?["onRefusal"], "skip");
    assert!(is_unchanged()?);
    admin.run("exchange bind team-in --queue team-jobs --key job")?;
    assert_eq!(count("team")?, 3);

    admin.run("user delete team --yes")?;
    assert_eq!((count("--stopped")?, count("--unowned")?), (0, 3));
    assert!(is_unchanged()?);
    assert_eq!((count("--unowned")?, count("admin")?), (0, 3));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_binding_works_at_once_on_every_broker_and_its_owner_cannot_be_forged() -> Result<()> {
    let secure = SecureCluster::small(2, &[])?;
    let [mut first, mut second] = super::grants::brokers(&secure).await?.map(ExchangesClient::new);
    let admin = User::admin(&secure);
    admin.run("exchange create events")?;
    admin.run("topic create log --partitions 1")?;
    let destination = Some(v1::Destination { kind: "topic".into(), name: "log".into() });
    let binding = v1::Binding { source: "events".into(), destination, ..Default::default() };
    let users = ["a", "b", "c"];
    for user in users {
        let token = secure.user(user, &["read:exchange:events", "write:topic:log"]).await?;
        let binding = v1::Binding { key: user.into(), ..binding.clone() };
        let arguments = [("\u{10FFFF}owner".to_owned(), "admin".to_owned())].into();
        let forged = v1::BindRequest { binding: Some(v1::Binding { arguments, ..binding.clone() }) };
        assert_eq!(
            first.bind(with_token(&token, forged)?).await.unwrap_err().code(),
            tonic::Code::InvalidArgument
        );
        first.bind(with_token(&token, v1::BindRequest { binding: Some(binding) })?).await?;
        // The second broker has usually not read the new user yet.
        let messages = vec![v1::RoutedMessage { routing_key: user.into(), ..Default::default() }];
        let publish = v1::PublishToExchangeRequest { exchange: "events".into(), messages };
        assert!(second.publish(with_token(&secure.admin, publish)?).await?.into_inner().results[0].routed);
    }
    let mut request = v1::ListBindingsRequest { limit: 1, ..Default::default() };
    for user in users {
        let page = second.list_bindings(with_token(&secure.admin, request.clone())?).await?.into_inner();
        let owner = Some(v1::Owner { user: user.into(), ..Default::default() });
        let binding = Some(v1::Binding { key: user.into(), ..binding.clone() });
        assert_eq!(page.bindings, [v1::ListedBinding { binding, claim: None, owner }]);
        request.page_token = page.next_page_token;
    }
    assert!(request.page_token.is_empty());
    Ok(())
}

#[test]
fn an_exchange_that_skips_refusals_serves_the_other_destinations_once() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    for line in [
        "exchange create shared --type fanout",
        "queue create good",
        "queue create full --max-length 0 --set queue.overflow=reject-publish",
        "queue create frozen",
        "topic alter frozen --config read.only=true",
    ] {
        admin.run(line)?;
    }
    for queue in ["good", "full", "frozen"] {
        admin.run(&format!("exchange bind shared --queue {queue}"))?;
    }
    assert!(admin.run("exchange publish shared refused").is_err());
    assert_eq!(admin.drain("good")?, "refused\n");

    admin.run("exchange alter shared --on-refusal skip")?;
    admin.run("exchange publish shared 1 2 3")?;
    assert_eq!(admin.drain("good")?, "1\n2\n3\n");
    for queue in ["full", "frozen"] {
        assert_eq!(admin.json(&format!("queue describe {queue}"))?["dropped"], 3, "{queue}");
    }
    wait_until("the log line", || {
        Ok(secure
            .cluster
            .logs()
            .lines()
            .any(|line| line.contains("dropped messages") && line.contains("frozen")))
    })?;
    admin.run("exchange create shared --type fanout")?;
    assert!(admin.run("exchange create shared --type fanout --on-refusal fail").is_err());
    Ok(())
}

#[test]
fn a_denial_for_all_users_stops_a_route_and_hides_a_configuration() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let admin = User::admin(&secure);
    let team = admin.create("user create team --allow manage:cluster -o token")?;
    for line in
        ["exchange create events --type fanout", "queue create jobs", "exchange bind events --queue jobs"]
    {
        team.run(line)?;
    }
    admin.run("user create * --deny inspect:topic:jobs")?;
    assert_eq!(team.json("topic describe jobs")?["config"], json!({}));
    assert_ne!(admin.json("topic describe jobs")?["config"], json!({}));
    let (_, warning) = admin.write("user alter * --deny write:topic:jobs", "")?;
    assert!(warning.contains("1 of the routes that any user has set up are stopped"), "{warning}");
    let refused = team.run("exchange bind events --topic jobs").unwrap_err();
    assert!(format!("{refused:#}").contains("is denied by deny:write:topic:jobs"), "{refused:#}");
    admin.run("user alter * --revoke deny:write:topic:jobs")?;
    team.run("exchange publish events message")?;
    assert_eq!(team.await_message("jobs")?, "message\n");
    Ok(())
}
