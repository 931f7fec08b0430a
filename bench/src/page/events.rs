//! The section with a load that resembles real traffic: JSON events, with and without compression.

use super::{
    defaults::write_and_replay,
    keyed::{Column, Write},
    sheet::Sheet,
    turns::Turn,
};

pub(super) const METHOD: &str = "The method of the section `defaults`, with JSON events of 600 bytes and 36 partitions. Producers \
    compress with lz4 where that is stated, and keep their other default settings. At full speed, their batches fill 16 KiB.";

pub(super) const TURNS: &[Turn<'static>] = &[
    Turn { name: "live lz4", compares_builds: true, compares_syncs: false, run: &live_lz4 },
    Turn { name: "full speed lz4", compares_builds: true, compares_syncs: false, run: &full_speed_lz4 },
    Turn { name: "full speed plain", compares_builds: true, compares_syncs: false, run: &full_speed_plain },
];

const PLAIN: &str = "values=json";
const LZ4: &str = "values=json compression=lz4";

fn events(write: Write, topic: &'static str, settings: &'static str) -> Write {
    Write { topic, partitions: 36, record_bytes: 600, settings, ..write }
}

fn live_lz4(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let write = events(Write::live(column.args.replay_records()), "live-lz4", LZ4);
    let how = "written with lz4 at 10,000 records/s";
    write_and_replay(column, sheet, write, "10,000 records/s with lz4 and 2 groups", how)
}

fn full_speed_lz4(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let write = events(Write::full_speed(column.args.full_speed_records()), "full-speed-lz4", LZ4);
    write_and_replay(column, sheet, write, "Full speed with lz4", "written with lz4 at full speed")
}

fn full_speed_plain(column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let write = events(Write::full_speed(column.args.full_speed_records()), "full-speed-plain", PLAIN);
    write_and_replay(column, sheet, write, "Full speed", "written at full speed")
}
