//! Finds the blocks in a bookie's directory or in a bucket, by the formats in `docs/formats`.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use tidemill_types::block::{Block, BlockHeader, HEADER_LEN};

const REWRITTEN_SEGMENT: &[u8] = b"TMSG\0\x01\x02";
const OBJECT: &[u8] = b"TMLEDGR";
const FOOTER: &[u8] = b"TMFT";
const FOOTER_LEN: usize = 4_096;

/// A part of a block.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Header,
    SideTable,
    Batch,
}

pub(crate) const PARTS: [Part; 3] = [Part::Header, Part::SideTable, Part::Batch];

/// A block and its place.
pub(crate) struct StoredBlock {
    path: PathBuf,
    at: usize,
    block: Block,
}

impl StoredBlock {
    pub(crate) fn first_entry(&self) -> i64 {
        self.block.contents().first.0
    }

    pub(crate) fn entries(&self) -> u32 {
        self.block.contents().entries
    }

    /// Flips one bit in the file. A second call restores it.
    pub(crate) fn flip(&self, part: Part) -> Result<()> {
        let at = match part {
            // The header stays well-formed, and names another first entry.
            Part::Header => 23,
            Part::SideTable => HEADER_LEN + self.block.table().len() / 2,
            Part::Batch => self.block.bytes().len() - self.block.batch().len() / 2,
        };
        let (file, at, mut byte) =
            (File::options().read(true).write(true).open(&self.path)?, self.at + at, [0]);
        file.read_exact_at(&mut byte, at as u64)?;
        Ok(file.write_all_at(&[byte[0] ^ 1], at as u64)?)
    }
}

/// The contents of a file if they start with `magic`.
fn read_if(path: &Path, magic: &[u8]) -> io::Result<Option<Bytes>> {
    let mut start = vec![0; magic.len()];
    File::open(path)?.read_exact_at(&mut start, 0)?;
    Ok(if start == magic { Some(fs::read(path)?.into()) } else { None })
}

/// The files below a folder that start with `magic`.
fn files(folder: &Path, magic: &[u8]) -> Result<Vec<(PathBuf, Bytes)>> {
    let mut found = Vec::new();
    for item in fs::read_dir(folder)? {
        let path = item?.path();
        if path.is_dir() {
            found.extend(files(&path, magic)?);
        } else if path.extension().is_some_and(|extension| extension == "seg" || extension == "ledger") {
            match read_if(&path, magic) {
                Ok(bytes) => found.extend(bytes.map(|bytes| (path, bytes))),
                // A running server has just removed or created it.
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(found)
}

fn is_sealed(segment: &[u8]) -> bool {
    segment[segment.len().saturating_sub(FOOTER_LEN)..].starts_with(FOOTER)
}

/// Whether a bookie has begun a rewritten segment that it has not sealed.
pub(crate) fn has_unfinished_copy(bookie: &Path) -> Result<bool> {
    Ok(files(bookie, REWRITTEN_SEGMENT)?.iter().any(|(_, bytes)| !is_sealed(bytes)))
}

/// The intact blocks in the sealed segments and the objects below a folder.
fn blocks(folder: &Path) -> Result<Vec<StoredBlock>> {
    let segments = files(folder, REWRITTEN_SEGMENT)?.into_iter().filter(|(_, bytes)| is_sealed(bytes));
    let mut found = Vec::new();
    for (path, bytes) in segments.chain(files(folder, OBJECT)?) {
        let block_at = |at: usize| {
            let end = at + BlockHeader::parse(&bytes[at..])?.total_len();
            (end <= bytes.len()).then(|| Block::decode(bytes.slice(at..end))).flatten()
        };
        let mut at = 0;
        while at < bytes.len() {
            let block = block_at(at);
            let len = block.as_ref().map_or(1, |block| block.bytes().len());
            found.extend(block.map(|block| StoredBlock { path: path.clone(), at, block }));
            at += len;
        }
    }
    Ok(found)
}

/// The number of different entries that are in blocks below a folder.
pub(crate) fn packed_entries(folder: &Path) -> Result<usize> {
    let mut entries = BTreeSet::new();
    for stored in blocks(folder)? {
        let contents = stored.block.contents();
        entries.extend((contents.first.0..=contents.last().0).map(|entry| (contents.ledger, entry)));
    }
    Ok(entries.len())
}

/// Whether a block below a folder holds a series of compressed batches.
pub(crate) fn has_series(folder: &Path) -> Result<bool> {
    Ok(blocks(folder)?.iter().any(|stored| stored.block.contents().is_series))
}

/// A block that has other blocks of its ledger before it and after it.
pub(crate) fn inner_block(folder: &Path, ledger: u64) -> Result<StoredBlock> {
    let mut blocks = blocks(folder)?;
    blocks.retain(|stored| stored.block.contents().ledger.0 == ledger);
    blocks.sort_by_key(StoredBlock::first_entry);
    ensure!(blocks.len() >= 3, "ledger {ledger} has {} blocks in {}", blocks.len(), folder.display());
    Ok(blocks.swap_remove(1))
}
