//! The CPU and bytes that brokers and bookies need for a GB of records, by the size of the batches.

use std::slice;

use anyhow::ensure;

use super::{
    fleet::{Fleet, total, wait_until},
    table::Table,
    usage::cpu,
};
use crate::{
    args::Args,
    machine::process,
    outcome::{COPIES, MIB, as_f64},
};

const RECORD_BYTES: f64 = 1_024.0;
/// A bookie can leave this many bytes unsorted for ten minutes.
const UNSORTED: f64 = 32.0 * MIB;

struct Load {
    name: &'static str,
    flags: &'static str,
    partitions: u32,
    /// Whether its batches are small enough for bookies to write them again.
    is_sorted: bool,
}

/// Kafka's default batch is 16 KiB. With keys and many partitions, the linger ends before a second record arrives.
const LOADS: [Load; 3] = [
    Load {
        name: "256 KiB",
        flags: "--rate=60000 --records=300000 --linger=50ms",
        partitions: 6,
        is_sorted: false,
    },
    Load {
        name: "16 KiB",
        flags: "--rate=30000 --records=120000 --batch-bytes=16KiB",
        partitions: 99,
        is_sorted: true,
    },
    Load {
        name: "one record",
        flags: "--rate=8000 --records=40000 --keys=40000",
        partitions: 300,
        is_sorted: true,
    },
];

pub(super) fn run(args: &Args, table: &mut Table) -> anyhow::Result<()> {
    for Load { name, flags, partitions, is_sorted } in LOADS {
        let fleet = Fleet::start(args, 3, 3)?;
        fleet.call(&["topic", "create", "tidemill-bench", &format!("--partitions={partitions}")])?;
        fleet.wait_for_owners(partitions)?;
        let (start, mut all) = (Totals::of(&fleet)?, 0);
        for round in 1..=args.rounds() {
            let before = Totals::of(&fleet)?;
            let records = fleet.bench(&format!("e2e --record-bytes=1KiB {flags}"))?.all_records();
            ensure!(records > 0, "no records were written");
            Totals::of(&fleet)?.report(&before, records, table, &format!("{name}, round {round}"));
            all += records;
        }
        for bookie in fleet.bookies.iter().filter(|_| is_sorted) {
            wait_until("the bookies to sort", || {
                // Each request takes CPU that is measured.
                std::thread::sleep(20 * process::LOOK);
                let [stored, sorted] =
                    bookie.metrics(["bookie_payload_bytes_total", "bookie_rewritten_bytes_total"])?;
                Ok(stored - sorted < UNSORTED)
            })?;
        }
        Totals::of(&fleet)?.report(&start, all, table, &format!("{name}, all rounds and sorting"));
    }
    Ok(())
}

/// Sums over the processes of a role, since they started.
struct Totals {
    broker_cpu: f64,
    bookie_cpu: f64,
    entries: f64,
    received_bytes: f64,
    disk_bytes: f64,
}

impl Totals {
    fn of(fleet: &Fleet<'_>) -> anyhow::Result<Self> {
        let costs = fleet.bookies.iter().map(|bookie| process::cost(slice::from_ref(&bookie.server)));
        Ok(Self {
            broker_cpu: cpu(&fleet.brokers),
            bookie_cpu: cpu(&fleet.bookies),
            entries: total(&fleet.bookies, "bookie_entries_total")?,
            received_bytes: total(&fleet.bookies, "bookie_add_bytes_total")?,
            disk_bytes: costs.map(|cost| cost.written_bytes).sum(),
        })
    }

    fn report(&self, before: &Self, records: u64, table: &mut Table, step: &str) {
        let bytes = as_f64(records) * RECORD_BYTES;
        table.row(step, "records per entry", as_f64(records) * COPIES / (self.entries - before.entries));
        table.row(step, "brokers' CPU seconds per GB", (self.broker_cpu - before.broker_cpu) * 1e9 / bytes);
        table.row(step, "bookies' CPU seconds per GB", (self.bookie_cpu - before.bookie_cpu) * 1e9 / bytes);
        table.row(step, "bytes to bookies per byte", (self.received_bytes - before.received_bytes) / bytes);
        table.row(step, "disk bytes per byte", (self.disk_bytes - before.disk_bytes) / bytes);
    }
}
