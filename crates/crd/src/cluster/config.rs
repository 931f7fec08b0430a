//! The keys of `spec.config`, and the values that the servers accept for them. A server exits on anything else.

use std::collections::BTreeMap;

use tidemill_types::units::Unit;

use self::Allowed::{Flag, Range, Text, Words};

/// The values that a key allows.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Allowed {
    /// A number from the first value to the second. The key's name tells whether it is a size, a duration or a count.
    Range(u64, u64),
    /// A boolean.
    Flag,
    /// One of these words.
    Words(&'static [&'static str]),
    /// Any text.
    Text,
}

/// The spellings of a boolean, in any case.
pub(crate) const FLAG_WORDS: [&str; 10] = ["true", "false", "on", "off", "yes", "no", "y", "n", "1", "0"];

const MAX: u64 = u64::MAX >> 1;
const DAY: u64 = 86_400_000;
const CENTURY: u64 = 36_600 * DAY;
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

/// The keys of each role that the operator does not set itself. Tests compare them with the servers.
pub(crate) const KEYS: &[(&str, Allowed)] = &[
    ("meta.session-ttl-ms", Range(100, 600_000)),
    ("meta.raft-heartbeat-ms", Range(1, 300_000)),
    ("meta.raft-election-min-ms", Range(2, 600_000)),
    ("meta.raft-election-max-ms", Range(3, 600_000)),
    ("meta.tick-ms", Range(1, 600_000)),
    ("meta.snapshot-every", Range(10, 10_000_000)),
    ("meta.rebalance-after-ms", Range(1, 600_000)),
    ("meta.lost-after-ms", Range(1_000, 30 * DAY)),
    ("meta.repair-grace-ms", Range(100, 3_600_000)),
    ("meta.compare-every-ms", Range(1_000, 365 * DAY)),
    ("meta.repairs-per-bookie", Range(1, 1_000)),
    ("meta.balance", Flag),
    ("meta.balance-min-bytes", Range(0, MAX)),
    ("meta.omit-keys-from-backups", Flag),
    ("meta.purge-wait-ms", Range(1, 7 * DAY)),
    ("bookie.segment-bytes", Range(2 * KIB, MAX)),
    ("bookie.first-segment-bytes", Range(0, MAX)),
    ("bookie.group-bytes", Range(1, MAX)),
    ("bookie.max-entry-bytes", Range(KIB, 64 * MIB)),
    ("bookie.add-queue-bytes", Range(KIB, MAX)),
    ("bookie.connection-add-bytes", Range(KIB, MAX)),
    ("bookie.read-in-flight-bytes", Range(KIB, MAX)),
    ("bookie.control-queue", Range(1, MAX)),
    ("bookie.index-cache-bytes", Range(0, MAX)),
    ("bookie.first-touch-reads", Range(1, MAX)),
    ("bookie.disk-read-only-percent", Range(1, 99)),
    ("bookie.disk-read-write-percent", Range(0, 98)),
    ("bookie.disk-reserve-bytes", Range(64 * KIB, MAX)),
    ("bookie.disk-recovery-stop-percent", Range(2, 100)),
    ("bookie.recent-bytes", Range(0, MAX)),
    ("bookie.scrub-interval-ms", Range(1, MAX)),
    ("bookie.scrub-bytes-per-second", Range(1, MAX)),
    ("bookie.rewrite-live-percent", Range(0, 90)),
    ("bookie.rewrite-bytes-per-second", Range(1, MAX)),
    ("bookie.sort-segments", Flag),
    ("bookie.pack-entries", Flag),
    ("bookie.reuse-segments", Flag),
    ("bookie.repair-bytes-per-second", Range(0, MAX)),
    ("bookie.balance-bytes-per-second", Range(1, MAX)),
    ("bookie.gc-pass-ms", Range(1, MAX)),
    ("broker.cors-origins", Text),
    ("broker.sqs-optional", Flag),
    ("broker.sqs-public-url", Text),
    ("broker.kafka-auto-create-topics", Flag),
    ("broker.kafka-optional", Flag),
    ("broker.amqp-optional", Flag),
    ("broker.amqp-management-optional", Flag),
    ("broker.schema-registry-optional", Flag),
    ("broker.auth-admin-token-file", Text),
    ("broker.memory-bytes", Range(64 * MIB - 512 * KIB, MAX)),
    ("broker.produce-wait-ms", Range(0, 600_000)),
    ("broker.stream-credit-bytes", Range(1, GIB)),
    ("broker.partition-credit-bytes", Range(1, GIB)),
    ("broker.max-message-bytes", Range(KIB, 8 * MIB - 64 * KIB)),
    ("broker.max-copies", Words(&["1", "2", "3", "4", "5", "6", "7", ""])),
    ("broker.ensemble-change-delay-ms", Range(1, CENTURY)),
    ("broker.ensemble-change-delay-restart-ms", Range(1, CENTURY)),
    ("broker.roll-bytes", Range(MIB, 64 * GIB)),
    ("broker.roll-ms", Range(1_000, CENTURY)),
    ("broker.idle-close-ms", Range(1, CENTURY)),
    ("broker.time-settle-ms", Range(1, CENTURY)),
    ("broker.internal-partitions", Range(1, 1_024)),
    ("broker.retention-ms", Range(1, CENTURY)),
    ("broker.offsets-retention-ms", Range(1, CENTURY)),
    ("broker.group-zone-settle-ms", Range(1, CENTURY)),
    ("broker.transaction-max-timeout-ms", Range(1_000, 2_147_483_647)),
    ("broker.group-lag-series", Range(0, 100_000)),
    ("broker.compacted-ledger-bytes", Range(MIB, GIB)),
    ("broker.compaction-keys-bytes", Range(KIB, TIB)),
    ("broker.compaction-bytes-per-second", Range(KIB, TIB)),
    ("broker.offload-bytes-per-second", Range(KIB, MAX)),
    ("broker.offload-cache-bytes", Range(4 * MIB, TIB)),
    ("broker.offload-catalog-ms", Range(100, CENTURY)),
    ("broker.offload-deletion-lag-ms", Range(0, CENTURY)),
    ("broker.offload-max-wait-ms", Range(1_000, CENTURY)),
    ("broker.offload-min-free-bytes", Range(0, MAX)),
    ("broker.restore-accept-gaps", Flag),
    ("broker.offload-site", Text),
    ("broker.takeover-concurrency", Range(1, 10_000)),
    ("broker.console", Words(&["off", "read-only", "actions"])),
    ("broker.drain-deadline-ms", Range(0, 600_000)),
    ("broker.connection-renewal-ms", Range(0, DAY)),
];

