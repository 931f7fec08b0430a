//! The core's error in its two gRPC forms: a status with `google.rpc` details, and the `Error` message of one item.

use tidemill_broker_core::{ErrorDetails, RequestError};
use tidemill_proto::{convert, v1};
use tidemill_types::{Epoch, ErrorCode, Offset, Subcode};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{
    optional,
    trailers::{self, shorten},
};

/// The status of a failed request. Its texts are shortened if it would be too large for a client.
pub(crate) fn status(error: RequestError) -> Status {
    let e = error.into_details();
    let mut metadata = e.extra;
    let mut put = |key: &str, value: Option<String>| metadata.extend(value.map(|v| (key.to_owned(), v)));
    put("owner", e.owner);
    put("epoch", e.epoch.map(|epoch| epoch.to_string()));
    put("expected_sequence", e.expected_sequence.map(|s| s.to_string()));
    put("log_start", e.log.map(|l| l.0.to_string()));
    put("log_end", e.log.map(|l| l.1.to_string()));
    trailers::fitting(|limit| {
        let short = |(name, text): &(String, String)| (shorten(name, limit), shorten(text, limit));
        let details = convert::Details {
            metadata: metadata.iter().map(short).collect(),
            retry_after_ms: e.retry_after_ms.map(u64::from),
            field: e.field.as_ref().map(short),
        };
        convert::status(e.code, &shorten(&e.message, limit), details)
    })
}

/// The inverse of [`status`]; `None` for a status that a broker did not create.
pub(crate) fn from_status(status: &Status) -> Option<RequestError> {
    let (code, mut metadata) = convert::code_of(status)?;
    let mut number = |key: &str| metadata.remove(key)?.parse::<i64>().ok();
    let (epoch, sequence) = (number("epoch"), number("expected_sequence"));
    let log = number("log_start").zip(number("log_end"));
    let violation = status.get_details_bad_request().and_then(|r| r.field_violations.into_iter().next());
    let retry = status.get_details_retry_info().and_then(|r| r.retry_delay);
    Some(RequestError::from(ErrorDetails {
        code,
        message: status.message().to_owned(),
        retry_after_ms: retry.map(|d| super::count(d.as_millis())),
        owner: metadata.remove("owner"),
        epoch: epoch.map(|e| Epoch(e.cast_unsigned())),
        field: violation.map(|v| (v.field, v.description)),
        expected_sequence: sequence.and_then(|s| s.try_into().ok()),
        log: log.map(|(start, end)| (Offset(start), Offset(end))),
        held_by: None,
        extra: metadata.into_iter().collect(),
    }))
}

/// The error of one item in a response.
pub(crate) fn item(error: &RequestError) -> v1::Error {
    let e = error.details();
    let (log_start, log_end) = e.log.unwrap_or_default();
    let subcode = e.extra.iter().find(|(key, _)| key == Subcode::METADATA_KEY);
    v1::Error {
        code: e.code.wire().to_owned(),
        message: e.message.clone(),
        retryable: e.code.retryable(),
        retry_after_ms: e.retry_after_ms.unwrap_or(0),
        owner: e.owner.clone().unwrap_or_default(),
        epoch: e.epoch.unwrap_or_default().0,
        expected_sequence: e.expected_sequence.unwrap_or(0),
        log_start: log_start.0,
        log_end: log_end.0,
        subcode: subcode.map(|(_, name)| name.clone()).unwrap_or_default(),
    }
}

/// The inverse of [`item`]. A code that only a newer broker knows becomes `NOT_READY` or `INTERNAL`, as it is retryable or not.
pub(crate) fn from_item(e: v1::Error) -> RequestError {
    let fallback = if e.retryable { ErrorCode::NotReady } else { ErrorCode::Internal };
    let code = ErrorCode::from_wire(&e.code).unwrap_or(fallback);
    RequestError::from(ErrorDetails {
        retry_after_ms: optional(e.retry_after_ms),
        owner: optional(e.owner),
        epoch: optional(Epoch(e.epoch)),
        expected_sequence: (code == ErrorCode::OutOfOrderSequence).then_some(e.expected_sequence),
        log: optional((Offset(e.log_start), Offset(e.log_end))),
        extra: optional(e.subcode).map(|name| (Subcode::METADATA_KEY.to_owned(), name)).into_iter().collect(),
        ..RequestError::new(code, e.message).into_details()
    })
}

/// How tonic and prost describe a request that is not a valid message. Only the text tells these from real internal errors.
const MALFORMED: [&str; 5] = [
    "failed to decode Protobuf message",
    "protocol error: received message",
    "Missing request message",
    "Unexpected EOF",
    "Error decompressing",
];

/// The typed error for a request that the transport found too large or malformed; `None` for any other status.
pub(crate) fn unreadable(status: &Status) -> Option<RequestError> {
    let message = status.message();
    match status.code() {
        Code::OutOfRange if message.contains("decoded message length too large") => Some(too_large(message)),
        Code::ResourceExhausted if message.starts_with("Error decompressing: size limit") => {
            Some(too_large(message))
        }
        Code::Internal if MALFORMED.iter().any(|m| message.starts_with(m)) => {
            let why = format!("it cannot be decoded ({message})");
            Some(RequestError::invalid_because("message", &why, "the request type of this method"))
        }
        _ => None,
    }
}

