//! Waits for the disk to become quiet, and counts what it is given.

use std::{
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use tidemill_runtime::io::{Disk, File, RealDisk};

/// Most bytes behind one sync.
const GROUP: u64 = 4 << 20;

/// Bytes that the device under `dir` has received, including the file system's journal. `None` if it is not a block device.
pub(crate) fn written_bytes(dir: &Path) -> Option<f64> {
    let device = rustix::fs::stat(dir).ok()?.st_dev;
    let file = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
    let sectors: f64 = fs::read_to_string(file).ok()?.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512.0)
}

fn nameless(dir: &Path) -> anyhow::Result<Arc<dyn File>> {
    let path = dir.join("limit");
    let file = RealDisk.create(&path, 0)?;
    RealDisk.remove(&path)?;
    file.sync_data()?;
    Ok(file)
}

/// The bytes per second of one writer that appends the largest groups to a new file, and syncs each.
pub(crate) fn write_rate(dir: &Path, bytes: u64) -> anyhow::Result<f64> {
    let (file, groups) = (nameless(dir)?, bytes.div_ceil(GROUP));
    let group = vec![0x5a; usize::try_from(GROUP)?];
    let begin = Instant::now();
    for n in 0..groups {
        file.write_blocks_at(&[&group[..]], n * GROUP)?;
        file.sync_data()?;
    }
    Ok((groups * GROUP) as f64 / begin.elapsed().as_secs_f64())
}

/// Waits until small syncs have met no stall for two seconds, for ten at most: a disk goes on with removals and full loads after they
/// have returned, with pauses between its stalls.
pub(crate) fn settle(dir: &Path) -> anyhow::Result<()> {
    const STALL_US: u64 = 10_000;
    const LOOK: Duration = Duration::from_millis(500);
    let (file, mut calm) = (nameless(dir)?, 0);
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
