//! The table of a topic's settings.

use tidemill_placement::{
    BOOKIE_POOLS, NAME_LIST, OWNER_BROKERS, OWNER_PARTITIONS, OWNER_ZONES, PIN_LIST, Pins,
};
use tidemill_types::{
    FieldError, Replication, TopicConfig,
    cleanup::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, OVERFLOW_REJECT, RETENTION_OVERFLOW},
    growth::{GROWTH_LEVEL, UNORDERED_KEY},
    mirror::READ_ONLY,
    schema::{self},
    setting::{
        Deletes::{self, If, Never},
        Flag, Setting,
        Values::{self, Boolean, Limit, Number, OneOf, SetOf, Text},
    },
    text::quoted,
    topic_schema::{self, Framing, Part, Strategy, Validation},
};

use crate::{
    Effective, deletions,
    limits::{MAX_MESSAGE_CEILING, MAX_MS, MAX_ROLL_BYTES, MIN_ROLL_BYTES, MIN_ROLL_MS},
    settings::{
        DEDUP_WINDOW, DELETE_ON_ACK, DELETION_PROTECTION, KEYLESS_ROUTING, KEYLESS_ZONE, MERGE_BATCHES,
    },
    stored::{
        self,
        Stored::{self, Field, Named},
        number,
    },
};

/// One setting of a topic.
#[derive(Debug)]
pub struct Row {
    /// What users see of it.
    pub setting: Setting,
    /// Which of its changes delete records sooner.
    pub deletes: Deletes<Effective>,
    stored: Stored,
}

impl Row {
    /// The row of `key`.
    #[must_use]
    pub fn find(key: &str) -> Option<&'static Self> {
        TABLE.iter().find(|row| row.setting.key == key)
    }

    /// Whether a manifest must use the setting's field. The others can also be keys of `spec.config`.
    #[must_use]
    pub fn needs_field(&self) -> bool {
        self.setting.field.is_some() && matches!(self.stored, Field(_))
    }

    /// Validates `value` and stores it. An empty one resets the setting.
    pub(crate) fn set(&self, config: &mut TopicConfig, value: &str) -> Result<(), FieldError> {
        let Setting { key, values, .. } = self.setting;
        let normal = values.normalise(value).filter(|_| !value.is_empty());
        if normal.is_none() && !value.is_empty() {
            let allowed = format!("{}, or empty for the default", values.expected());
            return Err(FieldError::invalid(&format!("config.{key}"), quoted(value), &allowed));
        }
        self.store(config, normal);
        Ok(())
    }

    pub(crate) fn store(&self, config: &mut TopicConfig, value: Option<String>) {
        match self.stored {
            Named => config.settings.set(self.setting.key, value),
            Field(store) => store(config, value.as_deref()),
        }
    }
}

const COPIES: Values = Number(1, Replication::MAX_COPIES as i64);
const LONGEST_MS: i64 = MAX_MS.cast_signed();
const NAMES: Values = Text {
    accepts: tidemill_placement::is_name_list,
    expected: NAME_LIST,
    pattern: Some(("[A-Za-z0-9._-]+(,[A-Za-z0-9._-]+)*", "a comma-separated list of names")),
};
// The feature levels that introduced these keys. Ledger headers and the operator depend on a key's level.
const ANNOTATIONS_LEVEL: u32 = 12;
const TENANTS_LEVEL: u32 = 14;
const MIRRORS_LEVEL: u32 = 15;
const SCHEMAS_LEVEL: u32 = 16;
const STRATEGY_LEVEL: u32 = 17;
const MERGE_LEVEL: u32 = 17;
const KEYLESS_LEVEL: u32 = 18;
const PROTECTION_LEVEL: u32 = 18;

const RATIO: &str = "a number from 0 to 1 with at most three decimals";

/// A setting of the validation of keys or values. Its field has the same path as its key.
const fn of_schema(
    key: &'static str,
    values: Values,
    default: &'static str,
    description: &'static str,
    level: u32,
) -> Row {
    let setting = Setting::new(key, values, default, description);
    let setting = setting.guide("../guides/schemas.md#validate-records").field(key).level(level).mirrored();
    Row { setting, deletes: Never, stored: Named }
}

