//! Our figures beside what the machine can do at most, both of the same run.

use std::fmt::Write;

use super::{Results, table::number};
use crate::{
    limits::Limit,
    outcome::{COPIES, Outcome, as_f64},
    work::{Kind, Work},
};

/// What is read crosses loopback from the bookie to the broker and from there to the reader.
const CROSSINGS: f64 = 2.0;

/// Passes over each byte: the client, the broker and each bookie one.
const CHECKSUMS: f64 = 2.0 + COPIES;

/// A figure of ours and its limit, in the same unit.
struct Beside {
    what: String,
    limit: &'static str,
    ours: f64,
    at_most: f64,
    digits: usize,
}

/// Two tables, or nothing when the limits were not measured.
pub(super) fn beside(results: &Results) -> String {
    let mut out = String::new();
    if results.limits.is_empty() {
        return out;
    }
    out.push_str(
        "\n| limit of the machine | MB/s | p50 us | p99 us, best round |\n| --- | ---: | ---: | ---: |\n",
    );
    for l in &results.limits {
        let us = |v: Option<f64>| v.map_or_else(String::new, |v| format!("{v:.0}"));
        let mb = l.bytes_per_second / 1e6;
        let _infallible = writeln!(out, "| {} | {mb:.0} | {} | {} |", l.name, us(l.p50_us), us(l.p99_us));
    }
    let rows: Vec<Beside> = results.work.iter().flat_map(|work| of(results, work)).collect();
    if !rows.is_empty() {
        out.push_str("\n| Tidemill | seen | limit | what limits it | seen / limit |\n| --- | ---: | ---: | --- | ---: |\n");
    }
    for b in rows {
        let (seen, limit) = (number(b.ours, b.digits), number(b.at_most, b.digits));
        let _infallible =
            writeln!(out, "| {} | {seen} | {limit} | {} | {:.2} |", b.what, b.limit, b.ours / b.at_most);
    }
    out
}

fn of(results: &Results, piece: &Work) -> Vec<Beside> {
    let ours = |f: fn(&Outcome) -> Option<f64>| results.systems.first()?.median(piece, f);
    let limit = |name: &str| results.limits.iter().find(|l| l.name == name);
    let (work, bytes) = (piece.name(), as_f64(piece.record_bytes));
    let rate = |limit_name: &str, shared_by: f64, why: &'static str| -> Option<Beside> {
        let at_most = limit(limit_name)?.bytes_per_second / shared_by / bytes;
        let ours = ours(|o| Some(o.rate()))?;
        Some(Beside { what: format!("{work}, records/s"), limit: why, ours, at_most, digits: 0 })
    };
    if piece.kind == Kind::Throughput {
        let why = "three writers that sync every 4 MiB, a third of their bytes";
        let mut all = vec![rate("write and fdatasync, 4096 KiB, 3 writers", COPIES, why)];
        if piece.partitions == 8 {
            let busy = "write and fdatasync, 4096 KiB, 3 writers, busy cores";
            all.push(rate(busy, COPIES, "the same beside an empty loop on each core"));
            let encode = format!("encode {} B records into 256 KiB batches", piece.record_bytes);
            all.push(rate(&encode, 1.0, "one core that only encodes"));
            all.push(rate("CRC-32C, 256 KiB", CHECKSUMS, "one core that only computes all checksums"));
        }
        return all.into_iter().flatten().collect();
    }
    if matches!(piece.kind, Kind::CatchUp(_)) {
        let why = "one TCP stream on loopback, crossed twice";
        return rate("loopback TCP, one stream", CROSSINGS, why).into_iter().collect();
    }
    if matches!(piece.kind, Kind::Failover(..)) {
        return Vec::new();
    }
    let (sync, why) = match (stream(results, piece), limit("write and fdatasync, 4 KiB, 3 writers")) {
        (Some(stream), _) => (stream, "three writers that sync the same bytes as they come"),
        (None, Some(sync)) => (sync, "three writers that sync every 4 KiB"),
        (None, None) => return Vec::new(),
    };
    let pair = |which: &str, ours: Option<f64>, at_most: Option<f64>| {
        let what = format!("{work}, {which} ms");
        Some(Beside { what, limit: why, ours: ours?, at_most: at_most? / 1e3, digits: 2 })
    };
    let p50 = pair("p50", ours(Outcome::p50_ms), sync.p50_us);
    let p99 = pair("p99", ours(Outcome::p99_ms), sync.p99_us);
    p50.into_iter().chain(p99).collect()
}

/// What the disk alone did with the bytes of paced work.
fn stream<'a>(results: &'a Results, work: &Work) -> Option<&'a Limit> {
    let sum = COPIES * as_f64(work.bytes_per_second());
    results.limits.iter().find(|l| l.is_steady() && (l.bytes_per_second - sum).abs() < 1.0)
}