/// The transport states the sizes only in its text: the request's own, if it is known, and then the limit.
fn too_large(transport_message: &str) -> RequestError {
    let mut sizes = transport_message.rsplit(' ').filter_map(|word| word.parse::<u64>().ok());
    let allowed =
        sizes.next().map_or_else(|| "a smaller request".to_owned(), |limit| format!("at most {limit} bytes"));
    let found = sizes.next().map(|bytes| format!(" ({bytes} bytes)")).unwrap_or_default();
    let message = format!("the request is too large{found}: expected {allowed}; send fewer or smaller items");
    let details = RequestError::new(ErrorCode::MessageTooLarge, message).into_details();
    ErrorDetails { field: Some(("message".to_owned(), allowed)), ..details }.into()
}

/// Why a stream of requests broke.
pub(crate) fn broken_stream(status: &Status) -> RequestError {
    let is_refusal =
        |error: &RequestError| matches!(error.code(), ErrorCode::QuotaExceeded | ErrorCode::InvalidArgument);
    unreadable(status).or_else(|| from_status(status).filter(is_refusal)).unwrap_or_else(|| {
        RequestError::new(ErrorCode::NotReady, format!("the request stream broke: {}", status.message()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn not_owner() -> RequestError {
        let details = RequestError::new(ErrorCode::NotOwner, "moved").into_details();
        ErrorDetails { owner: Some("[::1]:7450".into()), epoch: Some(Epoch(9)), ..details }.into()
    }

    #[test]
    fn not_owner_names_the_owner_in_both_forms() {
        let p = item(&not_owner());
        assert_eq!(
            (p.code.as_str(), p.owner.as_str(), p.epoch, p.retryable),
            ("NOT_OWNER", "[::1]:7450", 9, true)
        );
        let s = status(not_owner());
        let (code, meta) = convert::code_of(&s).unwrap();
        assert_eq!(code, ErrorCode::NotOwner);
        assert_eq!((meta["owner"].as_str(), meta["epoch"].as_str()), ("[::1]:7450", "9"));
        assert!(s.get_details_retry_info().is_some());
    }

    #[test]
    fn a_field_is_named_with_what_is_allowed() {
        let s = status(RequestError::invalid("offset", -1, "0 or above"));
        let v = s.get_details_bad_request().unwrap().field_violations;
        assert_eq!((v[0].field.as_str(), v[0].description.as_str()), ("offset", "0 or above"));
        assert_eq!(
            (s.code(), s.message()),
            (Code::InvalidArgument, "invalid offset -1: expected 0 or above")
        );
    }

    #[test]
    fn an_error_from_another_broker_is_passed_on_unchanged() {
        let details =
            RequestError::field(ErrorCode::OffsetOutOfRange, "before", "too high", "0 to 9").into_details();
        let out_of_range = ErrorDetails { log: Some((Offset(2), Offset(9))), ..details }.into();
        for error in [not_owner(), out_of_range, RequestError::deadline_unknown()] {
            assert_eq!(from_status(&status(error.clone())), Some(error));
        }
        assert_eq!(from_item(item(&not_owner())), not_owner());
        assert_eq!(from_status(&Status::unavailable("connection refused")), None);
    }

    #[test]
    fn long_texts_are_shortened_until_the_trailers_fit_into_8_kib() {
        for unit in ["a", " ", "é", "🌊"] {
            for count in [500, 1_500, 3_000, 100_000] {
                let long = unit.repeat(count);
                let mut details =
                    RequestError::field(ErrorCode::Overloaded, &long, &long, &long).into_details();
                details.extra.push(("current".to_owned(), long.clone()));
                let error = RequestError::from(details).with_subcode(Subcode::QUEUE_FULL);
                let s = crate::application_status(error);
                assert!(trailers::size(&s).unwrap() <= 7 << 10, "{count} times {unit}");
                assert!(s.message().starts_with(unit) && s.message().ends_with(" (OVERLOADED)"), "{s:?}");
                assert!(from_status(&s).unwrap().has_subcode(Subcode::QUEUE_FULL));
            }
        }
        let fitting = "word ".repeat(400);
        assert_eq!(status(RequestError::new(ErrorCode::Internal, &fitting)).message(), fitting);
    }

    #[test]
    fn a_subcode_travels_in_the_metadata_and_not_in_the_message() {
        let subcode = tidemill_types::Subcode::from_wire("TOPIC_PAUSED").unwrap();
        let error = RequestError::new(ErrorCode::WrongState, "paused").with_subcode(subcode);
        let s = status(error.clone());
        let (_, metadata) = convert::code_of(&s).unwrap();
        assert_eq!((s.message(), metadata["subcode"].as_str()), ("paused", "TOPIC_PAUSED"));
        assert_eq!(from_status(&s), Some(error));
    }
}
