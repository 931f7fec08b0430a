//! Data in the formats of feature level 11 opens whole: the ids, internal settings and tallies of queues.
//!
//! The fixture has the same queues twice. One set is in the snapshots of the metadata and of the queue state, and the other only in the
//! logs after them.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::Cluster;

use super::{
    data,
    fixture::{Fixture, IN_SNAPSHOT, options},
    recording::Recording,
    set::{Set, force_state_snapshot},
};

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

const FIXTURE: Fixture = Fixture::new(
    11,
    &[
        IN_SNAPSHOT,
        "internal.id",
        "internal.dedup.salt",
        "internal.earlier",
        "internal.read.only.topics",
        "internal.trimmed.topics",
    ],
);

fn check_counts(set: &Set<'_>) -> Result<()> {
    for (queue, expected) in COUNTS {
        assert_eq!(set.counts(queue)?, expected, "{queue} of {}", set.prefix);
    }
    Ok(())
}

#[test]
fn data_of_feature_level_11_opens_whole() -> Result<()> {
    let mut secure = FIXTURE.start(options())?;
    for set in FIXTURE.sets(&secure) {
        check_counts(&set)?;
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
    check_counts(set)
}

#[test]
#[ignore = "writes e2e/fixtures/level-11.tar.gz, which must never change"]
fn record_feature_level_11() -> Result<()> {
    let mut recording = Recording::start(FIXTURE, options())?;
    let reader =
        recording.runtime.block_on(recording.secure.user("reader", &["read:topic:*", "manage:group:*"]))?;
    record(&recording.set(), &reader)?;
    force_state_snapshot(&recording.set())?;
    let log_start = recording.set().state_log_start()?;

    recording.restart(Cluster::stop)?;
    record(&recording.set(), &reader)?;
    ensure!(recording.set().state_log_start()? == log_start, "a second snapshot has replaced the events");
    recording.finish(&[])
}
