//! The limits that bound the time and memory of parsing and comparing.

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
