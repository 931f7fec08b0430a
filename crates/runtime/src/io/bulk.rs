//! Reads of many bytes past the page cache, into huge pages that are lent to the caller (docs/data-path.md).
//!
//! Through the cache each byte needs a fresh page, a cleared buffer and a copy, which costs more than a fast disk takes to bring it again.
//! For a slow disk the cache and its read-ahead are worth that, so a file that is slow to read goes back to them.
//!
//! The pieces of a call are submitted together. Where the system cannot do that, large pieces are read in turn, and scattered ones
//! are left to the cache, because a wakeup for each would cost as much as the cache does.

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
use tidemill_aio::{Context, Read};

use super::{
    BLOCK,
    direct::reopen,
    staging::{HUGE, Staging},
};

/// 500 MB/s for a single read: local flash is well above, a volume behind a network below.
const NANOS_PER_BYTE: u64 = 2;
/// What each piece after the first may add to a fast call. That is 8,000 reads a second, which an ordinary network volume does not reach.
const TIME_PER_PIECE: Duration = Duration::from_micros(125);
/// Slow calls in a row after which a file is left to the cache. Single ones only waited for a sync or a processor.
const SLOW_CALLS: u32 = 32;
/// A call for scattered pieces counts as up to this many slow ones, so that a very slow disk gets few of them.
const MAX_SLOWNESS: u32 = 4;
/// Pieces below this mean size are scattered. Larger ones are worth a wait for the disk each.
const LARGE_PIECE: u64 = 64 << 10;

