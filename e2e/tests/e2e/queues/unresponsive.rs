//! Dead letters whose destination stops responding.

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, tidemill};

use super::{LIMIT, json, stdout};

#[test]
fn dead_letters_on_their_way_can_be_purged_or_deleted_and_the_others_arrive_once() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let server = format!("--server={}", cluster.server());
    let cli = |line: &str| {
        let args: Vec<&str> = [server.as_str()].into_iter().chain(line.split(' ')).collect();
        Ok::<_, anyhow::Error>(tidemill(&args, b"first\n", LIMIT)?.ok()?.stdout)
    };
    // Only this topic needs every bookie.
    cli("topic create dead --partitions 1 --config ackQuorum=3")?;
    cli("produce dead")?;
    let mut rejections = Vec::new();
    for name in ["purged", "deleted"] {
        stdout(&cluster, &format!("create {name} --fifo --partitions 1 --lease 1h --dead-letter dead"))?;
        let mut rejection = format!("reject {name}");
        for key in ["a", "b"] {
            stdout(&cluster, &format!("send {name} --key {key} {name}-{key}"))?;
            let receipt = stdout(&cluster, &format!("receive {name} --wait 60s -o receipt"))?;
            rejection = format!("{rejection} {}", receipt.trim());
        }
        rejections.push(rejection);
    }
    let peeked = stdout(&cluster, "peek deleted -o json")?;
    let first: serde_json::Value = serde_json::from_str(peeked.lines().next().context("a message")?)?;
    let deletion =
        format!("delete-messages deleted {} --yes", first["position"].as_str().context("a position")?);

    cluster.freeze("bookie-0")?;
    let remove = |rejection: &str, remedy: &str| {
        cli(&format!("queue {rejection}"))?;
        cli(&format!("queue {remedy}"))
    };
    let (purged, deleted) = std::thread::scope(|scope| {
        let purge = scope.spawn(|| remove(&rejections[0], "purge purged --yes"));
        let deleted = remove(&rejections[1], &deletion);
        (purge.join().unwrap(), deleted)
    });
    assert_eq!(purged?, "queue purged: 2 messages purged\n");
    deleted?;
    for (name, expected) in [("purged", [0, 2]), ("deleted", [1, 1])] {
        let counts = json(&cluster, &format!("describe {name}"))?;
        assert_eq!(["moving", "purged"].map(|key| counts[key].as_u64()), expected.map(Some), "{name}");
        stdout(&cluster, &format!("send {name} --key a next"))?;
        assert_eq!(stdout(&cluster, &format!("receive {name} --wait 60s --ack -o value"))?, "next\n");
    }

    cluster.thaw("bookie-0")?;
    // The key continues once its dead letter has left.
    stdout(&cluster, "send deleted --key b last")?;
    assert_eq!(stdout(&cluster, "receive deleted --wait 60s --ack -o value")?, "last\n");
    let arrived = cli("consume dead --from earliest --until-end")?;
    let count = |body: &str| arrived.lines().filter(|line| *line == body).count();
    assert_eq!(count("deleted-b"), 1, "{arrived}");
    assert!(["deleted-a", "purged-a", "purged-b"].into_iter().all(|body| count(body) <= 1), "{arrived}");
    cluster.stop()
}

#[test]
fn a_redrive_does_not_report_a_message_that_was_deleted_on_its_way() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let server = format!("--server={}", cluster.server());
    let cli = |line: &str| {
        let args: Vec<&str> = [server.as_str()].into_iter().chain(line.split(' ')).collect();
        tidemill(&args, b"first\n", LIMIT)
    };
    // Only this topic needs every bookie.
    cli("topic create jobs --partitions 1 --config ackQuorum=3")?.ok()?;
    cli("produce jobs")?.ok()?;
    stdout(&cluster, "create jobs --topic jobs")?;
    stdout(&cluster, "create dead --partitions 1")?;
    stdout(&cluster, "send dead deleted kept")?;
    let mut positions = Vec::new();
    for line in stdout(&cluster, "peek dead -o json")?.lines() {
        let message: serde_json::Value = serde_json::from_str(line)?;
        positions.push(message["position"].as_str().context("a position")?.to_owned());
    }

    cluster.freeze("bookie-0")?;
    let line =
        format!("queue redrive dead --to jobs --timeout 50s --message {}", positions.join(" --message "));
    let redriven = std::thread::scope(|scope| {
        let redrive = scope.spawn(|| cli(&line));
        while json(&cluster, "describe dead")?["moving"] != 2 {
            ensure!(!redrive.is_finished(), "the redrive has ended early");
        }
        // The deletion skips the message until its move has begun.
        while json(&cluster, "describe dead")?["purged"] != 1 {
            ensure!(!redrive.is_finished(), "the redrive has ended early");
            cli(&format!("queue delete-messages dead {} --yes --timeout 4s", positions[0]))?;
        }
        cluster.thaw("bookie-0")?;
        redrive.join().unwrap()
    })?;
    assert_eq!(redriven.stdout, "queue dead: 1 message moved\n", "{}", redriven.stderr);
    assert!(redriven.stderr.contains(&format!("{}: ", positions[0])), "{}", redriven.stderr);
    let counts = json(&cluster, "describe dead")?;
    assert_eq!(["redriven", "purged"].map(|key| counts[key].as_u64()), [Some(1); 2]);
    cluster.stop()
}
