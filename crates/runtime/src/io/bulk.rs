//! Reads of large pieces past the page cache, into huge pages that are lent to the caller (docs/data-path.md).
//!
//! Through the cache each byte needs a fresh page, a cleared buffer and a copy, which costs more than a fast disk takes to bring it again.
//! For a slow disk the cache and its read-ahead are worth that, so a file that is slow to read goes back to them.

use std::{
    collections::VecDeque,
    fs,
    ops::Range,
    os::unix::fs::FileExt,
    sync::{
        Arc, LazyLock, Weak,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    BLOCK,
    direct::reopen,
    staging::{HUGE, Staging},
};

/// 500 MB/s for a single read: local flash is well above, a volume behind a network below.
const NANOS_PER_BYTE: u64 = 2;
/// Calls in a row without one fast piece after which a file is left to the cache. Single ones only waited for a sync or a processor.
const SLOW_CALLS: u32 = 32;

static PAGES: LazyLock<Pool> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Pool::new(max_pages(cores, crate::memory::cgroup_limit()))
});

/// Eight pages for each core, from 32 to 256 MiB. Beyond 32 MiB they take at most a sixteenth of the memory limit.
fn max_pages(cores: usize, memory_limit: Option<u64>) -> usize {
    let affordable = memory_limit.and_then(|bytes| usize::try_from(bytes / 16 / HUGE as u64).ok());
    (8 * cores).min(affordable.unwrap_or(usize::MAX)).clamp(16, 128)
}

/// The descriptors that were opened last. A disk has thousands of segments, so not each keeps its own; opening one for each read was up
/// to a tenth of a reading bookie's time.
static OPEN: Mutex<VecDeque<Arc<fs::File>>> = Mutex::new(VecDeque::new());
const KEPT_OPEN: usize = 16;

/// Huge pages, made when first needed and kept: clearing a new one costs as much as the copy that it saves.
struct Pool(Mutex<Free>);

struct Free {
    pages: Vec<Staging>,
    unmade: usize,
}

/// Goes back to its pool with the last slice of it.
struct Lent(Option<Staging>, &'static Pool);

impl Pool {
    const fn new(pages: usize) -> Self {
        Self(Mutex::new(Free { pages: Vec::new(), unmade: pages }))
    }

    fn lend(&'static self) -> Option<Lent> {
        let mut free = self.0.lock();
        if free.pages.is_empty() && free.unmade > 0 {
            let page = Staging::new()
                .inspect_err(|error| tracing::debug!(%error, "cannot map a read buffer"))
                .ok()?;
            free.pages.push(page);
            free.unmade -= 1;
        }
        free.pages.pop().map(|page| Lent(Some(page), self))
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], Staging::huge_page)
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.1.0.lock().pages.extend(self.0.take());
    }
}

/// How such reads of one file went.
#[derive(Debug, Default)]
pub(super) struct Bulk {
    slow_in_a_row: AtomicU32,
    /// Lives while it is in [`OPEN`].
    direct: Mutex<Weak<fs::File>>,
}

/// A file that was removed gives its room back with its last descriptor.
impl Drop for Bulk {
    fn drop(&mut self) {
        if let Some(direct) = self.direct.get_mut().upgrade() {
            OPEN.lock().retain(|kept| !Arc::ptr_eq(kept, &direct));
        }
    }
}

impl Bulk {
    /// See [`super::File::read_bulk`].
    pub(super) fn read(&self, file: &fs::File, pieces: &[Range<u64>]) -> Option<Vec<Bytes>> {
        let len: u64 = pieces.iter().map(blocks).map(|b| b.end - b.start).sum();
        if len > HUGE as u64 || self.slow_in_a_row.load(Ordering::Relaxed) >= SLOW_CALLS {
            return None;
        }
        let page = PAGES.lend()?;
        let read = self.direct(file).and_then(|direct| fill(page, &direct, pieces));
        if matches!(read, Some((_, true))) {
            self.slow_in_a_row.store(0, Ordering::Relaxed);
        } else {
            self.slow_in_a_row.fetch_add(1, Ordering::Relaxed);
        }
        read.map(|(pieces, _)| pieces)
    }