const fn subject(part: Part) -> Row {
    let expected = "1 to 512 bytes without control characters";
    let values = Text { accepts: schema::is_valid_name, expected, pattern: None };
    let default = match part {
        Part::Key => "TOPIC-key",
        Part::Value => "TOPIC-value",
    };
    of_schema(part.keys().subject, values, default, "The subject that has the schemas.", SCHEMAS_LEVEL)
}

const fn validation(part: Part) -> Row {
    let description =
        "What a broker checks before it stores a record: nothing, the schema's `Id`, or also the `Payload`.";
    of_schema(part.keys().validation, OneOf(Validation::NAMES), "None", description, SCHEMAS_LEVEL)
}

const fn framing(part: Part) -> Row {
    let description = "How a record names its schema. With `None`, the subject's latest version applies.";
    of_schema(part.keys().framing, OneOf(Framing::NAMES), "Confluent", description, SCHEMAS_LEVEL)
}

const fn message(part: Part) -> Row {
    let expected = "the full name of a Protobuf message, such as shop.Order";
    let values = Text { accepts: topic_schema::is_message_name, expected, pattern: None };
    of_schema(
        part.keys().message,
        values,
        "any with Confluent framing, otherwise the first",
        "The full name of the Protobuf message.",
        SCHEMAS_LEVEL,
    )
}

const fn strategy(part: Part) -> Row {
    let description = "Which subjects have the schemas: that of the `TopicName`, or one for each `RecordName` or `TopicRecordName`.";
    of_schema(part.keys().strategy, OneOf(Strategy::NAMES), "TopicName", description, STRATEGY_LEVEL)
}

