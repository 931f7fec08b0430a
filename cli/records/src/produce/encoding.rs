//! Text as Windows and editors save it: byte order marks, CRLF and UTF-16. `--raw` bypasses all of this.

use std::io::{self, Read};

use tidemill_cli_common::output;
use tidemill_types::text::{DecodeError, UTF8_BOM, WideEncoding, looks_like_utf16};

/// Bytes requested from the input at once.
const CHUNK_BYTES: usize = 64 << 10;
/// Length of the longest byte order mark.
const BOM_BYTES: usize = 4;

/// Removes a byte order mark from the start of a line and a carriage return from its end. Concatenated files have
/// marks on later lines too.
pub(crate) fn trim(line: &[u8]) -> &[u8] {
    let line = line.strip_prefix(UTF8_BOM).unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Converts input that starts with a UTF-16 byte order mark to UTF-8, and passes any other input through.
pub(crate) struct Utf8Reader<R> {
    input: R,
    started: bool,
    warn: bool,
    encoding: Option<WideEncoding>,
    /// Input that is not yet a complete character.
    partial: Vec<u8>,
    ready: io::Cursor<Vec<u8>>,
}

impl<R: Read> Utf8Reader<R> {
    pub(crate) fn new(input: R) -> Self {
        let (partial, ready) = (Vec::new(), io::Cursor::default());
        Self { input, started: false, warn: true, encoding: None, partial, ready }
    }

    /// Whether to warn of input that looks like text in a form that is not converted.
    pub(super) fn warn(self, warn: bool) -> Self {
        Self { warn, ..self }
    }

    /// Appends one read to `partial`; false at the end of the input.
    fn fill(&mut self) -> io::Result<bool> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let read = self.input.read(&mut chunk)?;
        self.partial.extend_from_slice(&chunk[..read]);
        Ok(read > 0)
    }

    fn start(&mut self) -> io::Result<()> {
        // A short typed line must not wait for more input.
        while self.partial.len() < BOM_BYTES && !self.partial.contains(&b'\n') && self.fill()? {}
        self.started = true;
        self.encoding = WideEncoding::from_bom(&self.partial);
        if let Some(encoding) = self.encoding {
            self.partial.drain(..2);
            return self.decode(encoding);
        }
        if let Some(problem) = suspicious(&self.partial).filter(|_| self.warn) {
            output::note(&format!("warning: {problem}, or use --raw if the bytes are intended"));
        }
        let skip = if self.partial.starts_with(UTF8_BOM) { UTF8_BOM.len() } else { 0 };
        self.ready = io::Cursor::new(self.partial.split_off(skip));
        Ok(())
    }

    /// Converts the complete characters of `partial`.
    fn decode(&mut self, encoding: WideEncoding) -> io::Result<()> {
        let even = self.partial.len() & !1;
        let high_byte = even.checked_sub(if encoding == WideEncoding::Utf16Be { 2 } else { 1 });
        let splits_pair = high_byte.is_some_and(|at| (0xd8..=0xdb).contains(&self.partial[at]));
        let complete = if splits_pair { even - 2 } else { even };
        let text = encoding.decode(&self.partial[..complete]).map_err(invalid)?;
        self.partial.drain(..complete);
        self.ready = io::Cursor::new(text.into_bytes());
        Ok(())
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.started {
            self.start()?;
            // End of input on a terminal is reported only once.
            if self.encoding.is_none() && self.ready.get_ref().is_empty() {
                return Ok(0);
            }
        }
        loop {
            match (self.ready.read(buffer)?, self.encoding) {
                (0, None) => return self.input.read(buffer),
                (0, Some(encoding)) => {
                    if !self.fill()? {
                        return if self.partial.is_empty() {
                            Ok(0)
                        } else {
                            Err(invalid(DecodeError::InvalidUtf16))
                        };
                    }
                    self.decode(encoding)?;
                }
                (read, _) => return Ok(read),
            }
        }
    }
}

/// Text forms that cannot be told from binary data, and so are stored unchanged.
fn suspicious(start: &[u8]) -> Option<String> {
    let only_cr = !start.contains(&b'\n') && start.trim_ascii_end().contains(&b'\r');
    if looks_like_utf16(start) {
        Some(DecodeError::Utf16WithoutBom.to_string())
    } else {
        only_cr.then(|| {
            "lines seem to end with CR alone, which does not separate records; save the text with LF"
                .to_owned()
        })
    }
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
            (&b"\xff\xfea\0b"[..], "UTF-16"),
            (b"\xff\xfe\x00\xdca\0", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        ] {
            let error = read(bytes, 0).unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("--raw"), "{error}");
        }
        assert_eq!(read(b"\xff\x00\x01", 1).unwrap(), b"\xff\x00\x01");
        assert!(
            suspicious(b"a\0b\0").is_some()
                && suspicious(b"a\rb\r").is_some()
                && suspicious(b"a\r\nb").is_none()
        );
    }
}