    fn direct(&self, file: &fs::File) -> Option<Arc<fs::File>> {
        let mut known = self.direct.lock();
        known.upgrade().or_else(|| {
            let direct = Arc::new(reopen(file, fs::OpenOptions::new().read(true))?);
            *known = Arc::downgrade(&direct);
            let mut open = OPEN.lock();
            open.push_front(direct.clone());
            open.truncate(KEPT_OPEN);
            Some(direct)
        })
    }
}

fn blocks(piece: &Range<u64>) -> Range<u64> {
    piece.start / BLOCK * BLOCK..piece.end.next_multiple_of(BLOCK)
}

/// The pieces, and whether one of them came fast.
fn fill(mut page: Lent, direct: &fs::File, pieces: &[Range<u64>]) -> Option<(Vec<Bytes>, bool)> {
    let room = page.0.as_mut()?.room(HUGE);
    let (mut used, mut fast, mut places) = (0, false, Vec::with_capacity(pieces.len()));
    for piece in pieces {
        let Range { start, end } = blocks(piece);
        let in_page = move |offset: u64| usize::try_from(offset - start).ok().map(|n| used + n);
        let begin = Instant::now();
        let read = direct.read_exact_at(room.get_mut(used..in_page(end)?)?, start);
        read.inspect_err(|error| tracing::debug!(%error, "a direct read failed; using the page cache"))
            .ok()?;
        fast |= begin.elapsed() <= Duration::from_nanos((end - start) * NANOS_PER_BYTE);
        places.push(in_page(piece.start)?..in_page(piece.end)?);
        used = in_page(end)?;
    }
    let page = Bytes::from_owner(page);
    Some((places.into_iter().map(|place| page.slice(place)).collect(), fast))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Not synced, on a real file system.
    fn written() -> (fs::File, Vec<u8>) {
        let file = tempfile::tempfile_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let bytes: Vec<u8> = (0..1_u32 << 20).flat_map(u32::to_le_bytes).collect();
        file.write_all_at(&bytes, 0).unwrap();
        (file, bytes)
    }

    #[test]
    fn a_page_is_not_used_again_while_a_piece_of_it_is_held() {
        static ONE: Pool = Pool::new(1);
        let (file, bytes) = written();
        let (mut read, _) =
            fill(ONE.lend().unwrap(), &file, &[5..70_001, 70_001..81_920, 4_096..4_097]).unwrap();
        assert!(read == [&bytes[5..70_001], &bytes[70_001..81_920], &bytes[4_096..4_097]]);
        read.truncate(1);
        assert!(ONE.lend().is_none());
        drop(read);
        assert!(ONE.lend().is_some());
    }

    #[test]
    fn the_pages_grow_with_the_cores_within_the_memory_limit() {
        assert_eq!([1, 2, 4, 16, 64].map(|cores| max_pages(cores, None)), [16, 16, 32, 128, 128]);
        assert_eq!([256 << 20, 2 << 30].map(|limit| max_pages(16, Some(limit))), [16, 64]);
    }

    #[test]
    fn few_descriptors_are_kept_and_none_outlives_its_file() {
        let (file, _) = written();
        let all: Vec<Bulk> = std::iter::repeat_with(Bulk::default).take(KEPT_OPEN + 1).collect();
        let kept: Vec<_> = all.iter().map(|bulk| Arc::downgrade(&bulk.direct(&file).unwrap())).collect();
        assert!(kept[0].upgrade().is_none() && kept[KEPT_OPEN].upgrade().is_some());
        drop(all);
        assert!(kept.iter().all(|direct| direct.upgrade().is_none()));
    }

    #[test]
    fn what_does_not_go_well_is_left_to_ordinary_reads() {
        let ((file, bytes), bulk) = (written(), Bulk::default());
        let (good, end) = ([0..1, 9..20], bytes.len() as u64);
        assert!(bulk.read(&file, &[0..1, 0..HUGE as u64]).is_none(), "more than a page");
        assert!(bulk.read(&file, &good).is_some());
        for _ in 0..SLOW_CALLS {
            assert!(bulk.read(&file, &[0..1, end - 1..end + 1]).is_none(), "past the end");
        }
        assert!(bulk.read(&file, &good).is_none(), "for good");
    }
}
