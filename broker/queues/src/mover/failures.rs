//! What has gone wrong since a queue's moves were last retried.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidemill_broker_base::{error::RequestError, full::Full, metadata::Topic};
use tidemill_types::{ErrorCode, PartitionId};

/// Whether an error lasts until somebody frees space or changes the configuration.
pub(super) fn is_refusal(error: &RequestError) -> bool {
    !error.code().retryable() || error.code() == ErrorCode::DiskFull || Full::of(error) == Some(Full::Unread)
}

/// Whether one message of a batch can have caused an error, so that the others could be written without it.
pub(super) fn is_about_a_message(error: &RequestError) -> bool {
    use ErrorCode as C;
    matches!(error.code(), C::InvalidArgument | C::InvalidBatch | C::MessageTooLarge | C::KeyRequired)
}

#[derive(Default)]
struct Seen {
    targets: BTreeMap<PartitionId, RequestError>,
    refusal: Option<RequestError>,
    has_transient: bool,
}

/// The failures of one queue's moves.
#[derive(Default)]
pub(super) struct Failures(Mutex<Seen>);

impl Failures {
    pub(super) fn note(&self, error: &RequestError) {
        let mut seen = self.0.lock();
        if is_refusal(error) {
            seen.refusal = Some(error.clone());
        } else {
            seen.has_transient = true;
        }
    }

    /// No further message goes to this partition, so none overtakes those that have failed.
    pub(super) fn note_target(&self, target: PartitionId, error: &RequestError) {
        self.0.lock().targets.insert(target, error.clone());
    }

    pub(super) fn check_target(&self, target: PartitionId) -> Result<(), RequestError> {
        self.0.lock().targets.get(&target).cloned().map_or(Ok(()), Err)
    }

    /// Fails if every partition of the topic has, which spares reading the messages for it.
    pub(super) fn check_topic(&self, topic: &Topic) -> Result<(), RequestError> {
        let seen = self.0.lock();
        let errors: Option<Vec<_>> = topic.partitions().map(|id| seen.targets.get(&id)).collect();
        errors.and_then(|errors| errors.first().copied().cloned()).map_or(Ok(()), Err)
    }

    /// The latest error that [lasts](is_refusal).
    pub(super) fn refusal(&self) -> Option<RequestError> {
        self.0.lock().refusal.clone()
    }

    /// Whether something has failed that a prompt retry can cure.
    pub(super) fn has_transient(&self) -> bool {
        self.0.lock().has_transient
    }
}
