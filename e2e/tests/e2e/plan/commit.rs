//! Random commits. Each has its own names, so many can share a cluster.

use serde_json::{Value, json};

use super::scene::{RECORDS, object};
use crate::dice::Dice;

/// The retention whose deletions a test can wait for.
pub(super) const BRIEF: &str = "1s";
const LONG: [&str; 3] = ["2d", "30d", "Unlimited"];
const ANY: [&str; 5] = [BRIEF, BRIEF, "2d", "30d", "Unlimited"];
const POLICIES: [&str; 4] = ["Delete", "Delete", "Compact", "CompactAndDelete"];

// The places of the objects in a folder.
const CLUSTER: usize = 0;
const ORDERS: usize = 1;
const BILLING: usize = 2;
const QUEUE: usize = 3;
const USER: usize = 4;
const LEGACY: usize = 5;

/// One folder before and after a commit. An object that is absent is `null`.
pub(super) struct Commit {
    pub(super) seed: u64,
    base: Vec<Value>,
    new: Vec<Value>,
    /// Topics of the same Cluster in another folder, which the plan does not read.
    pub(super) elsewhere: Vec<Value>,
    /// The `retention.ms` of the topic `legacy`, which a client has created.
    pub(super) legacy_retention: &'static str,
}

fn present(objects: &[Value]) -> Vec<Value> {
    objects.iter().filter(|object| !object.is_null()).cloned().collect()
}

fn name(seed: u64, thing: &str) -> String {
    format!("s{seed}-{thing}")
}

impl Commit {
    pub(super) fn new(seed: u64) -> Self {
        let dice = &mut Dice(seed);
        let of = |kind: &str, thing: &str, mut spec: Value| {
            spec["clusterRef"] = json!({"name": name(seed, "main")});
            object(kind, &name(seed, thing), spec)
        };
        let grants = |dice: &mut Dice| {
            let things = dice.pick(&[&["jobs"][..], &["team"], &["jobs", "team"], &["*"]]);
            json!(
                things
                    .iter()
                    .map(|thing| format!("describe:topic:{}", name(seed, thing)))
                    .collect::<Vec<_>>()
            )
        };
        let removal = |dice: &mut Dice| dice.pick(&["Delete", "Delete", "Retain"]);
        let defaults = json!({"topicDefaults": {"retentionTime": dice.pick(&["2d", "30d"])}});
        let orders = json!({
            "retention": dice.pick(&[&json!({}), &json!({"time": "9d"}), &json!({"time": "Unlimited"})]),
            "cleanupPolicy": dice.pick(&POLICIES),
            "deletionPolicy": removal(dice),
            "deletionProtection": dice.roll(5) == 0,
        });
        let base = vec![
            object("Cluster", &name(seed, "main"), defaults),
            of("Topic", "orders", orders),
            of(
                "ConsumerGroup",
                "billing",
                json!({"topics": [name(seed, "jobs")], "deletionPolicy": removal(dice)}),
            ),
            of("ConsumerGroup", "jobs", json!({"mode": "Queue", "deletionPolicy": removal(dice)})),
            // The User refers to a Cluster outside the folder.
            object("User", &name(seed, "app"), json!({"grants": grants(dice)})),
            Value::Null,
        ];
        let mut new = base.clone();
        for _ in 0..=dice.roll(4) {
            let (place, field, value) = match dice.roll(12) {
                0 => (CLUSTER, "topicDefaults", json!({"retentionTime": dice.pick(&[BRIEF, "2d", "30d"])})),
                1 => (ORDERS, "retention", json!({"time": dice.pick(&ANY)})),
                2 => (ORDERS, "retention", json!({})),
                3 => (ORDERS, "cleanupPolicy", json!(dice.pick(&POLICIES))),
                4 => (ORDERS, "partitions", json!(2)),
                5 => (BILLING, "reset", json!({"id": "again", "to": "earliest"})),
                // Brokers refuse a limit that the waiting messages exceed, so this one drops only later messages.
                6 => (
                    QUEUE,
                    "delivery",
                    json!({"maxLength": RECORDS, "overflow": dice.pick(&["DropHead", "RejectPublish"])}),
                ),
                7 => (USER, "grants", grants(dice)),
                8 | 9 => {
                    let time = if dice.roll(2) == 0 { BRIEF } else { dice.pick(&LONG) };
                    let adoption = dice.pick(&["Take", "Take", "Take", "IfMatches"]);
                    new[LEGACY] =
                        of("Topic", "legacy", json!({"adoption": adoption, "retention": {"time": time}}));
                    continue;
                }
                _ => {
                    new[dice.pick(&[ORDERS, BILLING, QUEUE, USER])] = Value::Null;
                    continue;
                }
            };
            if !new[place].is_null() {
                new[place]["spec"][field] = value;
            }
        }
        // A compacted topic with records refuses to grow, and so refuses the other changes of its object too.
        let compacts = |topic: &Value| topic["spec"]["cleanupPolicy"] != "Delete";
        if (compacts(&base[ORDERS]) || compacts(&new[ORDERS]))
            && let Some(spec) = new[ORDERS].get_mut("spec").and_then(Value::as_object_mut)
        {
            spec.remove("partitions");
        }
        let elsewhere = vec![
            of("Topic", "team", json!({})),
            of("Topic", "jobs", json!({"retention": {"time": "Unlimited"}})),
        ];
        Self { seed, base, new, elsewhere, legacy_retention: dice.pick(&["-1", "172800000"]) }
    }

    pub(super) fn name(&self, thing: &str) -> String {
        name(self.seed, thing)
    }

    pub(super) fn base(&self) -> Vec<Value> {
        present(&self.base)
    }

    pub(super) fn proposed(&self) -> Vec<Value> {
        present(&self.new)
    }

    /// The objects that a GitOps tool prunes.
    pub(super) fn removed(&self) -> Vec<Value> {
        let removed = self.base.iter().zip(&self.new).filter(|(old, new)| !old.is_null() && new.is_null());
        removed.map(|(old, _)| old.clone()).collect()
    }
}
