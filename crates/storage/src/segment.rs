//! An open segment and the reading of its sealed index.

use std::{
    io,
    path::PathBuf,
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tidemill_runtime::io::File;
use tidemill_types::{EntryId, LedgerId, entry::crc32c};
use uuid::Uuid;

use crate::format::{
    BLOCK, BLOCK_LEN,
    footer::Footer,
    index::{self, Place, ROWS_PER_PAGE, Run},
    states::States,
};
use crate::{open_files::SegmentFile, rewrite::usage::Notes, shared::Shared};

/// The most index pages that one read brings into the cache. With tiny entries, single pages would take more reads than the data.
const PAGES_PER_READ: u32 = 8;

/// Key of a cached index page: lane, segment, page.
pub(crate) type PageKey = (u16, u32, u32);
pub(crate) type PageCache = Cache<PageKey, Bytes>;

/// Why an index page or a directory cannot be had.
#[derive(Debug)]
pub(crate) enum IndexError {
    Io(io::Error),
    Damaged,
}

impl From<io::Error> for IndexError {
    fn from(e: io::Error) -> Self {
        // A file that ends too early was cut off: damage, not a passing error.
        if e.kind() == io::ErrorKind::UnexpectedEof { Self::Damaged } else { Self::Io(e) }
    }
}

/// A run of entries of one ledger in one sealed segment, as kept in memory: 32 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) segment: u32,
    pub(crate) row: u32,
    pub(crate) count: u32,
    pub(crate) bytes: u32,
}

impl Extent {
    pub(crate) fn of(run: &Run, segment: u32) -> Self {
        Self { first: run.first, last: run.last, segment, row: run.row, count: run.count, bytes: run.bytes }
    }

    pub(crate) fn contains(&self, entry: i64) -> bool {
        (self.first..=self.last).contains(&entry)
    }

    pub(crate) fn is_dense(&self) -> bool {
        self.last - self.first + 1 == i64::from(self.count)
    }
}

/// An open segment.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) lane: u16,
    pub(crate) number: u32,
    pub(crate) uuid: Uuid,
    pub(crate) rewritten: bool,
    pub(crate) path: PathBuf,
    pub(crate) file: SegmentFile,
    pub(crate) first_group: u64,
    /// Bytes of the file.
    pub(crate) len: AtomicU64,
    /// Bytes of entries that are still wanted.
    pub(crate) live: AtomicI64,
    /// The number of those entries.
    pub(crate) live_entries: AtomicI64,
    /// Of a rewritten segment: bytes of all its entries, live or not.
    pub(crate) copied_bytes: AtomicU64,
    /// A live entry or the index in it is damaged: never rewritten, and kept while anything in it is live, so that nothing is denied (R14).
    pub(crate) keep: AtomicBool,
    pub(crate) footer: OnceLock<Footer>,
    pub(crate) notes: Mutex<Notes>,
}

impl Segment {
    /// Marks the segment as sealed once its footer is durable. From now on its file may be closed between reads.
    pub(crate) fn set_sealed(&self, footer: Footer) {
        let _ = self.footer.set(footer);
        self.file.unpin();
    }

    pub(crate) fn add_live(&self, bytes: i64, entries: i64) {
        self.live.fetch_add(bytes, Ordering::Relaxed);
        self.live_entries.fetch_add(entries, Ordering::Relaxed);
    }