/// The contexts that no call uses. Only a call that holds a page takes one, so there are never more of them than pages.
static CONTEXTS: Mutex<Vec<Context>> = Mutex::new(Vec::new());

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
    /// The same for scattered pieces. A volume can be fast for large reads and still allow few reads a second.
    slow_scattered_in_a_row: AtomicU32,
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
        self.read_with(file, pieces, take_context)
    }

    fn read_with(
        &self,
        file: &fs::File,
        pieces: &[Range<u64>],
        take_context: fn() -> Option<Context>,
    ) -> Option<Vec<Bytes>> {
        let len: u64 = pieces.iter().map(blocks).map(|b| b.end - b.start).sum();
        let is_scattered = pieces.len() > 1 && len < LARGE_PIECE * pieces.len() as u64;
        let (slow_in_a_row, max_slowness) = if is_scattered {
            (&self.slow_scattered_in_a_row, MAX_SLOWNESS)
        } else {
            (&self.slow_in_a_row, 1)
        };
        if len > HUGE as u64 || slow_in_a_row.load(Ordering::Relaxed) >= SLOW_CALLS {
            return None;
        }
        let Some(direct) = self.direct(file) else {
            slow_in_a_row.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        let page = PAGES.lend()?;
        let mut context = if pieces.len() > 1 { take_context() } else { None };
        if is_scattered && context.is_none() {
            return None;
        }
        let begin = Instant::now();
        let read = fill(page, &direct, pieces, context.as_mut());
        let elapsed = begin.elapsed();
        CONTEXTS.lock().extend(context);
        let slow_calls = if read.is_some() { slowness(elapsed, len, pieces.len()) } else { 1 };
        if slow_calls == 0 {
            slow_in_a_row.store(0, Ordering::Relaxed);
        } else {
            let added = slow_calls.min(max_slowness);
            if slow_in_a_row.fetch_add(added, Ordering::Relaxed) + added >= SLOW_CALLS {
                tracing::debug!(
                    is_scattered,
                    "direct reads of a file are slow or fail; leaving it to the page cache"
                );
            }
        }
        read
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

/// A refusal is not remembered, because other processes may give their contexts back.
fn take_context() -> Option<Context> {
    let idle = CONTEXTS.lock().pop();
    idle.or_else(|| {
        Context::new().inspect_err(|error| tracing::debug!(%error, "cannot submit reads together")).ok()
    })
}

/// How many times a call has used up the time of a fast one, so 0 if it was fast.
fn slowness(elapsed: Duration, bytes: u64, pieces: usize) -> u32 {
    let further_pieces = pieces.saturating_sub(1) as u128;
    let allowed = u128::from(bytes * NANOS_PER_BYTE) + further_pieces * TIME_PER_PIECE.as_nanos();
    u32::try_from(elapsed.as_nanos() / allowed.max(1)).unwrap_or(u32::MAX)
}

/// Reads the pieces together if there is a context, and otherwise in turn.
fn fill(
    mut page: Lent,
    direct: &fs::File,
    pieces: &[Range<u64>],
    context: Option<&mut Context>,
) -> Option<Vec<Bytes>> {
    let mut room = page.0.as_mut()?.room(HUGE);
    let (mut reads, mut places) = (Vec::with_capacity(pieces.len()), Vec::with_capacity(pieces.len()));
    for piece in pieces {
        let Range { start, end } = blocks(piece);
        let in_buffer = |offset: u64| usize::try_from(offset - start).ok();
        let used = HUGE - room.len();
        places.push(used + in_buffer(piece.start)?..used + in_buffer(piece.end)?);
        reads.push(Read { offset: start, buffer: room.split_off_mut(..in_buffer(end)?)? });
    }
    let read = match context {
        Some(context) => context.read_exact(direct, &mut reads),
        None => reads.iter_mut().try_for_each(|read| direct.read_exact_at(read.buffer, read.offset)),
    };
    read.inspect_err(|error| tracing::debug!(%error, "a direct read failed; using the page cache")).ok()?;
    let page = Bytes::from_owner(page);
    Some(places.into_iter().map(|place| page.slice(place)).collect())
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
        let mut read =
            fill(ONE.lend().unwrap(), &file, &[5..70_001, 70_001..81_920, 4_096..4_097], None).unwrap();
        assert!(read == [&bytes[5..70_001], &bytes[70_001..81_920], &bytes[4_096..4_097]]);
        read.truncate(1);
        assert!(ONE.lend().is_none());
        drop(read);
        assert!(ONE.lend().is_some());
    }

    /// Pieces of `len` bytes that are not aligned, with gaps of the same size.
    #[cfg(target_os = "linux")]
    fn spread(count: usize, len: usize, bytes: &[u8]) -> (Vec<Range<u64>>, Vec<Bytes>) {
        let starts = (0..count).map(|index| 77 + 2 * index * len);
        starts
            .map(|start| (start as u64..(start + len) as u64, Bytes::copy_from_slice(&bytes[start..][..len])))
            .unzip()
    }

    /// The `read` and `pread` calls of this thread so far. Submitted reads are not among them.
    #[cfg(target_os = "linux")]
    fn read_calls() -> u64 {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("syscr: ")).unwrap().parse().unwrap()
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn scattered_pieces_need_no_call_each() {
        let (file, bytes) = written();
        let (pieces, expected) = spread(100, 10_000, &bytes);
        LazyLock::force(&PAGES);
        let before = read_calls();
        assert!(Bulk::default().read(&file, &pieces) == Some(expected));
        let calls = read_calls() - before;
        assert!(calls < 20, "{calls} calls, with those that read the counter");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn without_a_context_only_large_pieces_are_read_directly() {
        let ((file, bytes), bulk) = (written(), Bulk::default());
        let (scattered, small) = spread(64, 16_000, &bytes);
        let (large, expected) = spread(4, 100_000, &bytes);
        for _ in 0..SLOW_CALLS {
            assert!(bulk.read_with(&file, &scattered, || None).is_none());
        }
        assert!(bulk.read_with(&file, &large, || None) == Some(expected));
        assert!(bulk.read(&file, &scattered) == Some(small), "a context is available again");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_that_is_slow_for_scattered_pieces_still_reads_large_ones() {
        let ((file, bytes), bulk) = (written(), Bulk::default());
        bulk.slow_scattered_in_a_row.store(SLOW_CALLS, Ordering::Relaxed);
        let (large, expected) = spread(4, 100_000, &bytes);
        assert!(bulk.read(&file, &large) == Some(expected));
        assert!(bulk.read(&file, &spread(64, 16_000, &bytes).0).is_none());
    }

    #[test]
    fn a_volume_with_few_reads_a_second_is_slow() {
        let at = |per_second: u32| slowness(Duration::from_secs(64) / per_second, 64 * 20_480, 64);
        assert_eq!([30_000, 8_000, 3_000, 150].map(at), [0, 0, 2, 40]);
        assert_eq!([2, 3].map(|ms| slowness(Duration::from_millis(ms), 1 << 20, 1)), [0, 1]);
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
