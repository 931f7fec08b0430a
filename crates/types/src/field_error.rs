//! The error for one field of a request.

use std::fmt::Display;

use crate::ErrorCode;

/// A field is missing, or has a value that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct FieldError {
    /// The stable code.
    pub code: ErrorCode,
    /// The whole explanation, for people.
    pub message: String,
    /// The path of the field, such as `config.retention.ms`.
    pub field: String,
    /// The values that it accepts.
    pub allowed: String,
}

impl FieldError {
    /// `field` has the value `found`, which is not `allowed`.
    pub fn invalid(field: &str, found: impl Display, allowed: &str) -> Self {
        Self::new(ErrorCode::InvalidArgument, field, &format!("invalid {field} {found}:"), allowed)
    }

    /// `field` is required and absent.
    #[must_use]
    pub fn missing(field: &str, allowed: &str) -> Self {
        Self::new(ErrorCode::InvalidArgument, field, &format!("{field} is required:"), allowed)
    }

    /// `field` is rejected with `code` for the reason `why`.
    #[must_use]
    pub fn rejected(code: ErrorCode, field: &str, why: &str, allowed: &str) -> Self {
        Self::new(code, field, &format!("{field}: {why};"), allowed)
    }

    fn new(code: ErrorCode, field: &str, problem: &str, allowed: &str) -> Self {
        let message = format!("{problem} expected {allowed}");
        Self { code, message, field: field.to_owned(), allowed: allowed.to_owned() }
    }
}
