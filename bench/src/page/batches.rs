//! The section with the Java client's large batches. It can use the warm servers of `defaults`.

use std::time::Instant;

use anyhow::ensure;

use super::{
    keyed::Column,
    sheet::{CPU, RATE, Sheet},
    steps,
    turns::Turn,
};
use crate::{
    load::piece,
    outcome::COPIES,
    work::{self, Kind, Reading, Work},
};

pub(super) const METHOD: &str = "Kafka's Java client writes batches of up to 256 KiB of 100-byte records to 8 partitions on three \
    brokers. The steps have a linger of 1 ms, and each lasts three fifths of the usual time. A round's highest rate is that of its \
    fastest step with a p99 under 10 ms, or 0 if there is none. It stops after two steps in a row above 25 ms, so the cells of higher \
    rates can have fewer rounds. At full speed, the linger is 5 ms. CPU is in seconds per million records.";

pub(super) const TURNS: &[Turn<'static>] = &[
    Turn { name: "steps", compares_builds: true, compares_syncs: true, run: &rising_rates },
    Turn { name: "large batches", compares_builds: true, compares_syncs: true, run: &large_batches },
];

fn rising_rates(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    steps::measure(column.args, column.system, &column.running, column.name, sheet)
}

fn large_batches(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (work, before) = (work::reference(column.args), column.written());
    let profile = column.sample("large batches write");
    let outcome = piece::run(column.args, column.system, &mut column.running, &work, 0)?;
    drop(profile);
    ensure!(!outcome.cut_short, "the disk is nearly full, or --cap was reached");
    column.written_at = Instant::now();
    let figures = vec![(RATE, outcome.rate()), (CPU, outcome.cpu_per_million())];
    sheet.add("Large batches", column.name, Ok(figures))?;
    if !column.only_writes() {
        column.empty_caches()?;
        let _profile = column.sample("large batches read");
        let (read, records) =
            (Work { kind: Kind::CatchUp(Reading::Disk), ..work }, outcome.printed.all_records());
        let read = piece::run(column.args, column.system, &mut column.running, &read, records);
        let figures = read.map(|read| vec![(RATE, read.rate()), (CPU, read.cpu_per_million())]);
        sheet.add("Catch-up read of large batches from disk", column.name, figures)?;
    }
    if !column.takes_part_in("large batches: disk bytes") {
        return Ok(());
    }
    column.finish_background_work()?;
    let figures = column.amplification(before, outcome.all_records * outcome.record_bytes * COPIES);
    sheet.add("Large batches", column.name, Ok(figures))
}
