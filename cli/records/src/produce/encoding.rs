//! Text as Windows and editors save it: byte order marks, CRLF and UTF-16. `--raw` bypasses all of this.

use std::io::{self, Read};

use tidemill_cli_common::output;
use tidemill_types::text::{DecodeError, Utf16Stream, without_mark};

/// Bytes requested from the input at once.
const CHUNK_BYTES: usize = 64 << 10;
/// Length of the longest byte order mark.
const BOM_BYTES: usize = 3;

/// Removes a byte order mark from the start of a line and a carriage return from its end. Concatenated files have
/// marks on later lines too.
pub(crate) fn trim(line: &[u8]) -> &[u8] {
    let line = without_mark(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Converts input that starts with a UTF-16 byte order mark to UTF-8, and passes any other input through.
pub(crate) struct Utf8Reader<R> {
    input: R,
    warn: bool,
    state: State,
    ready: io::Cursor<Vec<u8>>,
}

enum State {
    Start,
    Bytes,
    Utf16(Utf16Stream),
    /// A terminal reports the end of its input only once.
    Ended,
}

impl<R: Read> Utf8Reader<R> {
    pub(crate) fn new(input: R) -> Self {
        Self { input, warn: true, state: State::Start, ready: io::Cursor::default() }
    }

    /// Whether to warn of lines that end with a carriage return alone.
    pub(super) fn warn(self, warn: bool) -> Self {
        Self { warn, ..self }
    }

    fn start(&mut self) -> io::Result<Vec<u8>> {
        let (mut start, mut has_ended) = (Vec::new(), false);
        // A short typed line must not wait for more input.
        while start.len() < BOM_BYTES && !start.contains(&b'\n') && !has_ended {
            let piece = read_piece(&mut self.input)?;
            has_ended = piece.is_empty();
            start.extend(piece);
        }
        if let Some(mut stream) = Utf16Stream::starting_with(&start) {
            let text = stream.decode(&start).map_err(invalid)?;
            self.state = State::Utf16(stream);
            return Ok(text.into_bytes());
        }
        if self.warn && has_only_cr(&start) {
            output::note(
                "warning: lines seem to end with CR alone, which does not separate records; save the text with LF, or use \
                 --raw if the bytes are intended",
            );
        }
        self.state = if has_ended { State::Ended } else { State::Bytes };
        Ok(without_mark(&start).to_vec())
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.ready.read(buffer)?;
            let next = match &mut self.state {
                _ if read > 0 || buffer.is_empty() => return Ok(read),
                State::Ended => return Ok(0),
                State::Bytes => return self.input.read(buffer),
                State::Start => self.start()?,
                State::Utf16(stream) => {
                    let piece = read_piece(&mut self.input)?;
                    let text = stream.decode(&piece);
                    if piece.is_empty() {
                        self.state = State::Ended;
                    }
                    text.map_err(invalid)?.into_bytes()
                }
            };
            self.ready = io::Cursor::new(next);
        }
    }
}

/// The bytes of one read, which are none at the end of the input.
fn read_piece(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut piece = vec![0; CHUNK_BYTES];
    let read = input.read(&mut piece)?;
    piece.truncate(read);
    Ok(piece)
}

fn has_only_cr(start: &[u8]) -> bool {
    !start.contains(&b'\n') && start.trim_ascii_end().contains(&b'\r')
}

fn invalid(error: DecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{error}, or use --raw for binary data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `bytes` as two pieces that meet at `split`.
    fn read(bytes: &[u8], split: usize) -> io::Result<Vec<u8>> {
        let mut all = Vec::new();
        Utf8Reader::new(bytes[..split].chain(&bytes[split..])).read_to_end(&mut all).map(|_| all)
    }

    #[test]
    fn every_encoding_gives_the_same_text_wherever_a_read_ends() {
        let text = "a:größe\r\nb:🌊\r\n";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            for split in 0..=bytes.len() {
                assert_eq!(read(bytes, split).unwrap(), text.as_bytes(), "{bytes:?} at {split}");
            }
        }
    }

    #[test]
    fn broken_utf16_is_an_error_and_other_bytes_pass() {
        for (bytes, cause) in [
            (&b"\xff\xfea\0\n\0b"[..], "line 2 is not valid UTF-16"),
            (b"\xff\xfe\x00\xdca\0", "line 1 is not valid UTF-16"),
        ] {
            let error = read(bytes, 0).unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("--raw"), "{error}");
        }
        assert_eq!(read(b"\xff\x00\x01", 1).unwrap(), b"\xff\x00\x01");
        assert!(has_only_cr(b"a\rb\r") && !has_only_cr(b"a\r\nb"));
    }
}
