//! Data in the formats of feature level 11 opens whole: the ids, internal settings and tallies of queues.
//!
//! The fixture has the same queues twice. One set is in the snapshots of the metadata and of the queue state, and the other only in the
//! logs after them.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::security::SecureCluster;

use super::{
    data,
    fixture::{
        Fixture, IN_LOG, IN_SNAPSHOT, check_first_set_is_in_snapshot, force_snapshot, options, options_with,
    },
    wait_until,
};

const INTERNAL_SETTINGS: [&str; 5] = [
    "internal.id",
    "internal.dedup.salt",
    "internal.earlier",
    "internal.read.only.topics",
    "internal.trimmed.topics",
];

/// The counts of each queue that are not 0.
const COUNTS: [(&str, &str); 10] = [
    (
        "@tally",
        "accepted=29 available=1 acknowledged=1 filtered=7 purged=5 dropped=15 expired=4 deliveryLimit=3 rejected=2 deleted=6",
    ),
    ("@skipped", "accepted=3 dropped=3 deleted=3"),
    ("@retired", "accepted=2 dropped=2 deleted=2"),
    ("@trimmed", "accepted=1 available=1"),
    ("@earlier", "accepted=1 available=1"),
    ("@salted", "accepted=2 available=1 purged=1"),
    ("@compacted", "accepted=1 available=1"),
    ("@read-only", ""),
    ("@redriven", "accepted=2 available=1 deadLettered=1"),
    ("@dead", "accepted=1 redriven=1"),
];

const FIXTURE: Fixture = Fixture(11);

/// Runs commands on one set of queues and topics. In a command, `@` stands for the prefix of their names.
pub(super) struct Set<'a> {
    pub(super) secure: &'a SecureCluster,
    pub(super) prefix: &'a str,
}

impl Set<'_> {
    /// Runs a command whose arguments contain no spaces.
    pub(super) fn run_as(&self, token: &str, line: &str, input: &str) -> Result<String> {
        let line = line.replace('@', &format!("{}-", self.prefix));
        let args: Vec<&str> = line.split(' ').chain(["--quiet"]).collect();
        Ok(self.secure.cli(token, &args, input.as_bytes())?.ok().with_context(|| line.clone())?.stdout)
    }

    pub(super) fn run(&self, line: &str) -> Result<String> {
        self.run_as(&self.secure.admin, line, "")
    }

    /// Gives a command so many lines of input.
    pub(super) fn write(&self, line: &str, count: usize) -> Result<()> {
        self.run_as(&self.secure.admin, line, &"message\n".repeat(count)).map(drop)
    }

    pub(super) fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} -o json"))?)?)
    }

    pub(super) fn create_topic(&self, name: &str) -> Result<()> {
        self.run(&format!("topic create {name} --retention unlimited")).map(drop)
    }

    /// Creates a topic that keeps its records, and a queue with the same name. `flags` is empty or begins with a space.
    pub(super) fn create(&self, name: &str, flags: &str) -> Result<()> {
        self.create_topic(name)?;
        self.run(&format!("queue create {name} --topic {name}{flags}")).map(drop)
    }

    /// Receives one message, and runs `queue ack`, `queue release` or `queue reject` on it.
    pub(super) fn settle(&self, verb: &str, queue: &str) -> Result<()> {
        let receipt = self.run(&format!("queue receive {queue} --wait 30s -o receipt"))?;
        self.run(&format!("queue {verb} {queue} {}", receipt.trim())).map(drop)
    }

    /// The counts in the form of [`COUNTS`]. The queue first reads its topic, and stores what it has read.
    pub(super) fn counts(&self, queue: &str) -> Result<String> {
        let queue = self.json(&format!("queue describe {queue}"))?;
        let totals = "accepted available inFlight delayed moving acknowledged deadLettered redriven filtered purged dropped";
        let reasons = "expired deliveryLimit rejected overflow deleted unreadable unknown";
        let mut counts = Vec::new();
        for (object, keys) in [(&queue, totals), (&queue["droppedBy"], reasons)] {
            for key in keys.split(' ') {
                let count = object[key].as_u64().with_context(|| format!("no {key} in {queue}"))?;
                if count > 0 {
                    counts.push(format!("{key}={count}"));
                }
            }
        }
        Ok(counts.join(" "))
    }

    pub(super) fn wait_for_count(&self, queue: &str, count: &str) -> Result<()> {
        wait_until(&format!("{count} in {queue}"), || Ok(self.counts(queue)?.split(' ').any(|c| c == count)))
    }

    fn check_counts(&self) -> Result<()> {
        for (queue, expected) in COUNTS {
            assert_eq!(self.counts(queue)?, expected, "{queue} of {}", self.prefix);
        }
        Ok(())
    }

    /// Above 0 once a snapshot has replaced the earlier events of all queues.
    pub(super) fn state_log_start(&self) -> Result<u64> {
        let topic = self.json("topic describe __queue_state")?;
        topic["partitions"][0]["logStart"].as_u64().with_context(|| format!("no log start in {topic}"))
    }
}

