//! Turns an error of the `object_store` crate into a [`StoreError`].
//!
//! This is the only place that reads the text of these errors. The library keeps the HTTP status and the body of a response in
//! a type that it does not export, so they cannot be reached by downcasting. It has no variant for a missing bucket or for
//! status 501, and it reports every failure of a listing as `Generic`.

use std::error::Error as _;

use object_store::Error;

use crate::StoreError;

/// Longest error text that is kept. A proxy may respond with a whole web page.
const MAX_MESSAGE_CHARS: usize = 600;

/// Whether the store responded with status 501.
pub(super) fn is_not_implemented(error: &Error) -> bool {
    error.to_string().contains("501 Not Implemented")
}

pub(super) fn convert(error: &Error) -> StoreError {
    let text = error.to_string();
    let message = message(error, &text);
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    match error {
        _ if has(&["NoSuchBucket", "ContainerNotFound"]) => StoreError::NoBucket(message),
        Error::NotFound { path, .. } => StoreError::NotFound(path.clone()),
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => StoreError::Denied(message),
        _ if has(&["403 Forbidden", "401 Unauthorized", "AccessDenied"]) => StoreError::Denied(message),
        _ => StoreError::Unavailable(message),
    }
}

/// The code and message of the store's XML response if there is one, and otherwise the error with its root cause.
fn message(error: &Error, text: &str) -> String {
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let cause = std::iter::successors(error.source(), |&e| e.source()).last().map(ToString::to_string);
    let full = match (element("Code"), element("Message"), cause) {
        (Some(code), Some(message), _) => format!("{code}: {message}"),
        (_, _, Some(cause)) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text.to_owned(),
    };
    full.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_MESSAGE_CHARS).collect()
}
