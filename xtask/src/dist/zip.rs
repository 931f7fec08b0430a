//! Writes a zip archive. It has no times of its own, so equal files give equal bytes.

use std::io::Write;

use anyhow::Context;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};

/// Version 2.0 of the format, the first with deflate.
const VERSION: u16 = 20;
const UTF8_NAMES: u16 = 1 << 11;
const DEFLATE: u16 = 8;
/// The time and the date of midnight on 1 January 1980, the earliest that the format has.
const MODIFIED: [u16; 2] = [0, (1 << 5) | 1];
const TOO_LARGE: &str = "a zip archive holds at most 65,535 files and 4 GiB";

/// Returns an archive of `files`, which are paths with their contents.
pub(super) fn archive(files: &[(String, Vec<u8>)]) -> anyhow::Result<Vec<u8>> {
    let short = |number: usize| u16::try_from(number).map(u16::to_le_bytes).context(TOO_LARGE);
    let long = |number: usize| u32::try_from(number).map(u32::to_le_bytes).context(TOO_LARGE);
    let (mut archive, mut directory) = (Vec::new(), Vec::new());
    for (name, contents) in files {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(contents)?;
        let (compressed, mut crc) = (encoder.finish()?, Crc::new());
        crc.update(contents);
        // These fields are the same in the file's header and in the directory. The last one is the length of the extra field.
        let fields = [
            [VERSION, UTF8_NAMES, DEFLATE, MODIFIED[0], MODIFIED[1]].map(u16::to_le_bytes).concat(),
            [crc.sum().to_le_bytes(), long(compressed.len())?, long(contents.len())?].concat(),
            [short(name.len())?, [0; 2]].concat(),
        ]
        .concat();
        // The zeros stand for no comment, the first disk and no attributes.
        let (version, offset) = (VERSION.to_le_bytes(), long(archive.len())?);
        directory.extend([b"PK\x01\x02", &version[..], &fields, &[0; 10], &offset, name.as_bytes()].concat());
        archive.extend([b"PK\x03\x04", &fields[..], name.as_bytes(), &compressed].concat());
    }
    let (count, size, start) = (short(files.len())?, long(directory.len())?, long(archive.len())?);
    // The zeros stand for a single disk and no comment.
    let end = [b"PK\x05\x06", &[0; 4][..], &count, &count, &size, &start, &[0; 2]].concat();
    Ok([archive, directory, end].concat())
}
