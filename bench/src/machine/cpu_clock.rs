//! The CPU time of a process in nanoseconds, for loads that are too small to be counted in ticks.

use std::{collections::BTreeMap, ffi::OsString, fs};

use anyhow::{Context, ensure};

use super::process::{self, USER_HZ};
use crate::outcome::as_f64;

/// What a process has used so far.
pub(crate) struct CpuReading {
    /// The nanoseconds of each running thread, by its ID.
    threads: BTreeMap<OsString, u64>,
    /// Seconds in whole ticks. They include the threads that have exited.
    coarse: f64,
}

impl CpuReading {
    pub(crate) fn of(pid: u32) -> anyhow::Result<Self> {
        let mut threads = BTreeMap::new();
        let tasks = fs::read_dir(format!("/proc/{pid}/task"));
        // A thread can exit while they are listed.
        for task in tasks.with_context(|| format!("process {pid} has exited"))?.flatten() {
            let Ok(schedstat) = fs::read_to_string(task.path().join("schedstat")) else { continue };
            let running_ns = schedstat.split(' ').next().and_then(|word| word.parse().ok());
            threads.insert(task.file_name(), running_ns.context("cannot parse a thread's schedstat")?);
        }
        ensure!(!threads.is_empty(), "cannot read /proc/{pid}/task/*/schedstat");
        Ok(Self { threads, coarse: process::cpu(pid) })
    }

    /// Exact unless a thread has exited meanwhile, and then too low by at most four ticks.
    pub(crate) fn seconds_since(&self, before: &Self) -> f64 {
        let earlier = |id: &OsString| before.threads.get(id).copied().unwrap_or(0);
        let running_ns: u64 = self.threads.iter().map(|(id, ns)| ns.saturating_sub(earlier(id))).sum();
        // User and system time are each rounded down to a tick.
        let at_least = self.coarse - before.coarse - 2.0 / USER_HZ;
        (as_f64(running_ns) / 1e9).max(at_least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(threads: &[(&str, u64)], coarse: f64) -> CpuReading {
        CpuReading { threads: threads.iter().map(|(id, ns)| (id.into(), *ns)).collect(), coarse }
    }

    #[test]
    fn new_and_exited_threads_count_too() {
        let before = reading(&[("1", 5_000_000), ("2", 900_000_000)], 0.9);
        let with_new_thread = reading(&[("1", 5_300_000), ("3", 200_000)], 0.91);
        assert!((with_new_thread.seconds_since(&before) - 0.0005).abs() < 1e-9);
        let after_busy_thread = reading(&[("1", 5_300_000)], 1.9);
        assert!((after_busy_thread.seconds_since(&before) - 0.98).abs() < 1e-9);
    }
}
