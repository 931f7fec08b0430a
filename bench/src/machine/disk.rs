//! Waits for the disk to become quiet, and counts what it is given.

use std::{
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::anyhow;
use tidemill_runtime::io::{Disk, File, RealDisk};

use crate::outcome::Latency;

/// Most bytes behind one sync.
const GROUP: u64 = 4 << 20;

/// Bytes that the device under `dir` has received, including the file system's journal. `None` if it is not a block device.
pub(crate) fn written_bytes(dir: &Path) -> Option<f64> {
    let device = rustix::fs::stat(dir).ok()?.st_dev;
    let file = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
    let sectors: f64 = fs::read_to_string(file).ok()?.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512.0)
}

fn nameless(dir: &Path, preallocate: u64) -> anyhow::Result<Arc<dyn File>> {
    let path = dir.join("limit");
    let file = RealDisk.create(&path, preallocate)?;
    RealDisk.remove(&path)?;
    file.sync_data()?;
    Ok(file)
}

/// The bytes per second of one writer that appends the largest groups to a new file, and syncs each.
pub(crate) fn write_rate(dir: &Path, bytes: u64) -> anyhow::Result<f64> {
    let (file, groups) = (nameless(dir, 0)?, bytes.div_ceil(GROUP));
    let group = vec![0x5a; usize::try_from(GROUP)?];
    let begin = Instant::now();
    for n in 0..groups {
        file.write_blocks_at(&[&group[..]], n * GROUP)?;
        file.sync_data()?;
    }
    Ok((groups * GROUP) as f64 / begin.elapsed().as_secs_f64())
}

/// The latency of three streams of synced writes, each at this rate, where bytes count as stored once two streams have synced them.
pub(crate) fn replicated_latency(
    dir: &Path,
    bytes_per_second: u64,
    time: Duration,
) -> anyhow::Result<Latency> {
    // Each millisecond's write may be padded by a block.
    let size = (bytes_per_second + 1_000 * (4 << 10)) * (time.as_secs() + 1);
    let files = [nameless(dir, size)?, nameless(dir, size)?, nameless(dir, size)?];
    let [a, b, c] = std::thread::scope(|scope| {
        let writers = files.each_ref().map(|file| scope.spawn(|| stream(&**file, bytes_per_second, time)));
        writers.map(|writer| writer.join().unwrap_or_else(|_| Err(anyhow!("a writer panicked"))))
    });
    Latency::of(second_fastest([&a?, &b?, &c?]))
}

/// For each millisecond that at least two streams have reached, the second shortest wait.
fn second_fastest(streams: [&[u64]; 3]) -> Vec<u64> {
    let of_slot = |slot: usize| {
        let mut waits: Vec<u64> = streams.iter().filter_map(|waits| waits.get(slot).copied()).collect();
        waits.sort_unstable();
        waits.get(1).copied()
    };
    (0..).map_while(of_slot).collect()
}

/// Waits until small syncs have met no stall for two seconds, for ten at most: a disk goes on with removals and full loads after they
/// have returned, with pauses between its stalls.
pub(crate) fn settle(dir: &Path) -> anyhow::Result<()> {
    const STALL_US: u64 = 10_000;
    const LOOK: Duration = Duration::from_millis(500);
    let (file, mut calm) = (nameless(dir, 0)?, 0);
    for _ in 0..20 {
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
    while begin.elapsed() < time {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stalled_stream_delays_no_acknowledgement() {
        assert_eq!(second_fastest([&[5, 900, 7], &[6, 4, 1, 2], &[3, 8]]), [5, 8, 7]);
    }
}
