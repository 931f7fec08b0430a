//! Protobuf messages as the pages read them.
//!
//! This is the JSON mapping, with names in camel case and enums by name. Fields with default values are present, and only an
//! unset `optional` field or message is absent. A 64-bit integer is a number, or a string if a page would round it.

use prost::Name;
use serde_json::Value;
use tidemill_broker_core::{RequestError, api::json_mapping};
use tidemill_schema::Integers;

use super::Reply;

/// A JSON object. Set `value["name"]` to add what the message lacks.
pub(super) fn message<M: Name>(message: &M) -> Reply {
    let failed = |why: String| RequestError::internal("print a response", &why);
    let json = json_mapping()?.print(&M::full_name(), &message.encode_to_vec(), Integers::NumbersWhereExact);
    serde_json::from_str(&json.map_err(|e| failed(e.to_string()))?).map_err(|e| failed(e.to_string()))
}

/// A JSON array, such as the rows of a page.
pub(super) fn rows<'a, M: Name + 'a>(messages: impl IntoIterator<Item = &'a M>) -> Reply {
    messages.into_iter().map(message).collect::<Result<Value, _>>()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidemill_proto::v1::TopicStatistics;

    use super::*;

    #[test]
    fn integers_are_numbers_unless_a_page_would_round_them() {
        let topic =
            TopicStatistics { stored_bytes: 1 << 53, local_bytes: (1 << 53) - 1, ..Default::default() };
        let shown = message(&topic).unwrap();
        assert_eq!(shown["storedBytes"], json!("9007199254740992"));
        assert_eq!(shown["localBytes"], json!(9_007_199_254_740_991_u64));
        assert_eq!(shown["partitions"], json!(0));
    }
}