/// Every setting, in the order of the reference.
pub static TABLE: &[Row] = &[
    Row {
        setting: Setting::new("copies", COPIES, "3", "Replication factor of new ledgers, 1 to 7.")
            .flag(Flag::new("replicas").short('r'))
            .field("replication.copies"),
        deletes: Never,
        stored: Field(|config, value| {
            config.replication.copies = number(value).unwrap_or(Replication::default().copies);
        }),
    },
    Row {
        setting: Setting::new(
            "ackQuorum",
            COPIES,
            "2",
            "Number of replicas that sync a record before it is acknowledged, at most `copies`.",
        )
        .field("replication.ackQuorum"),
        deletes: Never,
        stored: Field(|config, value| {
            config.replication.ack_quorum = number(value).unwrap_or(Replication::default().ack_quorum);
        }),
    },
    Row {
        setting: Setting::new(
            "retention.ms",
            Limit(LONGEST_MS),
            "the broker's retention-ms, which is 7d unless it is set",
            "How long to keep records, including in the bucket, or unlimited (-1).",
        )
        .guide("../guides/topics.md#retention")
        .flag(Flag::new("retention"))
        .field("retention.time")
        .policy("max-age")
        .mirrored(),
        deletes: If { change: "a shorter time with the policy `delete`", reason: deletions::retention_ms },
        stored: Field(|config, value| config.retention_ms = stored::retention_ms(value)),
    },
    Row {
        setting: Setting::new(
            "retention.bytes",
            Limit(i64::MAX),
            "unlimited",
            "How much data to keep per partition, or unlimited (-1).",
        )
        .flag(Flag::new("retention-bytes"))
        .field("retention.bytes")
        .policy("max-length-bytes")
        .mirrored(),
        deletes: If {
            change: "a lower limit with the policy `delete` and `drop-oldest`",
            reason: deletions::retention_bytes,
        },
        stored: Field(|config, value| config.retention_bytes = number(value)),
    },
    Row {
        setting: Setting::new(
            RETENTION_OVERFLOW,
            OneOf(&["drop-oldest", OVERFLOW_REJECT]),
            "drop-oldest",
            "What a partition does at its size limit: delete its oldest records (`drop-oldest`), or refuse writes (`reject`).",
        )
        .guide("../guides/limits.md#a-topic-that-refuses-writes")
        .flag(
            Flag::new("retention-overflow")
                .value_name("ACTION"),
        )
        .field("retentionOverflow")
        .spellings(&[("drop-oldest", "DropOldest"), (OVERFLOW_REJECT, "Reject")])
        .level(TENANTS_LEVEL)
        .mirrored(),
        deletes: If { change: "`drop-oldest` with a size limit", reason: deletions::retention_overflow },
        stored: Named,
    },
    Row {
        setting: Setting::new(
            "cleanup.policy",
            SetOf(&["delete", "compact"]),
            "delete",
            "How old records are removed: by the retention (`delete`), by later records with their key (`compact`), or both \
             (`compact,delete`).",
        )
        .guide("../guides/topics.md#compaction")
        .field("cleanupPolicy")
        .spellings(&[("delete", "Delete"), ("compact", "Compact"), ("compact,delete", "CompactAndDelete")])
        .mirrored(),
        deletes: If {
            change: "adding `compact`, or adding `delete` with a limited retention",
            reason: deletions::cleanup_policy,
        },
        stored: Field(|config, value| config.cleanup.policy = stored::policy(value)),
    },
    Row {
        setting: Setting::new(
            "min.cleanable.dirty.ratio",
            Text {
                accepts: |value| stored::permille(value).is_some(),
                expected: RATIO,
                pattern: Some(("0+[.]?|0*[.][0-9]{1,3}|0*1([.]0{0,3})?", RATIO)),
            },
            "0.5",
            "The share of uncompacted data that starts a compaction.",
        )
        .mirrored(),
        deletes: If { change: "a lower ratio with the policy `compact`", reason: deletions::dirty_ratio },
        stored: Field(|config, value| config.cleanup.min_dirty_permille = value.and_then(stored::permille)),
    },
    Row {
        setting: Setting::new(
            MIN_COMPACTION_LAG,
            Number(0, i64::MAX),
            "0",
            "Records that are younger than this are not compacted.",
        )
        .mirrored(),
        deletes: If {
            change: "a shorter time with the policy `compact`",
            reason: deletions::min_compaction_lag,
        },
        stored: Named,
    },
    Row {
        setting: Setting::new(
            MAX_COMPACTION_LAG,
            Number(1, i64::MAX),
            "unlimited",
            "The age of a record that starts a compaction at any ratio.",
        )
        .level(ANNOTATIONS_LEVEL)
        .mirrored(),
        deletes: If {
            change: "a shorter time with the policy `compact`",
            reason: deletions::max_compaction_lag,
        },
        stored: Named,
    },
    Row {
        setting: Setting::new(
            "delete.retention.ms",
            Number(0, LONGEST_MS),
            "24h",
            "How long compaction keeps tombstones.",
        )
        .mirrored(),
        deletes: If {
            change: "a shorter time with the policy `compact`",
            reason: deletions::tombstone_retention,
        },
        stored: Field(|config, value| config.cleanup.delete_horizon_ms = number(value)),
    },
    Row {
        setting: Setting::new(
            "max.message.bytes",
            Number(1_024, MAX_MESSAGE_CEILING as i64),
            "1MiB",
            "The largest batch, from 1KiB to 64KiB less than 8MiB.",
        )
        .field("maxMessageBytes")
        .mirrored(),
        deletes: Never,
        stored: Field(|config, value| config.max_message_bytes = number(value)),
    },
    // Smaller ledgers are deleted closer to the end of the retention, but never before it.
    Row {
        setting: Setting::new(
            "roll.bytes",
            Number(MIN_ROLL_BYTES.cast_signed(), MAX_ROLL_BYTES.cast_signed()),
            "1GiB, and at most a quarter of retention.bytes",
            "The size of a ledger, 1MiB to 64GiB. It is at least a 32nd of `retention.bytes`.",
        ),
        deletes: Never,
        stored: Field(|config, value| config.roll_bytes = number(value)),
    },
    Row {
        setting: Setting::new(
            "roll.ms",
            Number(MIN_ROLL_MS.cast_signed(), LONGEST_MS),
            "24h, and at most a quarter of retention.ms",
            "The age at which a ledger is closed. It is at least 1s and a 32nd of `retention.ms`.",
        ),
        deletes: Never,
        stored: Field(|config, value| config.roll_ms = number(value)),
    },
    // Retention and compaction count from the append time with either type.
    Row {
        setting: Setting::new(
            "message.timestamp.type",
            OneOf(&["CreateTime", "LogAppendTime"]),
            "CreateTime",
            "Whether a record has the producer's timestamp (`CreateTime`) or the broker's (`LogAppendTime`).",
        )
        .mirrored(),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            MERGE_BATCHES,
            Boolean,
            "true",
            "With `false`, Kafka consumers get the batches as they were written.",
        )
        .guide("kafka.md#other-differences")
        .level(MERGE_LEVEL)
        .mirrored(),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(READ_ONLY, Boolean, "false", "Refuse writes, truncation and new partitions.")
            .field("readOnly")
            .level(MIRRORS_LEVEL),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            DELETION_PROTECTION,
            Boolean,
            "false",
            "Refuse to delete or truncate the topic, and refuse every change of its settings that deletes records sooner.",
        )
        .flag(Flag::new("deletion-protection").value_name("BOOL"))
        .field("deletionProtection")
        .level(PROTECTION_LEVEL),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            DELETE_ON_ACK,
            Boolean,
            "false",
            "Delete the records that all of the topic's queues have settled.",
        )
        .field("deleteOnAck")
        .mirrored(),
        deletes: If { change: "turning it on", reason: deletions::delete_on_ack },
        stored: Named,
    },
    Row {
        setting: Setting::new(
            DEDUP_WINDOW,
            Number(1_000, tidemill_queue::MAX_DEDUP_WINDOW_MS.cast_signed()),
            "up to 1h for idempotency keys, otherwise none",
            "How long idempotency keys and deduplication ids are remembered, 1s to 24h.",
        )
        .field("dedupWindow")
        .mirrored(),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            "offload.enabled",
            Boolean,
            "true",
            "With `false`, nothing more is uploaded to the bucket. Offloaded records stay readable.",
        )
        .guide("../guides/tiered-storage.md")
        .field("offload.enabled"),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            "offload.max.wait.ms",
            Number(1_000, i64::MAX),
            "1h",
            "The longest wait until a record's upload starts, at least 1s.",
        )
        .field("offload.maxWait"),
        deletes: Never,
        stored: Named,
    },
    // Bookies drop only what the bucket has, so the local retention deletes no record.
    Row {
        setting: Setting::new(
            "local.retention.ms",
            Number(-1, i64::MAX),
            "4h after the upload",
            "How long bookies keep offloaded records.",
        )
        .field("offload.localRetention.time"),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            "local.retention.bytes",
            Number(-1, i64::MAX),
            "unlimited",
            "How much offloaded data bookies keep per partition.",
        )
        .field("offload.localRetention.bytes"),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            BOOKIE_POOLS,
            NAMES,
            "all pools",
            "The pools for new ledgers and repairs. The bookies `ssd-2` and `demo-bookie-ssd-2` are in the pool `ssd`.",
        )
        .field("placement.bookiePools"),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(OWNER_ZONES, NAMES, "all zones", "The zones whose brokers own the partitions.")
            .field("placement.zones"),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(OWNER_BROKERS, NAMES, "none", "Further brokers that own the partitions, by name.")
            .field("placement.brokers"),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            OWNER_PARTITIONS,
            Text {
                accepts: Pins::is_valid,
                expected: PIN_LIST,
                pattern: Some((
                    "[A-Za-z0-9._-]+:[0-9]+(,[0-9]+|;[A-Za-z0-9._-]+:[0-9]+)*",
                    "a list such as broker-0:0,2;broker-1:1",
                )),
            },
            "none",
            "Pins of partitions to brokers, such as `broker-0:0,2;broker-1:1`, in at most 16KiB. They take precedence.",
        )
        .level(ANNOTATIONS_LEVEL),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            KEYLESS_ROUTING,
            OneOf(&["any", KEYLESS_ZONE]),
            "any",
            "Where records without a key go: to `any` partition, or to one whose owner is in the `zone` of the broker that \
             receives them.",
        )
        .guide("../guides/topics.md#keep-records-without-keys-in-their-zone")
        .flag(Flag::new("keyless-routing").value_name("WHERE"))
        .field("keylessRouting")
        .spellings(&[("any", "Any"), (KEYLESS_ZONE, "Zone")])
        .level(KEYLESS_LEVEL),
        deletes: Never,
        stored: Named,
    },
    Row {
        setting: Setting::new(
            UNORDERED_KEY,
            Number(1, 100_000),
            "none",
            "The number of partitions up to which the topic grows without keeping the order of keys.",
        )
        .guide("../guides/topics.md#add-partitions")
        .level(GROWTH_LEVEL),
        deletes: Never,
        stored: Named,
    },
    subject(Part::Key),
    validation(Part::Key),
    framing(Part::Key),
    message(Part::Key),
    strategy(Part::Key),
    subject(Part::Value),
    validation(Part::Value),
    framing(Part::Value),
    message(Part::Value),
    strategy(Part::Value),
];
