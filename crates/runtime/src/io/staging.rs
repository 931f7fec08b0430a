//! The memory from which blocks are written, and into which they are read.
//!
//! A disk is handed a direct write as a list of physical ranges. A megabyte of ordinary pages is 256 of them, which is more than many devices take
//! in one request, and each is pinned and released by itself. Within a huge page it is one.

use std::io;

use memmap2::MmapMut;

/// Bytes of a huge page where pages have 4 KiB.
pub(super) const HUGE: usize = 2 << 20;
/// Most bytes of one write: a whole commit group, since a second call waits behind whatever others have asked of the disk meanwhile.
pub(super) const GATHER: usize = 2 * HUGE;
/// Writes of up to so many bytes use ordinary pages, so that an idle lane holds no huge one.
const SMALL: usize = 32 << 10;

/// Pages for small writes, and behind them room for aligned huge pages. What was never touched takes no memory.
pub(super) struct Staging {
    map: MmapMut,
    huge_at: usize,
}

impl Staging {
    /// # Errors
    /// The process may not map more.
    pub(super) fn new() -> io::Result<Self> {
        let map = MmapMut::map_anon(SMALL + HUGE + GATHER)?;
        let base = map.as_ptr().addr();
        let huge_at = (base + SMALL).next_multiple_of(HUGE) - base;
        #[cfg(target_os = "linux")]
        if let Err(error) = map.advise_range(memmap2::Advice::HugePage, huge_at, GATHER) {
            tracing::debug!(%error, "huge pages are not available; large reads and writes will be slower");
        }
        Ok(Self { map, huge_at })
    }

    /// Room for `len` bytes, or for [`GATHER`] of them, from the start of a page on.
    pub(super) fn room(&mut self, len: usize) -> &mut [u8] {
        let at = if len <= SMALL { 0 } else { self.huge_at };
        &mut self.map[at..at + len.min(GATHER)]
    }

    /// What `room(HUGE)` gives.
    pub(super) fn huge_page(&self) -> &[u8] {
        &self.map[self.huge_at..][..HUGE]
    }
}

/// Blocks that were put together ahead of their write: [`super::File::write_blocks_at`] takes them without another copy.
pub struct Gathered {
    staging: Staging,
    len: usize,
}

impl Gathered {
    /// Most bytes.
    pub const MAX: usize = GATHER;

    /// Empty.
    ///
    /// # Errors
    /// The process may not map more.
    pub fn new() -> io::Result<Self> {
        Ok(Self { staging: Staging::new()?, len: 0 })
    }

    /// Replaces what it has. `false`: more than [`Self::MAX`], it is empty.
    pub fn fill(&mut self, parts: &[&[u8]]) -> bool {
        self.len = 0;
        if parts.iter().map(|p| p.len()).sum::<usize>() > GATHER {
            return false;
        }
        let room = self.staging.room(GATHER);
        for part in parts {
            room[self.len..][..part.len()].copy_from_slice(part);
            self.len += part.len();
        }
        true
    }

    /// The parts, one behind the other.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.staging.map[self.staging.huge_at..][..self.len]
    }
}

impl std::fmt::Debug for Gathered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Gathered({} bytes)", self.len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gathered_parts_begin_at_a_huge_page() {
        let mut gathered = Gathered::new().unwrap();
        assert!(gathered.fill(&[b"ab", b"", b"c"]));
        assert_eq!((gathered.bytes(), gathered.bytes().as_ptr().addr() % HUGE), (&b"abc"[..], 0));
        assert!(!gathered.fill(&[&vec![0; GATHER], b"c"]) && gathered.bytes().is_empty());
    }

    #[test]
    fn a_large_write_lies_in_huge_pages_and_a_small_one_outside_of_them() {
        let mut staging = Staging::new().unwrap();
        let small = staging.room(SMALL).as_ptr_range();
        let large = staging.room(3 * GATHER);
        assert_eq!((large.as_ptr().addr() % HUGE, large.len()), (0, GATHER));
        assert!(small.start.addr().is_multiple_of(4_096) && small.end <= large.as_ptr());
    }
}
