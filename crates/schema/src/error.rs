//! Why a schema is refused.

use crate::limits::printable;

/// Why a schema is refused. The message is one line of limited length.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SchemaError {
    /// The schema is malformed or unsupported, or lacks a reference.
    #[error("{0}")]
    Invalid(String),
    /// The schema exceeds one of the [limits](crate::limits).
    #[error("{0}")]
    Limit(String),
}

impl SchemaError {
    pub(crate) fn invalid(message: impl AsRef<str>) -> Self {
        Self::Invalid(printable(message.as_ref()))
    }

    pub(crate) fn limit(message: impl AsRef<str>) -> Self {
        Self::Limit(printable(message.as_ref()))
    }

    /// Says that the error is in the reference `name`.
    pub(crate) fn in_reference(self, name: &str) -> Self {
        let message = format!("in the reference `{name}`: {self}");
        match self {
            Self::Invalid(_) => Self::invalid(message),
            Self::Limit(_) => Self::limit(message),
        }
    }
}
