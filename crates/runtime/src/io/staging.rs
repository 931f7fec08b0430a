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
        if let Err(error) = map.advise_range(memmap2::Advice::HugePage, huge_at, GATHER) {
            tracing::debug!(%error, "no huge pages: large writes and reads are slower");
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_lies_in_huge_pages_and_a_small_one_outside_of_them() {
        let mut staging = Staging::new().unwrap();
        let small = staging.room(SMALL).as_ptr_range();
        let large = staging.room(3 * GATHER);
        assert_eq!((large.as_ptr().addr() % HUGE, large.len()), (0, GATHER));
        assert!(small.start.addr().is_multiple_of(4_096) && small.end <= large.as_ptr());
    }
}