/// The keys that also allow 0, outside their range.
pub(crate) const ALLOW_ZERO: [&str; 2] = ["broker.offload-bytes-per-second", "broker.offload-cache-bytes"];

/// An entry becomes a flag, so the flags that every role has work as keys too.
pub(crate) const COMMON_FLAGS: &[(&str, Allowed)] = &[
    ("log-format", Words(&["text", "json"])),
    ("color", Words(&["auto", "always", "never"])),
    ("config", Text),
    ("metrics-token-file", Text),
    ("audit-log-file", Text),
    ("server", Text),
    ("context", Text),
    ("connect-to", Text),
    ("timeout", Text),
    ("ca-file", Text),
    ("token-file", Text),
    ("cert-file", Text),
    ("key-file", Text),
    ("tls-server-name", Text),
];

/// A rule about several numeric keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Relation {
    /// The keys, with their defaults.
    pub(crate) keys: &'static [(&'static str, u64)],
    /// Whether their values fit together.
    holds: fn(&[u64]) -> bool,
    /// The same in CEL, with the values in `v`.
    #[cfg_attr(not(feature = "kube"), expect(dead_code, reason = "only the generator reads it"))]
    pub(crate) cel: &'static str,
    pub(crate) message: &'static str,
}

pub(crate) const RELATIONS: [Relation; 4] = [
    Relation {
        keys: &[
            ("meta.raft-heartbeat-ms", 150),
            ("meta.raft-election-min-ms", 500),
            ("meta.raft-election-max-ms", 1_000),
        ],
        holds: |v| 2 * v[0] <= v[1] && v[1] < v[2],
        cel: "2.0 * v[0] <= v[1] && v[1] < v[2]",
        message: "meta.raft-election-min-ms must be at least twice meta.raft-heartbeat-ms, and below meta.raft-election-max-ms",
    },
    Relation {
        keys: &[
            ("bookie.disk-read-write-percent", 90),
            ("bookie.disk-read-only-percent", 95),
            ("bookie.disk-recovery-stop-percent", 98),
        ],
        holds: |v| v[0] < v[1] && v[1] < v[2],
        cel: "v[0] < v[1] && v[1] < v[2]",
        message: "bookie.disk-read-only-percent must be above bookie.disk-read-write-percent, and below bookie.disk-recovery-stop-percent",
    },
    Relation {
        keys: &[
            ("bookie.max-entry-bytes", 8 * MIB),
            ("bookie.add-queue-bytes", 64 * MIB),
            ("bookie.connection-add-bytes", 64 * MIB),
            ("bookie.read-in-flight-bytes", 32 * MIB),
        ],
        holds: |v| v.iter().all(|size| *size >= v[0]),
        cel: "v.all(n, n >= v[0])",
        message: "bookie.add-queue-bytes, bookie.connection-add-bytes and bookie.read-in-flight-bytes must each be at least bookie.max-entry-bytes",
    },
    Relation {
        keys: &[
            ("bookie.segment-bytes", 256 * MIB),
            ("bookie.max-entry-bytes", 8 * MIB),
            ("bookie.group-bytes", 4 * MIB),
        ],
        holds: |v| v[0] >= 2 * (v[1] + v[2].min(MIB)),
        cel: "v[0] >= 2.0 * (v[1] + (v[2] < 1048576.0 ? v[2] : 1048576.0))",
        message: "bookie.segment-bytes must be at least twice the sum of bookie.max-entry-bytes and bookie.group-bytes, of which at most 1MiB counts",
    },
];

