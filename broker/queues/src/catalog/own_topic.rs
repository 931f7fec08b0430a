//! The configuration of the topic that is created for a queue.

use std::collections::HashMap;

use tidemill_broker_base::topic_settings::DELETE_ON_ACK;

/// A body of 1 MiB, as SQS allows, with its headers.
const MAX_MESSAGE_BYTES: u32 = (1 << 20) + (128 << 10);
/// Small, because space comes back by whole ledgers.
const ROLL_BYTES: u64 = 64 << 20;

/// The configuration of a topic that is created for a queue. Only settling removes its messages.
pub(crate) fn topic_config(overrides: &HashMap<String, String>) -> HashMap<String, String> {
    let defaults = [
        (DELETE_ON_ACK, true.to_string()),
        ("retention.ms", "-1".to_owned()),
        ("max.message.bytes", MAX_MESSAGE_BYTES.to_string()),
        ("roll.bytes", ROLL_BYTES.to_string()),
    ];
    defaults.into_iter().map(|(key, value)| (key.to_owned(), value)).chain(overrides.clone()).collect()
}
