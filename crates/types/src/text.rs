//! Text from outside: decoding files as editors save them, and escaping text before a terminal shows it.

use std::borrow::Cow;

use encoding_rs::{Decoder, Encoding, UTF_8};

/// Why bytes are not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the text as UTF-8")]
pub struct DecodeError {
    encoding: &'static str,
    line: usize,
}

impl DecodeError {
    /// `text` has U+FFFD in place of what is malformed, and begins after `earlier_lines`.
    fn new(encoding: &'static Encoding, text: &str, earlier_lines: usize) -> Self {
        let lines = text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER).filter(|c| *c == '\n');
        Self { encoding: encoding.name(), line: earlier_lines + lines.count() + 1 }
    }
}

/// Decodes a whole file or body: UTF-8 with or without a byte order mark, or UTF-16 with one. The mark is removed.
///
/// # Errors
/// [`DecodeError`] names the cause.
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    match UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (text, encoding, true) => Err(DecodeError::new(encoding, &text, 0)),
    }
}

/// Removes UTF-8's byte order mark from the start of bytes that need not be text.
#[must_use]
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

/// Decodes a stream of UTF-16 in pieces, which may end within a character.
#[derive(Debug)]
pub struct Utf16Stream {
    decoder: Decoder,
    lines: usize,
}

impl Utf16Stream {
    /// A decoder for the stream that begins with `start`, if that is a byte order mark of UTF-16.
    #[must_use]
    pub fn starting_with(start: &[u8]) -> Option<Self> {
        let (encoding, _) = Encoding::for_bom(start).filter(|(encoding, _)| *encoding != UTF_8)?;
        Some(Self { decoder: encoding.new_decoder_with_bom_removal(), lines: 0 })
    }

    /// The characters that `piece` completes. The first piece has the mark, and an empty one ends the stream.
    ///
    /// # Errors
    /// An unpaired surrogate, or an end within a character.
    pub fn decode(&mut self, piece: &[u8]) -> Result<String, DecodeError> {
        let mut text = String::with_capacity(self.decoder.max_utf8_buffer_length(piece.len()).unwrap_or(0));
        let (_, _, is_malformed) = self.decoder.decode_to_string(piece, &mut text, piece.is_empty());
        if is_malformed {
            return Err(DecodeError::new(self.decoder.encoding(), &text, self.lines));
        }
        self.lines += text.matches('\n').count();
        Ok(text)
    }
}

/// Makes text safe for one line of a terminal. Control characters, line separators and bidirectional overrides become
/// escapes such as `\n` and `\u{1b}`; everything else is unchanged.
#[must_use]
pub fn escape(text: &str) -> Cow<'_, str> {
    let unsafe_char =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if !text.contains(unsafe_char) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if unsafe_char(c) {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    Cow::Owned(escaped)
}

/// The name that a client gives itself, cut to `max_bytes` and with a space for each control character.
#[must_use]
pub fn label(text: &str, max_bytes: usize) -> String {
    text[..text.floor_char_boundary(max_bytes)].replace(char::is_control, " ")
}

/// A name as one word of a command that a user may paste into a shell.
#[must_use]
pub fn shell_word(name: &str) -> String {
    if name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-/:@+".contains(&b)) {
        return name.to_owned();
    }
    format!("'{}'", escape(name).replace('\'', "'\\''"))
}

/// A client's text, shortened, escaped and quoted for a message.
#[must_use]
pub fn quoted(text: &str) -> String {
    let cut: String = text.chars().take(64).collect();
    if cut.len() < text.len() { format!("{cut:?}...") } else { format!("{cut:?}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_runs_no_part_of_a_name() {
        assert_eq!(["a.b-1", "a;$(b)", "it's"].map(shell_word), ["a.b-1", "'a;$(b)'", r"'it'\''s'"]);
    }

    #[test]
    fn files_decode_to_the_same_text() {
        let text = "name: größe 🌊\r\n";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
        let error = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        assert_eq!(error(&little[..5]), "line 1 is not valid UTF-16LE; save the text as UTF-8");
        assert_eq!(error(b"a\nb\xf6"), "line 2 is not valid UTF-8; save the text as UTF-8");
    }

    #[test]
    fn a_label_is_short_and_on_one_line() {
        assert_eq!(label("a\n\x1b€€", 7), "a  €");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape("a\x1b[31m\n\u{9b}\u{202e}"), r"a\u{1b}[31m\n\u{9b}\u{202e}");
        assert_eq!(escape(r#"größe "a\b""#), r#"größe "a\b""#);
    }
}