/// Every key that `spec.config` can have, as `ROLE.KEY`.
#[must_use]
pub fn config_keys() -> Vec<String> {
    let common = |role| COMMON_FLAGS.iter().map(move |(flag, _)| format!("{role}.{flag}"));
    let own = KEYS.iter().map(|(key, _)| (*key).to_owned());
    own.chain(["meta", "bookie", "broker"].into_iter().flat_map(common)).collect()
}

/// Checks the entries that the renderer passes to the servers. It reports malformed and reserved keys itself.
///
/// # Errors
/// The first problem, which starts with its field.
pub fn check_config(config: &BTreeMap<String, String>) -> Result<(), String> {
    for (key, value) in config {
        let Some((role, name)) = key.split_once('.') else { continue };
        if crate::render::RESERVED.contains(&name) {
            continue;
        }
        let own = KEYS.iter().find(|(known, _)| *known == key.as_str());
        let found = own.or_else(|| COMMON_FLAGS.iter().find(|(known, _)| *known == name));
        let why = match found {
            Some((_, allowed)) => expectation(key, *allowed, value),
            None => Some(format!("is not a known key: `tidemill {role} --help` lists them")),
        };
        if let Some(why) = why {
            return Err(format!("spec.config[{key}]: {why}"));
        }
    }
    for relation in RELATIONS {
        let value = |&(key, default): &(&str, u64)| {
            config.get(key).and_then(|text| number(key, text)).unwrap_or(default)
        };
        if !(relation.holds)(&relation.keys.iter().map(value).collect::<Vec<_>>()) {
            return Err(format!("spec.config: {}", relation.message));
        }
    }
    Ok(())
}

