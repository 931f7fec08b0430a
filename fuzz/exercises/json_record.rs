//! Reads arbitrary bytes as a schema and its JSON record.

use tidemill_schema::Format;

/// Returns whether the record is valid.
pub(crate) fn exercise(data: &[u8]) -> bool {
    super::record::exercise(Format::Json, data)
}
