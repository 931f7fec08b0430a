//! Reads arbitrary bytes as one or two Protobuf schemas.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tidemill_schema::Format;

/// Returns whether the first schema is valid.
pub(crate) fn exercise(data: &[u8]) -> bool {
    super::schema::exercise(Format::Protobuf, data, |part| match part {
        // A descriptor starts with the tag of its name. In binary, a mutation changes one of its fields.
        [0x0a, ..] => STANDARD.encode(part),
        _ => String::from_utf8_lossy(part).into_owned(),
    })
}
