//! Reads the entries to copy in the order in which they are stored, which may differ a lot from the order of the copy.

use std::{io, sync::Arc};

use bytes::Bytes;
use tidemill_pack::Packed;
use tidemill_types::EntryId;

use super::{
    Purpose, Stop,
    copy::{Live, await_repair, keep, kept},
};
use crate::{
    lookup::corrupt,
    segment::{Key, Segment},
    shared::Shared,
    window::Window,
};

/// A batch holds one part in this many of a segment. More parts need less memory, and more passes over the source.
const PARTS: u64 = 16;
/// The most bytes of a batch, however large segments are.
const MAX_BYTES: u64 = 32 << 20;

/// Reads and verifies entries, one batch at a time.
pub(super) struct BatchReader<'a> {
    shared: &'a Shared,
    purpose: Purpose<'a>,
    window: Window,
    /// Bytes that still count against the rate limit. Later passes over the sources find them in the page cache.
    uncached: u64,
}

impl<'a> BatchReader<'a> {
    pub(super) fn new(shared: &'a Shared, purpose: Purpose<'a>, sources: &[Arc<Segment>]) -> Self {
        let uncached = sources.iter().filter_map(|s| s.footer.get()).map(|f| f.index_at).sum();
        Self { shared, purpose, window: Window::default(), uncached }
    }

    /// What is stored for as many leading elements as fit into a batch, at least one.
    pub(super) fn read(&mut self, entries: &[Live]) -> Result<Vec<Packed>, Stop> {
        let limit = (self.shared.config.segment_bytes / PARTS).min(MAX_BYTES);
        // Each entry with its position in the batch.
        let mut stored: Vec<(&Live, usize)> = Vec::new();
        let mut len = 0;
        for l in entries {
            if len > 0 && len as u64 + u64::from(l.place.len) > limit {
                break;
            }
            stored.push((l, len));
            len += l.place.len as usize;
        }
        stored.sort_unstable_by_key(|(l, _)| (l.segment.number, l.place.offset));
        let mut batch = vec![0; len];
        for mut rest in stored.chunk_by(|a, b| a.0.segment.number == b.0.segment.number) {
            let segment = &rest[0].0.segment;
            while !rest.is_empty() {
                let (count, read) =
                    self.window.fill(&segment.file, rest.iter().map(|(l, _)| l.place)).map_err(|e| {
                        if e.kind() == io::ErrorKind::UnexpectedEof {
                            keep(segment)
                        } else {
                            kept(&e, segment)
                        }
                    })?;
                for &(l, at) in &rest[..count] {
                    batch[at..at + l.place.len as usize].copy_from_slice(self.window.get(l.place));
                }
                rest = &rest[count..];
                let charged = read.min(self.uncached);
                self.uncached -= charged;
                self.purpose.after_read(charged)?;
            }
        }
        let mut batch = Bytes::from(batch);
        let verify = |l: &Live| {
            let holds =
                |found: &Packed| [l.entry, l.end() - 1].iter().all(|e| found.contains(l.ledger, EntryId(*e)));
            Packed::decode(batch.split_to(l.place.len as usize)).filter(holds).ok_or_else(|| self.damaged(l))
        };
        entries[..stored.len()].iter().map(verify).collect()
    }

    /// Notes that these entries are damaged.
    pub(super) fn damaged(&self, l: &Live) -> Stop {
        corrupt(self.shared, Key { ledger: l.ledger, entry: EntryId(l.entry) }, l.count);
        await_repair(&l.segment, l.ledger, l.entry)
    }
}