fn check_metadata_snapshot(data: &Path) -> Result<()> {
    check_first_set_is_in_snapshot(data, INTERNAL_SETTINGS.into_iter().chain([IN_SNAPSHOT]))
}

#[test]
fn data_of_feature_level_11_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.open_secure(options())?;
    let data = secure.cluster.data();
    check_metadata_snapshot(&data)?;
    secure.cluster.up()?;

    for prefix in [IN_SNAPSHOT, IN_LOG] {
        let set = Set { secure: &secure, prefix };
        set.check_counts()?;
        check_settings(&set)?;
        check_headers(&set)?;
    }
    secure.cluster.kill_all()
}

fn check_settings(set: &Set<'_>) -> Result<()> {
    // The message was sent before the queue had these limits.
    assert_eq!(
        set.json("queue describe @earlier")?["settings"],
        json!({
            "queue.topics": format!("{}-earlier", set.prefix),
            "queue.max.deliveries": "1",
            "queue.ttl.ms": "1000",
        })
    );
    set.settle("release", "@earlier")?;
    assert_eq!(set.json("queue receive @earlier --wait 30s")?["deliveries"], 2);

    // The id gets the key that it got after the purge, whether or not the window still has it.
    set.write("queue send @salted --dedup-id same", 1)?;
    let key = |record: &Value| {
        let headers = record["headers"].as_array()?;
        headers.iter().find(|header| header["key"] == "tidemill-dedup-key").map(|h| h["value"].clone())
    };
    let records = data::json_lines(&set.run("consume @salted --until-end -o json")?)?;
    let mut keys: Vec<Value> = records.iter().map(key).collect::<Option<_>>().context("no key")?;
    keys.dedup();
    assert_eq!(keys.len(), 2, "{records:?}");

    assert_eq!(set.json("queue describe @compacted")?["settings"]["queue.allow.compacted"], "true");
    assert_eq!(set.json("queue receive @trimmed --wait 30s")?["offset"], 2);
    // A queue that is not read-only would prevent this.
    set.run("topic alter @read-only --config cleanup.policy=compact").map(drop)
}

/// The topic has a message and its redrive. Neither matches the filter, and a header of each has the queue's id.
fn check_headers(set: &Set<'_>) -> Result<()> {
    assert_eq!(set.run("consume @redriven --until-end")?, "message\n", "a consumer does not see the redrive");
    assert_eq!(set.json("queue receive @redriven --wait 30s --ack")?["offset"], 1);
    // The queue reads a topic from its start when it gets it again.
    set.create_topic("@empty")?;
    set.run("queue alter @redriven --set queue.topics=@empty")?;
    set.run("queue alter @redriven --set queue.topics=@redriven")?;
    assert_eq!(set.counts("@redriven")?, "accepted=4 available=2 acknowledged=1 deadLettered=1");
    Ok(())
}

/// Gives each cause another count.
fn record_tally(set: &Set<'_>) -> Result<()> {
    set.create("@tally", " --filter-key a --max-deliveries 1")?;
    let send = |count| set.write("queue send @tally --key a", count);
    for (verb, count) in [("ack", 1), ("reject", 2), ("release", 3)] {
        send(count)?;
        (0..count).try_for_each(|_| set.settle(verb, "@tally"))?;
    }
    set.write("queue send @tally --key a --ttl 1s", 4)?;
    set.wait_for_count("@tally", "expired=4")?;
    send(5)?;
    set.run("queue purge @tally --yes")?;
    send(6)?;
    set.write("produce @tally --key b", 7)?;
    set.wait_for_count("@tally", "filtered=7")?;
    set.run("topic truncate @tally --before latest --yes")?;
    send(1)
}

