//! The section that compares Tidemill with Kafka as most users run them: default settings, keys and many partitions.

use super::{
    keyed::{Column, Measured, Write},
    sheet::{Figures, Sheet},
    turns::Turn,
};
use crate::{machine::files, outcome::as_f64};

pub(super) const METHOD: &str = "Kafka's Java client with its default settings, against three brokers. Records have a key and 200 random \
    bytes. Four producers write to 100 partitions, unless stated. Tidemill syncs before it acknowledges, and Kafka does not. The Kafka \
    that syncs is the same cluster with `flush.messages=1` on the topic, and writes a quarter of the records. A replay reads and checks \
    a whole topic. Tidemill's brokers restart before it, so that it reads from the bookies; Kafka reads from the page cache. Live \
    traffic saturates the cores, so its latency is mostly time spent waiting for one, and a slower system gets larger batches. CPU is in \
    seconds per million records. Disk bytes are what the servers wrote, and device bytes what the disk received, both per byte of a \
    value and replica, after background work. Stored bytes are those of one bookie or Kafka node, without preallocated space and spare \
    files. Small topics are replayed up to four times in a row once they are sorted. The topics with zstd and with transactions have a \
    quarter of the live records, and each producer commits once a second.";

/// Light loads come first, because a disk is slow for a while after a full load.
pub(super) const TURNS: &[Turn<'static>] = &[
    Turn { name: "live", compares_builds: true, compares_syncs: true, run: &live },
    Turn { name: "wide", compares_builds: true, compares_syncs: false, run: &wide },
    Turn {
        name: "zstd and transactions",
        compares_builds: false,
        compares_syncs: false,
        run: &zstd_and_transactions,
    },
    Turn { name: "full speed", compares_builds: true, compares_syncs: true, run: &full_speed },
];

fn live(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let write = Write::live(column.share_of(column.args.replay_records()));
    write_and_replay(column, sheet, write, "10,000 records/s with 2 groups", "written at 10,000 records/s")?;
    if let Some(members) = column.tidemill.filter(|_| column.takes_part_in("live: Consume")) {
        let figures = column.consume(&members.grpc_address(), write);
        sheet.add("Replay through `Consume`, after sorting", column.name, figures)?;
    }
    if column.args.wants("live: small syncs") {
        sheet.add("Acknowledgement at 200 records/s, after sorting", column.name, small_syncs(column))?;
    }
    if column.takes_part_in("live: during writes") && !column.only_writes() {
        let figures = column.replay_during_writes(write);
        sheet.add("Replay during live traffic, after sorting", column.name, figures)?;
    }
    Ok(())
}

/// Writes that share no sync. They follow a sort, so that the bookies have files to reuse.
fn small_syncs(column: &mut Column<'_>) -> anyhow::Result<Figures> {
    let write = Write::slow(10, 0, column.args.time());
    column.create(write)?;
    let before = column.written();
    let measured = column.send(write, "")?;
    files::synced(&column.args.data)?;
    Ok([measured.latency()?, column.amplification(before, write.payload_bytes())].concat())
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
    column.finish_background_work()?;
    for write in writes {
        let figures = column.replay(write, &format!("passes={}", write.passes()));
        sheet.add(&format!("Replay with {}, after sorting", write.topic), column.name, figures)?;
    }
    Ok(())
}

fn wide(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let write = Write::slow(1_000, 1, 3 * column.args.time());
    let figures = of_write(&column.write(write)?, write);
    sheet.add("200 records/s with one consumer of 1,000 partitions", column.name, figures)
}

fn full_speed(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let write = Write::full_speed(column.share_of(column.args.full_speed_records()));
    write_and_replay(column, sheet, write, "Full speed", "written at full speed")
}

fn of_write(measured: &Measured, write: Write) -> anyhow::Result<Figures> {
    let mut figures = measured.rate_and_cpu();
    if write.rate > 0 {
        figures.extend(measured.latency()?);
    }
    figures.push(("bytes per batch", measured.batch_bytes));
    Ok(figures)
}

/// Writes a topic, and replays it at once and after sorting. `case` names the rows of the write, and `how` ends the names of the others.
pub(super) fn write_and_replay(
    column: &mut Column<'_>,
    sheet: &mut Sheet,
    write: Write,
    case: &str,
    how: &str,
) -> anyhow::Result<()> {
    column.create(write)?;
    let before = column.written();
    let profile = column.sample(&format!("{} write", write.topic));
    let measured = column.send(write, "")?;
    drop(profile);
    sheet.add(case, column.name, of_write(&measured, write))?;

    // What the bookies use from here until they have sorted belongs to the write, except during the replay.
    let mut uncounted_cpu = column.bookie_cpu_seconds();
    if !column.only_writes() {
        column.empty_caches()?;
        let _profile = column.sample(&format!("{} replay at once", write.topic));
        let replay_begin = column.bookie_cpu_seconds();
        sheet.add(&format!("Replay at once, {how}"), column.name, column.replay(write, ""))?;
        uncounted_cpu += column.bookie_cpu_seconds() - replay_begin;
    }
    column.finish_background_work()?;
    let records = as_f64(write.total());
    let cpu = measured.server_cpu_seconds + column.bookie_cpu_seconds() - uncounted_cpu;
    let mut costs = vec![("server CPU, with the sorting after it", cpu / records * 1e6)];
    costs.extend(column.amplification(before, write.payload_bytes()));
    sheet.add(case, column.name, Ok(costs))?;

    if !column.only_writes() {
        let _profile = column.sample(&format!("{} replay sorted", write.topic));
        let figures = column.replay(write, &format!("passes={}", write.passes()));
        sheet.add(&format!("Replay after sorting, {how}"), column.name, figures)?;
    }
    let stored =
        column.system.stored_bytes(write.topic).map(|bytes| vec![("bytes per record", bytes / records)]);
    sheet.add(&format!("Stored after sorting, {how}"), column.name, stored)
}
