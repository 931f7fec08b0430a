//! The limits of the SQS API.

use std::ops::RangeInclusive;

/// A message with its attributes, and all messages of a batch together.
pub(crate) const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// An HTTP body. JSON encoders may write any character of a message as six bytes.
pub(crate) const MAX_BODY_BYTES: usize = 6 * MAX_MESSAGE_BYTES + (256 << 10);
/// Values in one request. The largest valid batch has fewer than 1000.
pub(crate) const MAX_VALUES: usize = 4_096;
/// Nesting of a request. The deepest valid one has 7 levels.
pub(crate) const MAX_DEPTH: usize = 12;
/// Entries of a batch, and messages of one receive.
pub(crate) const MAX_BATCH: u32 = 10;
/// Attributes of a message.
pub(crate) const MAX_ATTRIBUTES: usize = 10;
/// Characters of a queue name, a batch entry id or a permission label.
pub(crate) const MAX_NAME: usize = 80;
/// Characters of a group id, a deduplication id or a receive attempt id.
pub(crate) const MAX_TOKEN: usize = 128;
/// Results of one list request.
pub(crate) const MAX_RESULTS: u32 = 1_000;

pub(crate) const VISIBILITY_SECONDS: RangeInclusive<u32> = 0..=43_200;
pub(crate) const DELAY_SECONDS: RangeInclusive<u32> = 0..=900;
pub(crate) const WAIT_SECONDS: RangeInclusive<u32> = 0..=20;
pub(crate) const RETENTION_SECONDS: RangeInclusive<u32> = 60..=1_209_600;

/// Whether `text` is 1 to 80 letters, digits, hyphens and underscores.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=MAX_NAME).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
}

/// Whether XML 1.0 allows `c`. SQS accepts no other character in a message, with either protocol.
pub(crate) fn is_xml_char(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | ' '..='\u{FFFD}' | '\u{10000}'..)
}

/// Whether [`is_xml_char`] holds for all of `text`, without decoding it.
pub(crate) fn is_xml_text(text: &str) -> bool {
    let is_control = |byte: u8| u8::from(byte < b' ' && byte != b'\t' && byte != b'\n' && byte != b'\r');
    // A loop without an early exit is vectorised.
    let controls = text.bytes().fold(0, |found, byte| found | is_control(byte));
    controls == 0 && !text.contains('\u{FFFE}') && !text.contains('\u{FFFF}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_allowed_if_each_of_its_characters_is() {
        for c in ('\0'..='\u{900}').chain('\u{FF00}'..='\u{10100}').chain([char::MAX]) {
            assert_eq!(is_xml_text(&format!("é{c}x")), is_xml_char(c), "{c:?}");
        }
    }
}
