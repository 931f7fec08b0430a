//! The JSON mapping of the messages of `tidemill.v1`, which the fronts share.

use std::sync::LazyLock;

use tidemill_proto::DESCRIPTORS;
use tidemill_schema::{JsonMapping, SchemaError};

use crate::error::RequestError;

/// It is built on first use, so that other brokers do not pay for it.
static MAPPING: LazyLock<Result<JsonMapping, SchemaError>> =
    LazyLock::new(|| JsonMapping::new(DESCRIPTORS, "tidemill.v1"));

/// Converts the messages of `tidemill.v1` to and from JSON.
///
/// # Errors
///
/// If the descriptors in this program are malformed.
pub fn json_mapping() -> Result<&'static JsonMapping, RequestError> {
    MAPPING.as_ref().map_err(|error| RequestError::internal("load the descriptors", &error.to_string()))
}
