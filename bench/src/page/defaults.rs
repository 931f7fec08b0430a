//! The section that compares Tidemill with Kafka as most users run them: default settings, keys and many partitions.

use anyhow::ensure;

use super::{
    OURS,
    keyed::{self, Column, Contender, Measured, Turn, Write},
    sheet::Sheet,
};
use crate::{
    args::Args,
    network::Host,
    outcome::COPIES,
    piece,
    system::{self, Layout, Members},
    work,
};

pub(super) const METHOD: &str = "Kafka's Java client with its default settings, against three brokers. Records have a key and 200 bytes. \
    Four producers write to 100 partitions, unless stated. Tidemill syncs before it acknowledges, and Kafka does not. A replay reads and \
    checks a whole topic. Tidemill's brokers restart before it, so that it reads from the bookies; Kafka reads from the page cache. \
    Kafka's latency under the paced loads is left out, because they saturate the cores. CPU is in seconds per million records. Disk bytes \
    are per byte of a value and replica, after background work. Large batches have 256 KiB of 100-byte records, over 8 partitions.";

/// By the names that `--only` and `--skip` match. Light loads come first, because a disk is slow for a while after a full load.
pub(super) const TURNS: [(&str, Turn<'static>); 4] =
    [("live", &live), ("wide", &wide), ("full speed", &full_speed), ("large batches", &large_batches)];

const DISK_BYTES: &str = "disk bytes per payload byte";

pub(super) fn measure(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (ours, kafka) = (Members::new(args, Layout::LOOPBACK)?, system::kafka_on(args, [Host::LOOPBACK; 3])?);
    keyed::compare(args, sheet, [Contender::Tidemill(OURS, &ours), Contender::Kafka(kafka.as_ref())], &TURNS)
}

fn live(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (write, before) = (Write::live(column.args.replay_records()), column.written_bytes());
    let measured = column.write(write)?;
    add_paced(column, sheet, "10,000 records/s with 2 groups", &measured)?;
    replay_twice(column, sheet, write, "written at 10,000 records/s", before)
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
    sheet.add(&format!("Replay after sorting, {how}"), column.name, column.replay(write, ""))?;
    sheet.add(&format!("Small batches, {how}"), column.name, Ok(vec![(DISK_BYTES, ratio)]))
}
