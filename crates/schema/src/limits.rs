//! The limits that bound the time and memory of parsing, comparing and decoding.

/// The size of one definition.
pub const MAX_SCHEMA_BYTES: usize = 512 << 10;

/// The size of a definition and all its references. Parsed schemas take many times as much memory.
pub const MAX_TOTAL_BYTES: usize = 2 << 20;

/// The number of direct and indirect references.
pub const MAX_REFERENCES: usize = 100;

/// How deeply types and values may be nested. The parsers are recursive.
pub const MAX_DEPTH: usize = 32;

/// The number of findings that one comparison returns.
pub const MAX_FINDINGS: usize = 50;

/// How deeply the values of a record may be nested. Google's Protobuf libraries have about the same limit.
pub const MAX_RECORD_DEPTH: usize = 100;

/// The size of a record after its conversion to or from JSON.
pub const MAX_OUTPUT_BYTES: usize = 16 << 20;

/// The values of a JSON record that is read into memory, where each can take several hundred bytes.
pub const MAX_JSON_VALUES: usize = 250_000;

/// The steps of work that any record may take. This is small, because a batch can hold many empty records.
pub(crate) const BASE_STEPS: usize = 4096;

/// The further steps for each byte of a record.
pub(crate) const STEPS_PER_BYTE: usize = 64;

/// The length of a message or path, which can quote the schema.
const MAX_MESSAGE_BYTES: usize = 1000;

/// Shortens text that quotes a schema, and escapes its control characters.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        if shown.len() >= MAX_MESSAGE_BYTES {
            shown.push_str("...");
            break;
        }
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}
