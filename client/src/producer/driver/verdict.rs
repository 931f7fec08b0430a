//! The error of a batch that failed: not written, or in doubt.

use std::sync::Arc;

use tidemill_types::ErrorCode;

use crate::producer::{DeliveryError, NotDelivered};

pub(super) fn failure(in_doubt: bool, code: Option<ErrorCode>, message: &str) -> DeliveryError {
    let kind = if in_doubt { NotDelivered::Unknown } else { NotDelivered::NotWritten };
    DeliveryError { kind, code, message: Arc::from(message) }
}