    pub(crate) fn live_entries(&self) -> u64 {
        u64::try_from(self.live_entries.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Whether a ledger still points to this run of its directory.
    pub(crate) fn is_live(&self, shared: &Shared, run: &Run) -> bool {
        shared.ledgers.get(run.ledger).is_some_and(|ledger| {
            ledger.state.lock().extents.iter().any(|x| x.segment == self.number && x.row == run.row)
        })
    }

    pub(crate) fn live(&self) -> u64 {
        u64::try_from(self.live.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Reads the footer; `Ok(None)` when the file does not end in one.
    pub(crate) fn read_footer(&self) -> io::Result<Option<Footer>> {
        let len = self.file.len()?;
        if len < 2 * BLOCK {
            return Ok(None);
        }
        let mut block = vec![0; BLOCK_LEN];
        self.file.read_exact_at(&mut block, len - BLOCK)?;
        Ok(Footer::decode(&block, self.uuid, self.number, len))
    }

    fn section(&self, at: u64, len: u64, crc: u32) -> Result<Vec<u8>, IndexError> {
        let mut bytes = vec![0; usize::try_from(len).map_err(|_| IndexError::Damaged)?];
        self.file.read_exact_at(&mut bytes, at)?;
        if crc32c(&[self.uuid.as_bytes(), &bytes]) == crc { Ok(bytes) } else { Err(IndexError::Damaged) }
    }

    pub(crate) fn read_runs(&self, footer: &Footer) -> Result<Vec<Run>, IndexError> {
        let bytes = self.section(footer.runs_at(), footer.runs_len(), footer.runs_crc)?;
        index::decode_runs(&bytes, footer.rows).ok_or(IndexError::Damaged)
    }

    pub(crate) fn read_states(&self, footer: &Footer) -> Result<States, IndexError> {
        let bytes = self.section(footer.states_at(), footer.states_len(), footer.states_crc)?;
        States::decode(&bytes, footer.states, footer.deletions).ok_or(IndexError::Damaged)
    }

    /// An index page. If it is not cached, the following ones up to `last` may be read with it.
    fn page(&self, cache: &PageCache, number: u32, last: u32) -> Result<Bytes, IndexError> {
        if let Some(page) = cache.get(&(self.lane, self.number, number)) {
            return Ok(page);
        }
        let footer = self.footer.get().ok_or(IndexError::Damaged)?;
        let at = footer.index_at + u64::from(number) * BLOCK;
        let mut pages = vec![0; (last - number + 1).min(PAGES_PER_READ) as usize * BLOCK_LEN];
        match self.file.read_exact_at(&mut pages, at) {
            Ok(()) => {}
            // An unreadable later page must not hide this one.
            Err(_) if last > number => return self.page(cache, number, number),
            Err(e) => return Err(e.into()),
        }
        let mut wanted = Err(IndexError::Damaged);
        for (n, page) in (number..).zip(pages.chunks(BLOCK_LEN)) {
            if index::check_page(self.uuid, n, page) {
                let page = Bytes::copy_from_slice(page);
                if n == number {
                    wanted = Ok(page.clone());
                }
                cache.insert((self.lane, self.number, n), page);
            }
        }
        wanted
    }

    /// Row `row` of the index: the entry, of a run that starts at `first`, and its place.
    pub(crate) fn row(&self, cache: &PageCache, first: i64, row: u32) -> Result<(i64, Place), IndexError> {
        self.row_ahead(cache, first, row, row)
    }

    /// As [`Self::row`], for a reader that may continue up to `last_row`.
    fn row_ahead(
        &self,
        cache: &PageCache,
        first: i64,
        row: u32,
        last_row: u32,
    ) -> Result<(i64, Place), IndexError> {
        let page = self.page(cache, row / ROWS_PER_PAGE, last_row / ROWS_PER_PAGE)?;
        let (delta, place) = index::page_row(&page, row % ROWS_PER_PAGE).ok_or(IndexError::Damaged)?;
        Ok((first + i64::from(delta), place))
    }

    /// Where an entry of this extent lies; `Ok(None)` when the extent has a gap there.
    pub(crate) fn find(
        &self,
        cache: &PageCache,
        extent: &Extent,
        entry: i64,
    ) -> Result<Option<Place>, IndexError> {
        if !extent.contains(entry) {
            return Ok(None);
        }
        let (mut low, mut high) = (0, extent.count);
        if extent.is_dense() {
            low = u32::try_from(entry - extent.first).map_err(|_| IndexError::Damaged)?;
            high = low + 1;
        }
        while low < high {
            let mid = low + (high - low) / 2;
            let last_row = extent.row + extent.count - 1;
            let (found, place) = self.row_ahead(cache, extent.first, extent.row + mid, last_row)?;
            match found.cmp(&entry) {
                std::cmp::Ordering::Equal => return Ok(Some(place)),
                std::cmp::Ordering::Less => low = mid + 1,
                std::cmp::Ordering::Greater => high = mid,
            }
        }
        // A dense extent has every entry: another one in its row is damage, not an absence (R14).
        if extent.is_dense() { Err(IndexError::Damaged) } else { Ok(None) }
    }

    /// Visits the entries of an extent from `first` on, while `visit` returns true. Each index page is looked up once.
    pub(crate) fn walk(
        &self,
        cache: &PageCache,
        extent: &Extent,
        first: i64,
        mut visit: impl FnMut(i64, Place) -> bool,
    ) -> Result<(), IndexError> {
        let end = extent.row + extent.count;
        let mut row = extent.row + self.rows_before(cache, extent, first)?;
        while row < end {
            let number = row / ROWS_PER_PAGE;
            let page = self.page(cache, number, (end - 1) / ROWS_PER_PAGE)?;
            while row < end && row / ROWS_PER_PAGE == number {
                let (delta, place) =
                    index::page_row(&page, row % ROWS_PER_PAGE).ok_or(IndexError::Damaged)?;
                if !visit(extent.first + i64::from(delta), place) {
                    return Ok(());
                }
                row += 1;
            }
        }
        Ok(())
    }

    /// How many entries of an extent precede `entry`, which is within its range.
    fn rows_before(&self, cache: &PageCache, extent: &Extent, entry: i64) -> Result<u32, IndexError> {
        if extent.is_dense() {
            return u32::try_from(entry - extent.first).map_err(|_| IndexError::Damaged);
        }
        let mut low = 0;
        let mut high = extent.count;
        while low < high {
            let mid = low + (high - low) / 2;
            if self.row(cache, extent.first, extent.row + mid)?.0 < entry {
                low = mid + 1;
            } else {
                high = mid;
            }
        }
        Ok(low)
    }

    /// Reads the bytes at a place.
    pub(crate) fn read(&self, place: Place, len: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; len.min(place.len as usize)];
        self.file.read_exact_at(&mut bytes, u64::from(place.offset))?;
        Ok(Bytes::from(bytes))
    }
}

/// Which entry is meant, for checks of what was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) ledger: LedgerId,
    pub(crate) entry: EntryId,
}
