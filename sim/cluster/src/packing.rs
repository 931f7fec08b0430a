//! The packing scenario: bookies pack small segments all the time, and faults aim at that work and at its result.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_bookie::BookieConfig;
use tidemill_runtime::io::{CrashPlan, Disk, OpenMode, SimDisk};

use crate::{
    bucket,
    fault::{Fault, Interruption},
    faults::Requests,
    hosts::Host,
    plan::Plan,
    schedule,
    trace::Trace,
};

const FAULTS_FOR: Duration = Duration::from_secs(16);
/// The load fills a segment in about two seconds.
const SEGMENT_BYTES: u64 = 512 << 10;
/// The length of a segment's header, and the unit of everything after it.
const BLOCK: u64 = 4096;
/// What a bookie logs before the first operation of a rewrite in which it packs.
const BEGINS_TO_PACK: &str = "begins to pack segments";

impl Plan {
    /// The packing scenario of a seed. Even seeds offload. Seeds 3 and 4 of every four also get the usual random faults.
    #[must_use]
    pub fn packing(seed: u64, faults: bool) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x7061_636b);
        let mut plan = Self {
            bookies: 3,
            brokers: 2,
            partitions: 2,
            producers: 2,
            pause: ms(&mut rng, 30, 50),
            // A record that waits for the next response shares its batch, and a block needs many batches.
            latency: ms(&mut rng, 2, 8),
            roll: ms(&mut rng, 3_000, 5_000),
            members: 0,
            keys: 0,
            kept_bytes: 0,
            operators: false,
            offload: seed.is_multiple_of(2),
            packing: true,
            heal_at: FAULTS_FOR,
            ..Self::new(seed, false)
        };
        if !faults {
            return plan;
        }
        plan.faults = script(&plan, &mut rng);
        if matches!(seed % 4, 0 | 3) {
            // Only one bookie may lose what it has synced, and the script has chosen it.
            let keeps_data = |(_, fault): &(_, Fault)| !matches!(fault, Fault::Wipe(..) | Fault::Flip(..));
            let usual = schedule::faults(&plan, rng);
            plan.faults.extend(usual.into_iter().filter(keeps_data));
            plan.faults.extend(bucket::faults(seed).into_iter().filter(|_| plan.offload));
        }
        plan.faults.sort_by_key(|(at, _)| *at);
        plan
    }
}

fn ms(rng: &mut StdRng, from: u64, to: u64) -> Duration {
    Duration::from_millis(rng.random_range(from..=to))
}

/// One bookie gets flipped bits, one loses power and one runs out of space. Each broker restarts, which empties its caches.
fn script(plan: &Plan, rng: &mut StdRng) -> Vec<(Duration, Fault)> {
    let mut bookies = plan.bookie_names();
    bookies.rotate_left(rng.random_range(0..plan.bookies));
    let mut faults = Vec::new();
    for from in [6_000, 11_000] {
        faults.push((ms(rng, from, from + 2_000), Fault::FlipPacked(bookies[0].clone(), rng.random())));
    }
    for from in [0, 8_000] {
        let loss = Interruption::PowerLoss { after: rng.random_range(1..=20), down: ms(rng, 200, 1_000) };
        faults.push((ms(rng, from, from + 2_000), Fault::WhilePacking(bookies[1].clone(), loss)));
    }
    let full = Interruption::Full { left: rng.random_range(0..=SEGMENT_BYTES), time: ms(rng, 500, 2_000) };
    faults.push((ms(rng, 4_000, 7_000), Fault::WhilePacking(bookies[2].clone(), full)));
    for (broker, from) in plan.broker_names().into_iter().zip([7_000, 13_000]) {
        let at = ms(rng, from, from + 1_000);
        faults.extend([(at, Fault::Stop(broker.clone())), (at + ms(rng, 200, 1_000), Fault::Start(broker))]);
    }
    faults
}

/// The settings of a bookie.
pub(crate) fn bookie(usual: BookieConfig) -> BookieConfig {
    BookieConfig { segment_bytes: SEGMENT_BYTES, group_bytes: 128 << 10, max_entry_bytes: 128 << 10, ..usual }
}

/// Lets `interruption` happen when `host` next packs.
pub(crate) fn interrupt(host: &Host, interruption: Interruption, requests: &Requests, trace: &Trace) {
    let (host, requests, lines) = (host.clone(), requests.clone(), trace.clone());
    trace.trap(BEGINS_TO_PACK, move || {
        if !host.is_current() {
            return false;
        }
        let name = host.name.clone();
        match interruption {
            Interruption::PowerLoss { after, down } => {
                lines.line(format_args!("fault: {name} loses power while it packs"));
                host.disk().lose_power_after(after);
                let crash = Fault::PowerLoss(name.clone(), CrashPlan::Torn);
                requests.lock().extend([(Duration::ZERO, crash), (down, Fault::Start(name))]);
            }
            Interruption::Full { left, time } => {
                lines.line(format_args!("fault: {name} runs out of space while it packs"));
                host.fill(left);
                requests.lock().push((time, Fault::Room(name)));
            }
        }
        true
    });
}

/// Flips a bit in the records of a rewritten segment, and says where.
pub(crate) fn flip(disk: &SimDisk, number: u64) -> Result<String> {
    let dir = Path::new("/data");
    let mut rewritten = Vec::new();
    for file in disk.list(dir)? {
        // Most of such a file is records. Its index, directory and footer take at least a block each.
        if file.name.ends_with(".seg") && file.len > 8 * BLOCK {
            let mut header = [0; 8];
            disk.open(&dir.join(&file.name), OpenMode::Read)?.read_exact_at(&mut header, 0)?;
            // The kind, as in docs/formats.
            rewritten.extend((header[6] == 2).then_some(file));
        }
    }
    ensure!(!rewritten.is_empty(), "there is no rewritten segment");
    let count = rewritten.len() as u64;
    let file = &rewritten[usize::try_from(number % count)?];
    let bit = 8 * BLOCK + (number / count) % (8 * (file.len - 5 * BLOCK));
    disk.flip_bit(&dir.join(&file.name), bit)?;
    Ok(format!("bit {bit} of {}", file.name))
}
