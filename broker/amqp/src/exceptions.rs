//! Translates the core's errors into reply codes and texts. Clients parse some of the texts, so those are RabbitMQ's.

use tidemill_amqp_wire::{Exception, ReplyCode};
use tidemill_broker_core::RequestError;
use tidemill_types::{ErrorCode, StatusClass, Subcode};

use crate::VirtualHost;

/// The exception for any error, with the core's message.
pub(crate) fn exception(error: &RequestError) -> Exception {
    let code = match (error.code(), error.code().class()) {
        _ if error.has_subcode(Subcode::QUEUE_LOCKED) => ReplyCode::ResourceLocked,
        _ if error.has_subcode(Subcode::QUEUE_FULL) => ReplyCode::PreconditionFailed,
        (_, StatusClass::ResourceExhausted) => ReplyCode::ResourceError,
        // Client libraries reconnect after this code.
        (code, _) if code.retryable() => ReplyCode::ConnectionForced,
        (ErrorCode::FeatureLevelTooLow | ErrorCode::Unsupported, _) => ReplyCode::NotImplemented,
        (_, StatusClass::PermissionDenied | StatusClass::Unauthenticated) => ReplyCode::AccessRefused,
        (_, StatusClass::NotFound) => ReplyCode::NotFound,
        (_, StatusClass::Internal | StatusClass::DataLoss) => ReplyCode::InternalError,
        _ => ReplyCode::PreconditionFailed,
    };
    Exception::new(code, error.to_string())
}

/// Whether the same request may succeed later.
pub(crate) fn is_transient(exception: &Exception) -> bool {
    matches!(exception.code, ReplyCode::ConnectionForced | ReplyCode::ResourceError)
}

/// The exception for an error of a request about the queue that a client calls `name`.
pub(crate) fn queue_exception(error: &RequestError, vhost: &VirtualHost, name: &str) -> Exception {
    let queue = vhost.label("queue", name);
    let extra =
        |key: &str| error.details().extra.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str());
    let text = match (error.code(), error.violation()) {
        (ErrorCode::UnknownQueue, _) => format!("no {queue}"),
        (ErrorCode::QueueExists, Some((field, _))) if extra("received").or(extra("current")).is_some() => {
            return inequivalent(field, &queue, extra("received"), extra("current"));
        }
        _ if error.has_subcode(Subcode::QUEUE_LOCKED) => format!(
            "cannot obtain exclusive access to locked {queue}. It belongs to another connection, or was declared with \
             another value of exclusive"
        ),
        _ if error.has_subcode(Subcode::QUEUE_IN_USE) => format!("{queue} in use"),
        _ if error.has_subcode(Subcode::QUEUE_NOT_EMPTY) => format!("{queue} not empty"),
        _ => return exception(error),
    };
    Exception { text, ..exception(error) }
}

/// The exception for an error of a request about the exchange that a client calls `name`.
pub(crate) fn exchange_exception(error: &RequestError, vhost: &VirtualHost, name: &str) -> Exception {
    let exchange = vhost.label("exchange", name);
    if error.has_subcode(Subcode::UNKNOWN_EXCHANGE) {
        Exception::new(ReplyCode::NotFound, format!("no {exchange}"))
    } else if error.has_subcode(Subcode::EXCHANGE_IN_USE) {
        precondition_failed(format!("{exchange} in use"))
    } else {
        exception(error)
    }
}

/// A declaration of the queue or exchange `label` differs from the earlier one in `field`.
pub(crate) fn inequivalent(
    field: &str,
    label: &str,
    received: Option<&str>,
    current: Option<&str>,
) -> Exception {
    let [received, current] =
        [received, current].map(|value| value.map_or_else(|| "none".to_owned(), |text| format!("'{text}'")));
    precondition_failed(format!(
        "inequivalent arg '{field}' for {label}: received {received} but current is {current}"
    ))
}

pub(crate) fn precondition_failed(text: impl Into<String>) -> Exception {
    Exception::new(ReplyCode::PreconditionFailed, text)
}

pub(crate) fn access_refused(text: impl Into<String>) -> Exception {
    Exception::new(ReplyCode::AccessRefused, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_pass_make_a_client_reconnect() {
        let number = |code| exception(&RequestError::new(code, "")).code.number();
        for (code, expected) in [
            (ErrorCode::PermissionDenied, 403),
            (ErrorCode::UnknownQueue, 404),
            (ErrorCode::InvalidArgument, 406),
            (ErrorCode::GroupClaimed, 406),
            (ErrorCode::ReceiptExpired, 406),
            (ErrorCode::SessionExpired, 320),
            (ErrorCode::AuthenticationExpired, 320),
            (ErrorCode::QuorumUnavailable, 320),
            (ErrorCode::DiskFull, 506),
            (ErrorCode::FeatureLevelTooLow, 540),
            (ErrorCode::Internal, 541),
        ] {
            assert_eq!(number(code), expected, "{code:?}");
        }
        let full = RequestError::new(ErrorCode::Overloaded, "").with_subcode(Subcode::QUEUE_FULL);
        assert_eq!(exception(&full).code, ReplyCode::PreconditionFailed);
    }
}
