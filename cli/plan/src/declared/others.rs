//! The declared effects of the fields of all kinds but Cluster. The tables of settings declare the rest for topics and queues.

use serde_json::Value;

use super::{
    Declared::{FromTable, Harmless, Immutable, Rule, When},
    Row,
    edit::{Edit, UNLIMITED, had_value},
};
use crate::finding::Effect::{
    AccessLost, Advice, BindingsRemoved, ClientsStop, KeysMove, MirrorStopped, OffsetsReset, RecordsDeleted,
    SchemaIncompatible, TopicsPromoted, UnknownDeletion, Waits,
};

const CLUSTER_REF: Row = ("spec.clusterRef", "name namespace", Immutable);
const PAUSED: Row = ("spec", "paused", Rule(Waits));
const BINDINGS: Row = ("spec.bindings[]", "exchange headers key match", Rule(BindingsRemoved));
/// It takes effect only when the object is removed, and the plan of that change reports it.
const DELETION_POLICY: Row = ("spec", "deletionPolicy", Harmless);

pub(super) static TOPIC: &[Row] = &[
    CLUSTER_REF,
    PAUSED,
    BINDINGS,
    DELETION_POLICY,
    ("spec", "purgeAfter", Harmless),
    // It takes effect only with more partitions, and the plan of that change reports it.
    ("spec", "unorderedGrowth", Harmless),
    ("spec", "topicName", Immutable),
    ("spec", "adoption", Rule(UnknownDeletion)),
    ("spec", "partitions", Rule(KeysMove)),
    ("spec", "config", FromTable),
];

pub(super) static GROUP: &[Row] = &[
    CLUSTER_REF,
    PAUSED,
    BINDINGS,
    DELETION_POLICY,
    ("spec", "groupName mode", Immutable),
    ("spec", "offsetsRetention reset.id reset.requireEmpty reset.to", Rule(OffsetsReset)),
    ("spec", "storage.partitions", Rule(KeysMove)),
    ("spec", "assignment.static", Rule(ClientsStop)),
    // Committed offsets stay as they are. The start of a topic's first queue has a rule of its own.
    ("spec", "assignment.strategy consumption limits.maxLag startAt", Harmless),
];

pub(super) static EXCHANGE: &[Row] = &[
    CLUSTER_REF,
    PAUSED,
    BINDINGS,
    DELETION_POLICY,
    ("spec", "exchangeName type", Immutable),
    ("spec", "adoption", Rule(Advice)),
    (
        "spec",
        "alternate",
        When(
            had_value,
            BindingsRemoved,
            "messages that match no binding no longer reach the old alternate exchange",
        ),
    ),
    (
        "spec",
        "internal",
        When(|e| e.new == true, ClientsStop, "clients can no longer publish to the exchange"),
    ),
    (
        "spec",
        "onRefusal",
        When(
            |e| e.new == "Skip",
            Advice,
            "a destination that refuses a message misses it, and the publisher gets no error",
        ),
    ),
    (
        "spec",
        "hashHeader",
        When(|_| true, KeysMove, "messages are hashed by another value, so they move to other destinations"),
    ),
    ("spec", "delayHeader", When(had_value, Advice, "messages with the old header are no longer delayed")),
];

const NOT_COPIED: &str = "what the mirror no longer selects is not copied any more";

pub(super) static MIRROR: &[Row] = &[
    CLUSTER_REF,
    PAUSED,
    ("spec", "adoption", Rule(Advice)),
    ("spec", "bytesPerSecond maxLag", Harmless),
    (
        "spec",
        "source",
        When(|_| true, MirrorStopped, "copying stops unless the new source is the same cluster"),
    ),
    ("spec.topics spec.groups", "include", When(includes_less, MirrorStopped, NOT_COPIED)),
    ("spec.topics spec.groups", "exclude", When(excludes_more, MirrorStopped, NOT_COPIED)),
    ("spec.promote", "mode topics", Rule(TopicsPromoted)),
    ("spec.resync", "id topics", Rule(RecordsDeleted)),
];

pub(super) static SCHEMA: &[Row] = &[
    CLUSTER_REF,
    PAUSED,
    DELETION_POLICY,
    ("spec", "subject", Immutable),
    // A subject that is taken over keeps its versions.
    ("spec", "adoption", Harmless),
    ("spec", "compatibility definition type", Rule(SchemaIncompatible)),
    ("spec.references[]", "name schemaRef subject version", Rule(SchemaIncompatible)),
];

pub(super) static USER: &[Row] = &[
    CLUSTER_REF,
    ("spec", "username", Immutable),
    ("spec.commonMetadata", "annotations labels", Harmless),
    (
        "spec",
        "certificateCommonName certificateSubject grants oidc.issuer oidc.subject oidcGroup.group oidcGroup.issuer \
      password.key password.secretName secretName serviceAccountName",
        Rule(AccessLost),
    ),
    (
        "spec",
        "keepPreviousCredential",
        When(|e| e.is_shorter(0), Advice, "pods get less time to load a credential that is replaced"),
    ),
    (
        "spec.quotas",
        "bytesInPerSecond bytesOutPerSecond connections requestsPerSecond",
        When(
            |e| e.is_lower(UNLIMITED),
            ClientsStop,
            "its clients are slowed down or refused at the lower quota",
        ),
    ),
];

/// Whether the names and prefixes in `wide` select all that those in `narrow` select. An absent list stands for `default`.
fn selects_all(wide: &Value, narrow: &Value, default: &[&'static str]) -> bool {
    let [wide, narrow]: [Vec<&str>; 2] = [wide, narrow].map(|list| match list.as_array() {
        Some(items) => items.iter().filter_map(Value::as_str).collect(),
        None => default.to_vec(),
    });
    let covers = |wide: &str, narrow: &str| {
        wide == narrow || wide.strip_suffix('*').is_some_and(|prefix| narrow.starts_with(prefix))
    };
    narrow.iter().all(|narrow| wide.iter().any(|wide| covers(wide, narrow)))
}

fn includes_less(edit: &Edit<'_>) -> bool {
    !selects_all(edit.new, edit.old, &["*"])
}

fn excludes_more(edit: &Edit<'_>) -> bool {
    !selects_all(edit.old, edit.new, &[])
}
