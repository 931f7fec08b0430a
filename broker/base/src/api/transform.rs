//! What a stream that transforms adds to the requests and responses of [`ConsumeStreamStart`](super::ConsumeStreamStart).

use std::{fmt, sync::Arc};

use tidemill_types::Offset;

use super::EncodedRecords;
use crate::error::RequestError;

/// Records that a transformation has returned for one topic.
#[derive(Clone)]
pub struct OutputList {
    /// The name of an existing topic.
    pub topic: String,
    /// Takes all records, whatever their keys are.
    pub partition: Option<u32>,
    /// What to write.
    pub records: Arc<dyn EncodedRecords + Send>,
    /// The size of their encoding.
    pub bytes: usize,
    /// For each record, the offset of its input. They do not fall.
    pub sources: Vec<Offset>,
}

impl fmt::Debug for OutputList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} outputs for {:?}", self.sources.len(), self.topic)
    }
}

/// An input that a transformation gives up. The other fields are as in [`DeadLetterRequest`](super::DeadLetterRequest).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUpInput {
    /// The input's offset.
    pub offset: Offset,
    /// How often it has failed.
    pub attempts: u32,
    /// Whether the transformation has rejected it.
    pub rejected: bool,
    /// The last error.
    pub error: String,
}

/// An input of which an output was refused. The client treats that as a failed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedOutput {
    /// The input's offset.
    pub offset: Offset,
    /// Why the output was refused.
    pub error: RequestError,
    /// The number of the failed attempt, from 1.
    pub attempt: u32,
}

/// Counts the records of committed transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommittedOutputs {
    /// Records that the transformation has returned.
    pub outputs: u64,
    /// Inputs that it has given up.
    pub dead_letters: u64,
}
