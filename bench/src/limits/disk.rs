//! Writing behind a sync as a log does it: into preallocated blocks that were never written, past the page cache.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use tidemill_runtime::io::{Disk, File, RealDisk};

use super::Limit;
use crate::outcome::as_f64;

/// Space that is reserved beforehand, bytes. A writer that has used it up ends early.
const FILE: u64 = 2 << 30;
/// Most bytes behind one sync.
const GROUP: u64 = 4 << 20;

pub(super) fn measure(dir: &Path, seconds: u64) -> anyhow::Result<Vec<Limit>> {
    let mut all = Vec::new();
    for size in [4_u64 << 10, 64 << 10, 256 << 10, 1 << 20, GROUP] {
        for writers in [1, 3] {
            all.push(writes(dir, size, writers, Duration::from_secs(seconds))?);
        }
    }
    // A virtual disk is a program of the host, which may have to share the processors with its guest.
    let _loops = crate::busy::loops();
    let beside = writes(dir, GROUP, 3, Duration::from_secs(3 * seconds))?;
    all.push(Limit { name: format!("{}, busy cores", beside.name), ..beside });
    Ok(all)
}

/// What a log that did nothing but write would need to acknowledge a steady stream: three writers get so many bytes a second each, and
/// write and sync whatever has come since they began the last write. Latencies count from when a byte was due, once per millisecond.
pub(super) fn steady(dir: &Path, bytes_per_second: u64, time: Duration) -> anyhow::Result<Limit> {
    // Each write is filled up to a block.
    let bytes = (bytes_per_second + (4 << 20)) * (time.as_secs() + 1);
    let (waits, _) = at_once(dir, 3, bytes.min(FILE), |file| stream(file, bytes_per_second, time))?;
    Ok(limit(
        format!("{} KB/s for each of 3 writers, {}", bytes_per_second / 1_000, super::STEADY),
        as_f64(3 * bytes_per_second),
        waits,
    ))
}

fn writes(dir: &Path, size: u64, writers: usize, time: Duration) -> anyhow::Result<Limit> {
    let (calls, took) = at_once(dir, writers, FILE, |file| one(file, size, time))?;
    let by = if writers == 1 { "one writer".to_owned() } else { format!("{writers} writers") };
    let name = format!("write and fdatasync, {} KiB, {by}", size >> 10);
    let rate = as_f64(size) * as_f64(calls.len() as u64) / took.as_secs_f64();
    Ok(limit(name, rate, calls))
}

fn limit(name: String, bytes_per_second: f64, mut calls: Vec<u64>) -> Limit {
    calls.sort_unstable();
    let at = |q: usize| calls.get(calls.len() * q / 100).map(|us| as_f64(*us));
    Limit { name, bytes_per_second, p50_us: at(50), p99_us: at(99) }
}

/// What all writers answer, each with a file of its own, and how long they took.
fn at_once(
    dir: &Path,
    writers: usize,
    bytes: u64,
    writer: impl Fn(&dyn File) -> anyhow::Result<Vec<u64>> + Sync,
) -> anyhow::Result<(Vec<u64>, Duration)> {
    // They go when all have ended: giving blocks back stalls a disk.
    let files = (0..writers).map(|_| nameless(dir, bytes)).collect::<anyhow::Result<Vec<_>>>()?;
    settle(dir)?;
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let runs: Vec<_> = files.iter().map(|file| scope.spawn(|| writer(&**file))).collect();
        let mut all = Vec::new();
        for r in runs {
            all.extend(r.join().map_err(|_| anyhow::anyhow!("a writer panicked"))??);
        }
        Ok((all, begin.elapsed()))
    })
}

fn nameless(dir: &Path, bytes: u64) -> anyhow::Result<Arc<dyn File>> {
    let path = dir.join("limit");
    let file = RealDisk.create(&path, bytes)?;
    RealDisk.remove(&path)?;
    file.sync_data()?;
    Ok(file)
}

/// Waits until small syncs have met no stall for two seconds, for twenty at most: a disk goes on with removals and full loads after they
/// have returned, with pauses between its stalls.
pub(crate) fn settle(dir: &Path) -> anyhow::Result<()> {
    const STALL_US: u64 = 10_000;
    const LOOK: Duration = Duration::from_millis(500);
    let (file, mut calm) = (nameless(dir, 0)?, 0);
    for _ in 0..40 {
        calm = if stream(&*file, 1_000, LOOK)?.iter().all(|us| *us < STALL_US) { calm + 1 } else { 0 };
        if calm == 4 {
            return Ok(());
        }
    }
    eprintln!("  the disk still stalls; it is measured as it is");
    Ok(())
}

/// Microseconds from when each millisecond's bytes were due until they were synced.
fn stream(file: &dyn File, bytes_per_second: u64, time: Duration) -> anyhow::Result<Vec<u64>> {
    const SLOT: u64 = 1_000;
    let per_slot = (SLOT * bytes_per_second).div_ceil(1_000_000);
    let size_of = |slots: u64| (slots * per_slot).next_multiple_of(4 << 10);
    let most_slots = GROUP.div_ceil(per_slot);
    let bytes = vec![0x5a; usize::try_from(size_of(most_slots))?];
    let (begin, mut waits, mut at, mut synced) = (Instant::now(), Vec::new(), 0, 0);
    while begin.elapsed() < time && at < FILE {
        let now = u64::try_from(begin.elapsed().as_micros())?;
        let due = (now / SLOT).min(synced + most_slots);
        if due == synced {
            std::thread::sleep(Duration::from_micros(SLOT - now % SLOT));
            continue;
        }
        let size = size_of(due - synced);
        file.write_blocks_at(&[&bytes[..usize::try_from(size)?]], at)?;
        file.sync_data()?;
        at += size;
        let now = u64::try_from(begin.elapsed().as_micros())?;
        waits.extend((synced..due).map(|slot| now - (slot + 1) * SLOT));
        synced = due;
    }
    Ok(waits)
}

/// Microseconds of each write with its sync.
fn one(file: &dyn File, size: u64, time: Duration) -> anyhow::Result<Vec<u64>> {
    let bytes = vec![0x5a; usize::try_from(size)?];
    let (begin, mut calls, mut at) = (Instant::now(), Vec::new(), 0);
    while begin.elapsed() < time && at < FILE {
        let call = Instant::now();
        file.write_blocks_at(&[&bytes], at)?;
        file.sync_data()?;
        calls.push(u64::try_from(call.elapsed().as_micros())?);
        at += size;
    }
    Ok(calls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_stream_is_written_as_it_comes() {
        let dir = tempfile::tempdir().unwrap();
        let seen = steady(dir.path(), 1 << 20, Duration::from_millis(200)).unwrap();
        assert!(seen.is_steady(), "{}", seen.name);
        assert!(seen.p50_us.unwrap() <= seen.p99_us.unwrap());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
