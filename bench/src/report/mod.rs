//! Results: one JSON file with everything, one table with ratios, charts.

mod chart;
mod limits;
mod table;

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use serde::{Deserialize, Serialize};

use crate::{
    limits::Limit,
    outcome::{Outcome, median},
    work::{Kind, Work},
};

pub(crate) use table::{number, table};

/// Everything that was measured.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Results {
    pub(crate) machine: String,
    pub(crate) date: String,
    /// One minute's load average at the beginning.
    pub(crate) load: String,
    pub(crate) command: String,
    pub(crate) work: Vec<Work>,
    pub(crate) systems: Vec<SystemResults>,
    /// Systems that could not be had, and why.
    pub(crate) missing: Vec<(String, String)>,
    /// Medians of `limit_runs`.
    pub(crate) limits: Vec<Limit>,
    pub(crate) limit_runs: Vec<Limit>,
}

impl Results {
    /// The middle rate of each system at a piece of work, ours first.
    pub(crate) fn rates(&self, work: &Work) -> Vec<Option<f64>> {
        self.systems.iter().map(|s| s.median(work, |o| Some(o.rate()))).collect()
    }
}

/// Of one system.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SystemResults {
    pub(crate) name: String,
    pub(crate) settings: String,
    pub(crate) runs: BTreeMap<String, Vec<Outcome>>,
    /// From the start to the first acknowledged record, the start of the client included.
    pub(crate) first_record_seconds: Vec<f64>,
    pub(crate) idle_memory_bytes: Vec<f64>,
    pub(crate) one_process_memory_bytes: Option<f64>,
    pub(crate) failures: Vec<String>,
}

impl SystemResults {
    pub(crate) fn new(name: String, settings: String) -> Self {
        Self { name, settings, ..Self::default() }
    }

    fn of(&self, work: &Work) -> &[Outcome] {
        self.runs.get(&work.name()).map_or(&[], Vec::as_slice)
    }

    /// Of a figure, over the rounds.
    fn median(&self, work: &Work, figure: impl Fn(&Outcome) -> Option<f64>) -> Option<f64> {
        median(self.of(work).iter().filter_map(figure))
    }
}

impl Results {
    pub(crate) fn new() -> Self {
        let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
        let cpu = read("/proc/cpuinfo");
        let model = cpu.lines().find_map(|l| l.strip_prefix("model name")).unwrap_or(" unknown processor");
        let kernel = read("/proc/sys/kernel/osrelease");
        let memory = read("/proc/meminfo");
        let kib = memory.lines().next().and_then(|l| l.split_whitespace().nth(1)?.parse::<u64>().ok());
        let cores = std::thread::available_parallelism().map_or(0, usize::from);
        let date = Command::new("date").args(["-u", "+%F %H:%M UTC"]).output();
        let quoted = |arg: String| if arg.contains(' ') { format!(" '{arg}'") } else { format!(" {arg}") };
        Self {
            machine: format!(
                "{cores} cores, {}, {} GiB, Linux {}, TCP with {}",
                model.trim_start_matches([' ', '\t', ':']),
                kib.unwrap_or(0) >> 20,
                kernel.trim(),
                read("/proc/sys/net/ipv4/tcp_congestion_control").trim()
            ),
            date: date.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_owned()).unwrap_or_default(),
            load: read("/proc/loadavg").split(' ').next().unwrap_or_default().to_owned(),
            command: format!("cargo xtask bench{}", std::env::args().skip(1).map(quoted).collect::<String>()),
            ..Self::default()
        }
    }
}

/// Writes results.json, table.md and the charts.
pub(crate) fn write(out: &Path, results: &Results) -> anyhow::Result<()> {
    fs::write(out.join("results.json"), serde_json::to_string_pretty(results)?)?;
    fs::write(out.join("table.md"), table(results))?;
    for (name, svg) in chart::all(results) {
        fs::write(out.join(name), svg)?;
    }
    Ok(())
}

/// One line for the terminal.
pub(crate) fn short(work: &Work, o: &Outcome) -> String {
    let cost = format!("server CPU {:.2} s per million", o.cpu_per_million());
    match (work.kind, o.printed.latency_us) {
        (Kind::Failover(..), Some(l)) => format!("longest wait {:.2} s", l.max / 1e6),
        (Kind::Latency(..) | Kind::EndToEnd(_), Some(l)) => {
            format!("p50 {:.2} ms, p99 {:.2} ms; {cost}", l.p50 / 1e3, l.p99 / 1e3)
        }
        (Kind::CatchUp(_), Some(l)) => {
            format!("{:.0} records/s; the writer's p99 {:.2} ms", o.rate(), l.p99 / 1e3)
        }
        _ => format!("{:.0} records/s; {cost}", o.rate()),
    }
}
