//! A move that lists a purged message, in the snapshot of the queue state and in the events after it.

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use tidemill_e2e::security::SecureCluster;
use tidemill_queue::{PartitionQueue, Record, Store};
use tidemill_types::GroupName;

use crate::upgrade::{
    fixture::{IN_LOG, IN_SNAPSHOT},
    set::{Set, force_state_snapshot},
};

/// Replays the stored state of all queues. Returns whether the move of `@moving` lists a message that is gone, after each of
/// that queue's records.
fn lists_purged_message(set: &Set<'_>) -> Result<Vec<bool>> {
    let name = GroupName::new(&format!("{}-moving", set.prefix))?;
    let lists =
        |p: &PartitionQueue| p.current_move().is_some_and(|m| m.offsets.iter().any(|o| !p.contains(*o)));
    let (mut store, mut states) = (Store::default(), Vec::new());
    for line in set.run("consume __queue_state --until-end -o json")?.lines() {
        let line: Value = serde_json::from_str(line)?;
        let record = match line["value"].as_str() {
            Some(text) => Record::decode(text.as_bytes())?,
            None => Record::decode(&STANDARD.decode(line["value"]["base64"].as_str().context("no value")?)?)?,
        };
        if record.queue == name {
            let id = record.partition;
            store.replay(record);
            states.extend(store.partition(&name, id).map(lists));
        }
    }
    Ok(states)
}

/// The message that is left in the move arrives, and the purged one is not sent again.
///
/// A partition forgets a producer after a day, and the fixture is older. So if the recorded batch was written, its target no longer
/// knows that, and the message that is left may follow it a second time.
pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let states = lists_purged_message(set)?;
    let first = states.iter().position(|lists| *lists).context("no move lists a purged message")?;
    assert_eq!(first == 0, set.prefix == IN_SNAPSHOT, "{states:?}");

    set.wait_for_count("@moving", "deadLettered=1")?;
    assert_eq!(set.counts("@moving")?, "accepted=2 deadLettered=1 purged=1");
    let arrived = set.run("consume @slow --until-end")?;
    let allowed = ["message\nkept\n", "message\npurged\nkept\n", "message\npurged\nkept\nkept\n"];
    assert!(allowed.contains(&arrived.as_str()), "{arrived}");
    Ok(())
}

/// Creates the queue, and a dead-letter topic that needs every bookie.
pub(super) fn create(set: &Set<'_>) -> Result<()> {
    set.run("topic create @slow --partitions 1 --retention unlimited --config ackQuorum=3")?;
    set.run("queue create @moving --partitions 1 --lease 1h --dead-letter @slow")?;
    set.run("queue send @moving purged kept").map(drop)
}

fn delete_from_move(set: &Set<'_>) -> Result<()> {
    let peeked = set.json("queue peek @moving --max 1")?;
    let position = peeked["position"].as_str().context("no position")?;
    let receipts = set.run("queue receive @moving --max 2 --wait 30s -o receipt")?;
    set.run(&format!("queue reject @moving {}", receipts.trim().replace('\n', " ")))?;
    set.run(&format!("queue delete-messages @moving {position} --yes")).map(drop)
}

/// Freezes a bookie, so that the moves of both sets stay unfinished until the cluster is killed.
pub(super) fn record(secure: &SecureCluster) -> Result<()> {
    let sets = [IN_SNAPSHOT, IN_LOG].map(|prefix| Set { secure, prefix });
    for set in &sets {
        set.write("produce @slow", 1)?;
    }
    secure.cluster.freeze("bookie-2")?;
    delete_from_move(&sets[0])?;
    force_state_snapshot(&sets[0])?;
    delete_from_move(&sets[1])?;
    for set in &sets {
        let states = lists_purged_message(set)?;
        ensure!(states.last() == Some(&true), "the move of {} has ended: {states:?}", set.prefix);
    }
    Ok(())
}
