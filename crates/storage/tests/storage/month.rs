//! A month of topics with different retentions on one disk: how much space it takes, and how much the device writes.
//!
//! With `TIDEMILL_FULL` and `--nocapture`, it prints the figures of `docs/guides/sizing.md`.

#![allow(
    clippy::unwrap_used,
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "a test: a failure is a panic, and numbers are small"
)]

use std::{collections::BTreeMap, time::Duration};

use crate::common::*;
use tidemill_storage::*;
use tidemill_types::erasure::ErasureTime;

const ENTRY: u64 = 4 << 10;
/// Each topic starts a new ledger after this many hours.
const ROLL_HOURS: u64 = 4;
const HOURS: u64 = 30 * 24;
/// The engine's clock advances by this much in each hour. Only erasure depends on the time, and sorting is left out.
const HOUR_MS: u64 = 5_000;

/// For each topic, its percentage of the writes and its retention in hours.
type Mix = &'static [(u64, u64)];

const EQUAL: Mix = &[(50, 168), (50, 168)];
const TWO: Mix = &[(45, 24), (55, 168)];
const THREE: Mix = &[(60, 6), (25, 72), (15, 336)];

/// The second half of the month, when every retention has begun to delete.
#[derive(Debug, Default)]
struct Figures {
    /// The highest share of the disk that was used.
    peak: f64,
    /// Bytes of segments for each live byte, on average.
    space: f64,
    /// Bytes written to the device for each byte stored.
    writes: f64,
    /// The share of the writes that was refused.
    refused: f64,
}

/// Writes at the rate at which live data takes `live_percent` of the disk. With `erasure_days` of 0, there is no erasure time.
fn month(mix: Mix, disk_mib: u64, live_percent: u64, erasure_days: u64) -> Figures {
    let mut bench = Bench::new(1, 1);
    bench.config.erasure = ErasureTime::from_ms(erasure_days * 24 * HOUR_MS);
    (bench.config.segment_bytes, bench.config.reserve_bytes) = (1 << 20, 256 << 10);
    bench.config.group_bytes = 256 << 10;
    bench.config = bench.config.clone().with_fitting_headroom();
    bench.disk.set_total(disk_mib << 20);
    let (engine, _) = bench.boot();
    let kept_hours: u64 = mix.iter().map(|(percent, hours)| percent * (hours + ROLL_HOURS / 2)).sum();
    let per_hour = (disk_mib << 20) * live_percent / kept_hours / (ENTRY + 80);
    let (mut next, mut owed) = (BTreeMap::<u64, i64>::new(), vec![0; mix.len()]);
    let (mut figures, mut before, mut refused) = (Figures::default(), (0, 0), 0);
    for hour in 0..HOURS {
        if hour == HOURS / 2 {
            (before, refused) = ((bench.disk.bytes_written(), engine.stats().payload_bytes), 0);
        }
        let ledger_of = |topic: usize, hour: u64| 1 + hour / ROLL_HOURS * 10 + topic as u64;
        let mut acks = Vec::new();
        for n in 0..per_hour {
            for (topic, (percent, _)) in mix.iter().enumerate() {
                owed[topic] += percent;
                if owed[topic] >= 100 {
                    owed[topic] -= 100;
                    let ledger = ledger_of(topic, hour);
                    let id = next.entry(ledger).and_modify(|id| *id += 1).or_default();
                    let (ack, done) = Later::new();
                    engine.add(entry_of(ledger, *id, ENTRY as usize, 0), AddKind::Normal, done);
                    acks.push(ack);
                }
            }
            if n % 32 == 31 {
                engine.step();
            }
        }
        engine.step();
        refused += acks.iter().filter(|ack| ack.take() != Some(AddOutcome::Ok)).count();
        for (topic, (_, hours)) in mix.iter().enumerate() {
            if let Some(expired) = hour.checked_sub(hours + ROLL_HOURS) {
                collect(&engine, ledger_of(topic, expired));
            }
        }
        bench.clock.advance(Duration::from_millis(HOUR_MS));
        engine.step();
        let lane = engine.info().lanes.remove(0);
        if hour >= HOURS / 2 {
            figures.peak = figures.peak.max(1.0 - lane.free_bytes as f64 / lane.total_bytes as f64);
            figures.space += lane.segment_bytes as f64 / lane.live_bytes as f64 / (HOURS / 2) as f64;
        }
        while engine.maintain(&|_| {}).unwrap() {}
    }
    let stored = engine.stats().payload_bytes - before.1;
    figures.writes = (bench.disk.bytes_written() - before.0) as f64 / stored as f64;
    figures.refused = refused as f64 / (per_hour * HOURS / 2) as f64;
    figures
}

#[test]
#[expect(clippy::print_stdout, reason = "shown with --nocapture")]
fn dead_bytes_cost_no_writes_on_a_disk_with_room_and_never_fill_one() {
    let is_full = std::env::var_os("TIDEMILL_FULL").is_some();
    let (mixes, disk_mib, loads): (&[Mix], _, &[u64]) =
        if is_full { (&[EQUAL, TWO, THREE], 128, &[35, 50, 65, 75, 85]) } else { (&[TWO], 64, &[35, 65]) };
    let mut all = Vec::new();
    for mix in mixes {
        for &load in loads {
            let figures = month(mix, disk_mib, load, 0);
            println!("{mix:?}, {load}% live: {figures:.3?}");
            all.push((*mix, load, figures));
        }
    }
    for (mix, load, figures) in all {
        assert!(load > 75 || figures.refused == 0.0, "{mix:?}, {load}%: {figures:?}");
        assert!(figures.space < 2.0, "{mix:?}, {load}%: {figures:?}");
        assert!(load > 35 || figures.writes < 1.7, "{mix:?}, {load}%: {figures:?}");
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "shown with --nocapture")]
fn the_default_erasure_time_is_the_shortest_that_adds_under_a_tenth_to_the_writes() {
    let is_full = std::env::var_os("TIDEMILL_FULL").is_some();
    let (mixes, disk_mib, loads): (&[Mix], _, &[u64]) =
        if is_full { (&[EQUAL, TWO, THREE], 128, &[35, 50, 75]) } else { (&[TWO], 64, &[35]) };
    let mut highest = [(7, 0.0), (14, 0.0), (30, 0.0)];
    for mix in mixes {
        for &load in loads {
            let without = month(mix, disk_mib, load, 0).writes;
            for (days, highest) in &mut highest {
                let added = month(mix, disk_mib, load, *days).writes / without - 1.0;
                println!("{mix:?}, {load}% live, erasure time of {days} days: {:+.1}%", added * 100.0);
                *highest = added.max(*highest);
            }
        }
    }
    let shortest = highest.iter().find(|(_, added)| *added < 0.1).map(|(days, _)| days * 86_400_000);
    assert_eq!(shortest, Some(ErasureTime::DEFAULT_MS), "{highest:?}");
}
