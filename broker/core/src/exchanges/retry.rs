//! Decides whether a copy that was not stored waits or is refused.

use tidemill_broker_base::{error::RequestError, full::Full, routing::leaves_doubt};
use tidemill_types::{ErrorCode, Subcode};

/// What is known about the publisher of a copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    /// Whether its client learns the outcome of each message.
    pub(super) is_told: bool,
    /// Whether other clients wait for its messages: it sends replies, or publishes to several destinations.
    pub(super) serves_others: bool,
}

impl Sender {
    /// Whether the copy is kept and written again. That never happens if it may have been written.
    pub(super) fn waits(self, error: &RequestError) -> bool {
        match Full::of(error) {
            Some(Full::Length) => false,
            Some(Full::Credit | Full::Memory) => true,
            // Whoever leaves a queue unread must not be able to stop a publisher that others depend on.
            Some(Full::Unread) => !self.is_told && !self.serves_others,
            Some(Full::State) => !self.is_told,
            None if matches!(error.code(), ErrorCode::DiskFull | ErrorCode::Overloaded) => true,
            None => !self.is_told && error.code().retryable() && !leaves_doubt(error),
        }
    }
}

/// Whether the error is the destination's own refusal, which an exchange can skip. A failure of the cluster, or one that may have
/// stored the copy, is not. Nor is a tenant's limit, which the queue's owner has not chosen.
/// A destination that is being read first gets a moment to make room, until `has_waited`.
pub(super) fn is_refusal(error: &RequestError, has_waited: bool) -> bool {
    use ErrorCode as C;
    match Full::of(error) {
        Some(Full::Length | Full::Unread | Full::State) => true,
        Some(Full::Credit | Full::Memory) => has_waited,
        None => {
            error.is_read_only()
                || error.has_subcode(Subcode::TOPIC_FULL)
                || matches!(
                    error.code(),
                    C::PermissionDenied
                        | C::MessageTooLarge
                        | C::KeyRequired
                        | C::InvalidArgument
                        | C::UnknownTopic
                        | C::TopicTombstoned
                )
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::Subcode;

    use super::*;

    #[test]
    fn only_what_a_destination_refuses_can_be_skipped() {
        let code = |code| RequestError::new(code, "");
        for (error, at_once_and_later) in [
            (Full::State.error(String::new()), [true, true]),
            (Full::Memory.error(String::new()), [false, true]),
            (RequestError::read_only("write", "it is frozen"), [true, true]),
            (code(ErrorCode::WrongState).with_subcode(Subcode::TOPIC_FULL), [true, true]),
            (code(ErrorCode::DiskFull), [false, false]),
            (code(ErrorCode::NoOwner), [false, false]),
            (code(ErrorCode::OutcomeUnknown), [false, false]),
        ] {
            assert_eq!(
                [false, true].map(|has_waited| is_refusal(&error, has_waited)),
                at_once_and_later,
                "{error:?}"
            );
        }
    }

    #[test]
    fn a_client_that_is_not_told_waits_for_everything_that_passes() {
        let senders = [(true, false), (false, false), (false, true)]
            .map(|(is_told, serves_others)| Sender { is_told, serves_others });
        let (full, code) = (|cause: Full| cause.error(String::new()), |code| RequestError::new(code, ""));
        for (error, expected) in [
            (full(Full::Length), [false, false, false]),
            (full(Full::Memory), [true, true, true]),
            (full(Full::Unread), [false, true, false]),
            (code(ErrorCode::Overloaded).with_subcode(Subcode::QUEUE_FULL), [false, true, true]),
            (code(ErrorCode::DiskFull), [true, true, true]),
            (code(ErrorCode::NoOwner), [false, true, true]),
            (code(ErrorCode::OutcomeUnknown), [false, false, false]),
            (code(ErrorCode::WrongState).with_subcode(Subcode::TENANT_LIMIT), [false, false, false]),
        ] {
            assert_eq!(senders.map(|sender| sender.waits(&error)), expected, "{error:?}");
        }
    }
}
