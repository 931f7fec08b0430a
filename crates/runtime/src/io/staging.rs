//! The memory from which blocks are written.
//!
//! A disk is handed a direct write as a list of physical ranges. A megabyte of ordinary pages is 256 of them, which is more than many devices take
//! in one request, and each is pinned and released by itself. Within a huge page it is one.

use std::io;

use memmap2::MmapMut;

/// Most bytes of one write: a huge page where pages have 4 KiB.
pub(super) const GATHER: usize = 2 << 20;
/// Writes of up to so many bytes use ordinary pages, so that an idle lane holds no huge one.
const SMALL: usize = 32 << 10;

/// Pages for small writes, and behind them room for an aligned huge page. What was never touched takes no memory.
pub(super) struct Staging {
    map: MmapMut,
    huge_at: usize,
}

impl Staging {
    /// # Errors
    /// The process may not map more.
    pub(super) fn new() -> io::Result<Self> {
        let map = MmapMut::map_anon(SMALL + 2 * GATHER)?;
        let base = map.as_ptr().addr();
        let huge_at = (base + SMALL).next_multiple_of(GATHER) - base;
        if let Err(error) = map.advise_range(memmap2::Advice::HugePage, huge_at, GATHER) {
            tracing::debug!(%error, "no huge pages: large writes are slower");
        }
        Ok(Self { map, huge_at })
    }

    /// Room for `len` bytes, or for [`GATHER`] of them, from the start of a page on.
    pub(super) fn room(&mut self, len: usize) -> &mut [u8] {
        let at = if len <= SMALL { 0 } else { self.huge_at };
        &mut self.map[at..at + len.min(GATHER)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_lies_in_one_huge_page_and_a_small_one_outside_of_it() {
        let mut staging = Staging::new().unwrap();
        let small = staging.room(SMALL).as_ptr_range();
        let large = staging.room(3 * GATHER);
        assert_eq!((large.as_ptr().addr() % GATHER, large.len()), (0, GATHER));
        assert!(small.start.addr().is_multiple_of(4_096) && small.end <= large.as_ptr());
    }
}
