//! What the machine can do at most, measured by itself in the same run.

mod cpu;
mod disk;
mod loopback;

use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize};

pub(crate) use self::disk::settle;
use crate::outcome::median;

/// One figure.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Limit {
    pub(crate) name: String,
    /// Bytes a second.
    pub(crate) bytes_per_second: f64,
    /// One call, microseconds, where there are calls.
    pub(crate) p50_us: Option<f64>,
    pub(crate) p99_us: Option<f64>,
}

impl Limit {
    /// Whether it is one of [`steady`].
    pub(crate) fn is_steady(&self) -> bool {
        self.name.ends_with(STEADY)
    }
}

/// How the names of steady streams end.
const STEADY: &str = "synced as it comes";

/// All of them; `dir` lies on the disk that the systems use.
pub(crate) fn measure(dir: &Path) -> anyhow::Result<Vec<Limit>> {
    let seconds = 1;
    let mut all = disk::measure(dir, seconds)?;
    all.push(loopback::measure(seconds)?);
    all.extend(cpu::measure());
    all.iter().for_each(show);
    Ok(all)
}

/// Three writers that sync a stream of so many bytes a second each.
pub(crate) fn steady(dir: &Path, bytes_per_second: u64, time: Duration) -> anyhow::Result<Limit> {
    let limit = disk::steady(dir, bytes_per_second, time)?;
    show(&limit);
    Ok(limit)
}

/// One of each name, with the medians of its figures. Of p99 it has the lowest: a round in which the disk stalled would make a limit
/// that anything meets.
pub(crate) fn medians(all: &[Limit]) -> Vec<Limit> {
    let mut out: Vec<Limit> = Vec::new();
    for Limit { name, .. } in all {
        if out.iter().all(|l| l.name != *name) {
            let of = |figure: fn(&Limit) -> Option<f64>| {
                median(all.iter().filter(|l| l.name == *name).filter_map(figure))
            };
            let bytes_per_second = of(|l| Some(l.bytes_per_second)).unwrap_or(f64::NAN);
            out.push(Limit {
                name: name.clone(),
                bytes_per_second,
                p50_us: of(|l| l.p50_us),
                p99_us: all.iter().filter(|l| l.name == *name).filter_map(|l| l.p99_us).reduce(f64::min),
            });
        }
    }
    out
}

fn show(l: &Limit) {
    let calls = l
        .p50_us
        .map_or_else(String::new, |p| format!(", p50 {p:.0} us, p99 {:.0} us", l.p99_us.unwrap_or(p)));
    println!("  {:<44} {:>8.0} MB/s{calls}", l.name, l.bytes_per_second / 1e6);
}