fn record_deletions(set: &Set<'_>) -> Result<()> {
    // An idle queue reads its topic every 2 seconds. If it does so before the truncation, it counts the records as filtered.
    set.create_topic("@skipped")?;
    set.write("produce @skipped --key b", 3)?;
    set.run("queue create @skipped --topic @skipped --filter-key a")?;
    set.run("topic truncate @skipped --before latest --yes")?;
    ensure!(!set.counts("@skipped")?.contains("filtered"), "the queue has read the records; record again");

    set.create("@retired", "")?;
    set.write("queue send @retired", 2)?;
    set.wait_for_count("@retired", "available=2")?;
    set.run("topic delete @retired --yes")?;
    set.wait_for_count("@retired", "deleted=2")?;

    set.create_topic("@trimmed")?;
    set.write("produce @trimmed", 3)?;
    set.run("topic truncate @trimmed --partition 0 --before 2 --yes")?;
    set.run("queue create @trimmed --topic @trimmed").map(drop)
}

fn record_settings(set: &Set<'_>, reader: &str) -> Result<()> {
    set.create("@earlier", "")?;
    set.write("queue send @earlier", 1)?;
    set.run("queue alter @earlier --max-deliveries 1 --ttl 1s")?;

    set.create("@salted", " --dedup-window 1s")?;
    set.write("queue send @salted --dedup-id same", 1)?;
    set.run("queue purge @salted --yes")?;
    set.write("queue send @salted --dedup-id same", 1)?;

    set.run("topic create @compacted --config cleanup.policy=compact")?;
    set.run("queue create @compacted --topic @compacted --allow-compacted")?;
    set.write("queue send @compacted --key a", 1)?;

    set.create_topic("@read-only")?;
    set.run_as(reader, "queue create @read-only --topic @read-only", "").map(drop)
}

fn record_headers(set: &Set<'_>) -> Result<()> {
    set.create("@redriven", " --filter-key a --dead-letter @dead")?;
    set.write("queue send @redriven --key a", 1)?;
    set.settle("reject", "@redriven")?;
    set.wait_for_count("@redriven", "deadLettered=1")?;
    set.run("queue redrive @dead")?;
    set.run("queue alter @redriven --filter-key b").map(drop)
}

fn record(set: &Set<'_>, reader: &str) -> Result<()> {
    record_deletions(set)?;
    record_tally(set)?;
    record_settings(set, reader)?;
    record_headers(set)?;
    set.check_counts()
}

/// A snapshot of the queue state starts after 4 MiB of events. Each release stores its error, which compresses well.
pub(super) fn force_state_snapshot(set: &Set<'_>) -> Result<()> {
    set.run("queue create filler")?;
    set.write("queue send filler", 200)?;
    let error = "e".repeat(1_000);
    wait_until("a snapshot of the queue state", || {
        let receipts = set.run("queue receive filler --max 200 --wait 30s -o receipt")?;
        set.run(&format!("queue release filler {} --error {error}", receipts.trim().replace('\n', " ")))?;
        Ok(set.state_log_start()? > 0)
    })?;
    set.run("queue delete filler --yes").map(drop)
}

#[test]
#[ignore = "writes e2e/fixtures/level-11.tar.gz, which must never change"]
fn record_feature_level_11() -> Result<()> {
    FIXTURE.check_absent()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let mut secure = SecureCluster::start(options_with([], true))?;
    let data = secure.cluster.data();
    let reader = runtime.block_on(secure.user("reader", &["read:topic:*", "manage:group:*"]))?;

    let set = Set { secure: &secure, prefix: IN_SNAPSHOT };
    record(&set, &reader)?;
    force_state_snapshot(&set)?;
    let log_start = set.state_log_start()?;
    force_snapshot(&secure, &runtime, "last-change")?;

    secure.cluster.stop()?;
    *secure.cluster.options_mut() = options();
    secure.cluster.up()?;
    let set = Set { secure: &secure, prefix: IN_LOG };
    record(&set, &reader)?;
    ensure!(set.state_log_start()? == log_start, "a second snapshot has replaced the events");
    secure.cluster.kill_all()?;
    check_metadata_snapshot(&data)?;

    FIXTURE.record(&data, &[])
}
