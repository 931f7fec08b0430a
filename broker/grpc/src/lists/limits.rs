//! How long the lists of a request may be. The core enforces the same limits after decoding.

use tidemill_broker_core::api::schema_import::MAX_IMPORT_ITEMS;
use tidemill_broker_core::limits::{
    MAX_CHOSEN_MESSAGES, MAX_CONTROL_ITEMS, MAX_FETCH_PARTITIONS, MAX_GROUP_PARTITIONS, MAX_HEADERS,
    MAX_LIST_OFFSETS, MAX_PARTITIONS, MAX_QUEUE_MESSAGES, MAX_RECORDS,
};
use tidemill_types::{
    schema::MAX_REFERENCES,
    tenant::MAX_PATTERNS,
    user::{MAX_GRANTS, MAX_IDENTITIES},
};

/// The limit of a list that [`LIMITS`] does not name. No request needs more items than a topic can have partitions.
const DEFAULT: usize = MAX_PARTITIONS as usize;
/// Headers over all records of one `Publish` or `PublishBatch` request.
pub(crate) const MAX_PUBLISH_HEADERS: usize = 500_000;
/// Headers, or routing keys of one list, over all messages of one request to a queue or an exchange.
const MAX_SEND_HEADERS: usize = 100_000;

/// A method, the path of a list in its request, and the most items of that list in the whole request.
pub(super) const LIMITS: &[(&str, &str, usize)] = &[
    ("/tidemill.v1.Producer/Produce", "records", MAX_RECORDS),
    // The inspection has its own rule for these.
    ("/tidemill.v1.Producer/Produce", "records.headers", usize::MAX),
    ("/tidemill.v1.Messages/Publish", "records", MAX_RECORDS),
    ("/tidemill.v1.Messages/Publish", "records.headers", MAX_PUBLISH_HEADERS),
    ("/tidemill.v1.Messages/CommitProgress", "pending", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Messages/ConsumeStream", "updates", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Messages/ConsumeStream", "updates.outputs", MAX_RECORDS),
    ("/tidemill.v1.Messages/ConsumeStream", "updates.dead_letters", MAX_RECORDS),
    ("/tidemill.v1.Messages/ConsumeStream", "start.ends", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Queues/Send", "messages", MAX_QUEUE_MESSAGES),
    ("/tidemill.v1.Queues/Send", "messages.headers", MAX_SEND_HEADERS),
    ("/tidemill.v1.Queues/Acknowledge", "receipts", MAX_QUEUE_MESSAGES),
    ("/tidemill.v1.Queues/Release", "receipts", MAX_QUEUE_MESSAGES),
    ("/tidemill.v1.Queues/Reject", "receipts", MAX_QUEUE_MESSAGES),
    ("/tidemill.v1.Queues/Extend", "receipts", MAX_QUEUE_MESSAGES),
    ("/tidemill.v1.Queues/RedriveMessages", "positions", MAX_CHOSEN_MESSAGES),
    ("/tidemill.v1.Queues/DeleteMessages", "positions", MAX_CHOSEN_MESSAGES),
    ("/tidemill.v1.Queues/DeadLetterMessages", "positions", MAX_CHOSEN_MESSAGES),
    ("/tidemill.v1.Exchanges/Publish", "messages", MAX_QUEUE_MESSAGES),
    ("/tidemill.v1.Exchanges/Publish", "messages.headers", MAX_SEND_HEADERS),
    ("/tidemill.v1.Exchanges/Publish", "messages.cc", MAX_SEND_HEADERS),
    ("/tidemill.v1.Exchanges/Publish", "messages.bcc", MAX_SEND_HEADERS),
    ("/tidemill.v1.Exchanges/ExplainRoute", "headers", MAX_HEADERS),
    ("/tidemill.v1.Exchanges/ApplyBindings", "bindings", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Consumer/Fetch", "partitions", MAX_FETCH_PARTITIONS),
    ("/tidemill.v1.Consumer/FetchStream", "fetch.partitions", MAX_FETCH_PARTITIONS),
    ("/tidemill.v1.Consumer/ListOffsets", "partitions", MAX_LIST_OFFSETS),
    ("/tidemill.v1.Groups/CommitOffsets", "offsets", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Groups/CheckMarks", "reached", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Groups/FetchOffsets", "partitions", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Groups/ResetOffsets", "exact.offsets", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Transactions/AddOffsets", "offsets", MAX_GROUP_PARTITIONS),
    ("/tidemill.v1.Control/ApplyTopics", "topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Control/DeleteTopics", "topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Control/ReleaseClaims", "claims", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Control/ListTopics", "names", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.MirrorTools/CompareMirror", "topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.MirrorTools/RevertMirror", "topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.SchemaImport/ImportSchemas", "versions", MAX_IMPORT_ITEMS),
    ("/tidemill.v1.SchemaImport/ImportSchemas", "levels", MAX_IMPORT_ITEMS),
    ("/tidemill.v1.Mirrors/ApplyMirror", "config.topics.include", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/ApplyMirror", "config.topics.exclude", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/ApplyMirror", "config.groups.include", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/ApplyMirror", "config.groups.exclude", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/ApplyMirror", "config.promote.topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/ApplyMirror", "config.resync.topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/PromoteTopics", "topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/ResyncTopics", "resync.topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Mirrors/CheckReadOnly", "topics", MAX_CONTROL_ITEMS),
    ("/tidemill.v1.Schemas/ApplySchema", "definition.references", MAX_REFERENCES),
    ("/tidemill.v1.Schemas/ApplySchema", "pending", MAX_REFERENCES),
    ("/tidemill.v1.Schemas/LookUpSchema", "definition.references", MAX_REFERENCES),
    ("/tidemill.v1.Schemas/CheckSchema", "pending", MAX_REFERENCES),
    ("/tidemill.v1.Schemas/CheckSchema", "definition.references", MAX_REFERENCES),
    ("/tidemill.v1.Users/ApplyUser", "user.grants", MAX_GRANTS),
    ("/tidemill.v1.Users/ApplyUser", "user.identities", MAX_IDENTITIES),
    ("/tidemill.v1.Users/ApplyTenant", "tenant.topics", MAX_PATTERNS),
    ("/tidemill.v1.Users/ApplyTenant", "tenant.queues", MAX_PATTERNS),
    ("/tidemill.v1.Users/ApplyTenant", "tenant.users", MAX_PATTERNS),
];

/// The most items of the list at `path` in a request of `method`.
pub(super) fn of(method: &str, path: &str) -> usize {
    LIMITS.iter().find(|limit| (limit.0, limit.1) == (method, path)).map_or(DEFAULT, |limit| limit.2)
}
