//! The section that compares Tidemill with Kafka as most users run them: default settings, keys and many partitions.

use std::time::Instant;

use anyhow::ensure;

use super::{
    keyed::{Column, Measured, Write},
    sheet::{CPU, RATE, Sheet},
    turns::{self, Turn},
};
use crate::{
    args::Args,
    load::piece,
    outcome::COPIES,
    system::Layout,
    work::{self, Kind, Reading, Work},
};

pub(super) const METHOD: &str = "Kafka's Java client with its default settings, against three brokers. Records have a key and 200 bytes. \
    Four producers write to 100 partitions, unless stated. Tidemill syncs before it acknowledges, and Kafka does not. A replay reads and \
    checks a whole topic. Tidemill's brokers restart before it, so that it reads from the bookies; Kafka reads from the page cache. \
    Kafka's latency under the paced loads is left out, because they saturate the cores. CPU is in seconds per million records. Disk bytes \
    are per byte of a value and replica, after background work. Large batches have 256 KiB of 100-byte records, over 8 partitions. \
    Small topics are replayed up to four times in a row once they are sorted. The topics with zstd and with transactions have a quarter \
    of the live records, and each producer commits once a second.";

/// Light loads come first, because a disk is slow for a while after a full load.
const TURNS: [Turn<'static>; 5] = [
    Turn { name: "live", compares_builds: true, run: &live },
    Turn { name: "wide", compares_builds: true, run: &wide },
    Turn { name: "zstd and transactions", compares_builds: false, run: &zstd_and_transactions },
    Turn { name: "full speed", compares_builds: true, run: &full_speed },
    Turn { name: "large batches", compares_builds: true, run: &large_batches },
];

const DISK_BYTES: &str = "disk bytes per payload byte";

pub(super) fn measure(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    turns::compare(args, sheet, Layout::LOOPBACK, &TURNS)
}

fn live(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (write, before) = (Write::live(column.args.replay_records()), column.written_bytes());
    let measured = column.write(write)?;
    add_paced(column, sheet, "10,000 records/s with 2 groups", &measured)?;
    replay_twice(column, sheet, write, "written at 10,000 records/s", before)?;
    if let Some(members) = column.tidemill.filter(|_| column.takes_part_in("live: Consume")) {
        let figures = column.consume(&members.grpc_address(), write);
        sheet.add("Replay through `Consume`, after sorting", column.name, figures)?;
    }
    if column.takes_part_in("live: during writes") {
        sheet.add(
            "Replay during live traffic, after sorting",
            column.name,
            column.replay_during_writes(write),
        )?;
    }
    Ok(())
}

/// Live traffic whose batches a broker cannot merge. Both topics share one wait for sorting.
fn zstd_and_transactions(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let plain = Write { groups: 0, ..Write::live(column.args.replay_records() / 4) };
    let writes = [
        Write { topic: "transactions", settings: "transactionMs=1000", ..plain },
        Write { topic: "zstd", settings: "compression=zstd", ..plain },
    ];
    for write in writes {
        column.write(write)?;
    }
    column.empty_caches()?;
    column.finish_background_work(true)?;
    for write in writes {
        let figures = column.replay(write, &format!("passes={}", write.passes()));
        sheet.add(&format!("Replay with {}, after sorting", write.topic), column.name, figures)?;
    }
    Ok(())
}

fn wide(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let measured = column.write(Write::slow(1_000, 1, 3 * column.args.time()))?;
    add_paced(column, sheet, "200 records/s with one consumer of 1,000 partitions", &measured)
}

fn full_speed(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (write, before) = (Write::full_speed(2 * column.args.replay_records()), column.written_bytes());
    let measured = column.write(write)?;
    sheet.add("Full speed", column.name, Ok(measured.rate_and_cpu()))?;
    replay_twice(column, sheet, write, "written at full speed", before)
}

fn large_batches(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (work, before) = (work::reference(column.args), column.written_bytes());
    let outcome = piece::run(column.args, column.system, &mut column.running, &work, 0)?;
    ensure!(!outcome.cut_short, "the disk is nearly full, or --cap was reached");
    column.written_at = Instant::now();
    column.empty_caches()?;
    let read = Work { kind: Kind::CatchUp(Reading::Disk), ..work };
    let read =
        piece::run(column.args, column.system, &mut column.running, &read, outcome.printed.all_records());
    let figures = read.map(|read| vec![(RATE, read.rate()), (CPU, read.cpu_per_million())]);
    sheet.add("Catch-up read of large batches from disk", column.name, figures)?;
    if !column.takes_part_in("large batches: disk bytes") {
        return Ok(());
    }
    column.finish_background_work(false)?;
    let ratio = (column.written_bytes() - before) / (outcome.all_records * outcome.record_bytes * COPIES);
    sheet.add("Large batches", column.name, Ok(vec![(DISK_BYTES, ratio)]))
}

fn add_paced(column: &Column<'_>, sheet: &mut Sheet, case: &str, measured: &Measured) -> anyhow::Result<()> {
    let mut figures = measured.rate_and_cpu();
    if column.tidemill.is_some() {
        figures.extend(measured.latency()?);
    }
    sheet.add(case, column.name, Ok(figures))
}

/// Replays at once and after sorting. `before` is what the servers had written before the load.
fn replay_twice(
    column: &mut Column<'_>,
    sheet: &mut Sheet,
    write: Write,
    how: &str,
    before: f64,
) -> anyhow::Result<()> {
    column.empty_caches()?;
    sheet.add(&format!("Replay at once, {how}"), column.name, column.replay(write, ""))?;
    column.finish_background_work(true)?;
    let ratio = (column.written_bytes() - before) / write.payload_bytes();
    let figures = column.replay(write, &format!("passes={}", write.passes()));
    sheet.add(&format!("Replay after sorting, {how}"), column.name, figures)?;
    sheet.add(&format!("Small batches, {how}"), column.name, Ok(vec![(DISK_BYTES, ratio)]))
}
