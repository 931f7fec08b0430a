//! Input whose records are not lines: `--delimiter` and `--whole-file`. Each block is one record.

use std::io::{BufRead, BufReader, Read};

use tidemill_cli_common::error::CliError;
use tokio::sync::mpsc;

use super::lines::{Block, InputError, MAX_LINE_BYTES, cut_off, spawn};

/// The value of `--delimiter`.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let delimiter = text.replace(r"\n", "\n").replace(r"\r", "\r").replace(r"\t", "\t").replace(r"\0", "\0");
    if delimiter.is_empty() { Err("expected at least one character".to_owned()) } else { Ok(delimiter) }
}

/// Reads on a thread of its own. Without a delimiter, the whole input is one record. With `needs_ends`, a last record
/// without its delimiter is an error.
pub(super) fn start(
    input: Box<dyn Read + Send>,
    delimiter: Option<String>,
    raw: bool,
    needs_ends: bool,
) -> Result<mpsc::Receiver<Block>, CliError> {
    spawn(move |give| read(input, delimiter.as_deref().map(str::as_bytes), raw, needs_ends, give))
}

fn read(
    input: impl Read,
    delimiter: Option<&[u8]>,
    raw: bool,
    needs_ends: bool,
    mut give: impl FnMut(Block) -> bool,
) {
    let (mut input, mut record) = (BufReader::new(input), Vec::new());
    let (last_byte, length) =
        (delimiter.and_then(<[u8]>::last).copied().unwrap_or(0), delimiter.map_or(0, <[u8]>::len));
    // Otherwise a delimiter such as `\n\n` would never occur in a Windows file.
    let convert_crlf = !raw && delimiter.is_some_and(|delimiter| !delimiter.contains(&b'\r'));
    let last = loop {
        let start = record.len();
        let room = (MAX_LINE_BYTES + length + 1).saturating_sub(record.len());
        let read = input.by_ref().take(room as u64).read_until(last_byte, &mut record);
        if convert_crlf {
            crlf_to_lf(&mut record, start);
        }
        match read {
            Err(e) => break Err(InputError::Read(e)),
            Ok(0) if room == 0 => break Err(InputError::LongLine),
            Ok(0) => break Ok(record),
            Ok(_) if delimiter.is_some_and(|delimiter| record.ends_with(delimiter)) => {
                record.truncate(record.len() - length);
                if !give(Ok(std::mem::take(&mut record))) {
                    return;
                }
            }
            Ok(_) => {}
        }
    };
    match last {
        Ok(mut record) if delimiter.is_some() => {
            // The line feed that ends a text file is not part of its last record.
            record.pop_if(|byte| !raw && *byte == b'\n');
            if !record.is_empty() && (raw || record != b"\r") {
                give(if needs_ends { Err(cut_off()) } else { Ok(record) });
            }
        }
        last => drop(give(last)),
    }
}

/// Removes the CR of each CRLF from `start` on.
fn crlf_to_lf(text: &mut Vec<u8>, start: usize) {
    let mut kept = start;
    for at in start..text.len() {
        if !text[at..].starts_with(b"\r\n") {
            text[kept] = text[at];
            kept += 1;
        }
    }
    text.truncate(kept);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(input: &[u8], delimiter: Option<&[u8]>) -> Vec<Option<Vec<u8>>> {
        let mut all = Vec::new();
        read(input, delimiter, false, false, |block| {
            all.push(block.ok());
            true
        });
        all
    }

    #[test]
    fn records_end_at_the_whole_delimiter_or_at_the_end() {
        let text =
            |all: &[&str]| all.iter().map(|record| Some(record.as_bytes().to_vec())).collect::<Vec<_>>();
        assert_eq!(records(b"a\nb;c;;d\n", Some(b";;")), text(&["a\nb;c", "d"]));
        assert_eq!(records(b"a;\r\n", Some(b";")), text(&["a"]));
        assert_eq!(records(b"a\0b\n", None), text(&["a\0b\n"]));
        assert_eq!(records(&vec![b'x'; MAX_LINE_BYTES + 2], None), [None]);
    }
}