/// What the key allows, unless it allows this value.
fn expectation(key: &str, allowed: Allowed, value: &str) -> Option<String> {
    let word = value.trim().to_ascii_lowercase();
    match allowed {
        Range(min, max) => {
            let is_valid = number(key, value).is_some_and(|n| {
                (n >= min && (n <= max || max == MAX)) || (n == 0 && ALLOW_ZERO.contains(&key))
            });
            (!is_valid).then(|| format!("must be {} from {min} to {max}", unit_name(Unit::of_key(key))))
        }
        Flag => (!FLAG_WORDS.contains(&word.as_str())).then(|| "must be true or false".to_owned()),
        Words(words) => (!words.contains(&word.as_str())).then(|| format!("must be {}", alternatives(words))),
        Text => None,
    }
}

fn number(key: &str, text: &str) -> Option<u64> {
    Unit::of_key(key).map_or_else(|| text.trim().parse().ok(), |unit| unit.parse(text).ok())
}

/// What a value with this unit is, for messages.
pub(crate) fn unit_name(unit: Option<Unit>) -> &'static str {
    match unit {
        Some(Unit::Bytes) => "a size, such as 512MiB, or a number of bytes",
        Some(Unit::Millis) => "a duration, such as 30s, or a number of milliseconds",
        None => "a whole number",
    }
}

/// The words as a phrase, for messages.
pub(crate) fn alternatives(words: &[&str]) -> String {
    format!("one of {}", words.join(", ").trim_end_matches(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row of the reference page, which is generated from the servers: the key, the kind of its value and its default.
    fn documented() -> BTreeMap<String, (String, String)> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
        let page = std::fs::read_to_string(path).unwrap();
        let mut rows = BTreeMap::new();
        for section in page.split("\n## ").skip(1) {
            let role = section.lines().next().unwrap();
            for row in section.lines().filter_map(|line| line.strip_prefix("| `")) {
                let cells: Vec<&str> = row.split(" | ").collect();
                let name = cells[0].trim_end_matches('`');
                if !crate::render::RESERVED.contains(&name) {
                    rows.insert(format!("{role}.{name}"), (cells[1].to_owned(), cells[2].to_owned()));
                }
            }
        }
        rows
    }

    fn check(key: &str, value: &str) -> Result<(), String> {
        check_config(&[(key.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn the_keys_and_defaults_are_those_of_the_servers() {
        let documented = documented();
        let mut keys: Vec<&str> = KEYS.iter().map(|(key, _)| *key).collect();
        keys.sort_unstable();
        assert_eq!(keys, documented.keys().collect::<Vec<_>>());
        for (key, allowed) in KEYS {
            let (kind, default) = &documented[*key];
            assert_eq!(matches!(allowed, Flag), kind.starts_with("true"), "{key}");
            if !default.contains(' ') {
                assert_eq!(check(key, default), Ok(()));
            }
        }
        for (key, default) in RELATIONS.iter().flat_map(|relation| relation.keys) {
            assert_eq!(number(key, &documented[*key].1), Some(*default), "{key}");
        }
    }

    #[test]
    fn a_mistake_names_its_key() {
        for (key, value, message) in [
            ("broker.roll-byte", "1", "spec.config[broker.roll-byte]: is not a known key"),
            ("bookie.roll-bytes", "1Gi", "spec.config[bookie.roll-bytes]: is not a known key"),
            ("broker.roll-bytes", "1KiB", "spec.config[broker.roll-bytes]: must be a size"),
            ("meta.tick-ms", "1h 30m", "spec.config[meta.tick-ms]: must be a duration"),
            ("meta.log-format", "xml", "spec.config[meta.log-format]: must be one of text, json"),
            (
                "bookie.disk-read-only-percent",
                "80",
                "spec.config: bookie.disk-read-only-percent must be above",
            ),
        ] {
            let error = check(key, value).unwrap_err();
            assert!(error.starts_with(message), "{error}");
        }
    }
}
