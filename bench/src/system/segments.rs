//! Counts the contents of a bookie's segments (`docs/formats/segment.md`). The size of its folder would include unused space.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt, path::Path};

use anyhow::Context;

use crate::machine::files;

const BLOCK: u64 = 4096;
/// The length of a commit group's header. The fields that matter of a segment's header are within it too.
const HEADER: usize = 48;
const KIND: usize = 6;
const REWRITTEN: u8 = 2;
const SEGMENT_UUID: Range<usize> = 24..40;
const GROUP_UUID: Range<usize> = 8..24;
const GROUP_LENGTH: Range<usize> = 32..36;

/// Bytes of segments.
#[derive(Clone, Copy, Debug, Default)]
struct Contents {
    rewritten: u64,
    logs: u64,
}

/// A rewritten segment counts whole, with its index. Of a log, the header and the commit groups count, with their padding.
pub(super) fn stored_bytes(dir: &Path) -> anyhow::Result<u64> {
    of_folder(dir, u64::MAX).map(|contents| contents.rewritten + contents.logs)
}

/// Whether the logs hold fewer than `bytes`. It reads no further into any of them.
pub(super) fn logs_are_below(dir: &Path, bytes: u64) -> anyhow::Result<bool> {
    Ok(of_folder(dir, bytes)?.logs < bytes)
}

fn of_folder(dir: &Path, log_limit: u64) -> anyhow::Result<Contents> {
    let mut sum = Contents::default();
    for path in files::with_extension(dir, "seg")? {
        let own = of_file(&path, log_limit).with_context(|| format!("cannot read {}", path.display()))?;
        sum.rewritten += own.rewritten;
        sum.logs += own.logs;
    }
    Ok(sum)
}

fn of_file(path: &Path, log_limit: u64) -> anyhow::Result<Contents> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Contents::default()),
        file => file?,
    };
    let Some(header) = header_at(&file, 0, b"TMSG")? else { return Ok(Contents::default()) };
    if header[KIND] == REWRITTEN {
        return Ok(Contents { rewritten: file.metadata()?.len(), logs: 0 });
    }
    let mut end = BLOCK;
    // A reused file has the groups of an earlier segment after its own.
    while end < log_limit
        && let Some(group) = header_at(&file, end, b"TMGR")?
        && group[GROUP_UUID] == header[SEGMENT_UUID]
    {
        let records = u32::from_be_bytes(group[GROUP_LENGTH].try_into()?);
        end += (HEADER as u64 + u64::from(records)).next_multiple_of(BLOCK);
    }
    Ok(Contents { rewritten: 0, logs: end })
}

fn header_at(file: &File, offset: u64, magic: &[u8]) -> io::Result<Option<[u8; HEADER]>> {
    let mut header = [0; HEADER];
    match file.read_exact_at(&mut header, offset) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| header.starts_with(magic).then_some(header)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each group is its offset in blocks, the byte that fills its UUID, and the length of its records.
    fn segment(kind: u8, groups: &[(usize, u8, u32)]) -> Vec<u8> {
        let mut bytes = vec![0; 10 * 4096];
        bytes[..4].copy_from_slice(b"TMSG");
        bytes[KIND] = kind;
        bytes[SEGMENT_UUID].fill(7);
        for &(block, uuid, length) in groups {
            let group = &mut bytes[block * 4096..];
            group[..4].copy_from_slice(b"TMGR");
            group[GROUP_UUID].fill(uuid);
            group[GROUP_LENGTH].copy_from_slice(&length.to_be_bytes());
        }
        bytes
    }

    #[test]
    fn unused_space_and_spare_files_do_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let blocks_with = |name: &str, bytes: Vec<u8>| {
            std::fs::write(dir.path().join(name), bytes).unwrap();
            stored_bytes(dir.path()).unwrap() / BLOCK
        };
        assert_eq!(blocks_with("1.seg", segment(1, &[(1, 7, 5_000), (3, 7, 0), (4, 6, 100)])), 4);
        assert_eq!(blocks_with("2.seg", segment(REWRITTEN, &[])), 14);
        assert_eq!(blocks_with("3.spare", segment(1, &[(1, 7, 100)])), 14);
        assert_eq!([4, 5].map(|blocks| logs_are_below(dir.path(), blocks * BLOCK).unwrap()), [false, true]);
    }
}
