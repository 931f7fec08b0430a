//! The position of a message, with which a user chooses it.

use std::fmt;

use serde::{Deserialize, Serialize};
use tidemill_types::{PartitionId, TopicId};

use crate::{
    api::QueueInfo,
    error::{RequestError, quoted},
};

/// Written as `TOPIC_ID-PARTITION-OFFSET`. A topic that is created again has another ID, so an old position names none of its
/// messages. Pages follow the order of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The partition that stores the message.
    pub partition: PartitionId,
    /// The message's offset there.
    pub offset: u64,
}

impl Position {
    /// Reads the written form. An error names `field`.
    pub fn parse(field: &str, text: &str) -> Result<Self, RequestError> {
        let read = || {
            let (topic, rest) = text.split_once('-')?;
            let (index, offset) = rest.split_once('-')?;
            let partition = PartitionId { topic: TopicId(topic.parse().ok()?), index: index.parse().ok()? };
            Some(Self { partition, offset: offset.parse().ok()? })
        };
        let allowed = "a position from a page of the queue's messages, such as 7-0-42";
        read().ok_or_else(|| RequestError::invalid(field, quoted(text), allowed))
    }
}

impl QueueInfo {
    /// The position of the message at this offset, if the queue reads the topic.
    #[must_use]
    pub fn position_of(&self, topic: &str, index: u32, offset: u64) -> Option<String> {
        let topic = self.topics.iter().find(|own| own.name == topic)?.id;
        Some(Position { partition: PartitionId { topic, index }, offset }.to_string())
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.partition.topic.0, self.partition.index, self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_three_numbers() {
        let position = Position { partition: PartitionId { topic: TopicId(7), index: 2 }, offset: 42 };
        assert_eq!(position.to_string(), "7-2-42");
        assert_eq!(Position::parse("from", "7-2-42"), Ok(position));
        for bad in ["", "42", "7-2", "7-2-", "7-2--1", "7-2-4-2", "7-4294967296-0", "a-b-c"] {
            let error = Position::parse("from", bad).unwrap_err();
            assert_eq!(error.violation().map(|(field, _)| field), Some("from"), "{bad}");
        }
    }
}
