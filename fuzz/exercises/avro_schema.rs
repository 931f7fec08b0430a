//! Reads arbitrary bytes as one or two Avro schemas.

use tidemill_schema::Format;

/// Returns whether the first schema is valid.
pub(crate) fn exercise(data: &[u8]) -> bool {
    super::schema::exercise(Format::Avro, data, |part| String::from_utf8_lossy(part).into_owned())
}
