//! How the machine's cores spend their time.

use std::fs;

use anyhow::Context;

use super::process::USER_HZ;

/// Seconds of all cores together.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CoreTime {
    pub(crate) total: f64,
    /// In processes and in the kernel.
    pub(crate) busy: f64,
    /// Taken by the host of a virtual machine.
    pub(crate) stolen: f64,
}

impl CoreTime {
    /// Since the machine started.
    pub(crate) fn now() -> anyhow::Result<Self> {
        Self::parse(&fs::read_to_string("/proc/stat")?).context("cannot parse /proc/stat")
    }

    fn parse(stat: &str) -> Option<Self> {
        let ticks = stat.lines().next()?.split_whitespace().filter_map(|word| word.parse::<f64>().ok());
        let seconds: Vec<f64> = ticks.map(|ticks| ticks / USER_HZ).collect();
        let [user, nice, system, idle, iowait, irq, softirq, stolen, ..] = seconds[..] else { return None };
        let busy = user + nice + system + irq + softirq;
        Some(Self { total: busy + idle + iowait + stolen, busy, stolen })
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            total: self.total - before.total,
            busy: self.busy - before.busy,
            stolen: self.stolen - before.stolen,
        }
    }

    /// These seconds as a share of all cores.
    pub(crate) fn percent(self, seconds: f64) -> f64 {
        seconds / self.total * 100.0
    }
}

/// Seconds since the machine started in which a thread waited for a core, averaged over the cores. `None` if the kernel does not count them.
pub(crate) fn waiting_seconds() -> Option<f64> {
    let pressure = fs::read_to_string("/proc/pressure/cpu").ok()?;
    let microseconds: f64 = pressure.lines().next()?.split_once("total=")?.1.parse().ok()?;
    Some(microseconds / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_disk_is_not_busy() {
        let time = CoreTime::parse("cpu  100 0 200 400 100 0 100 100 0 0\ncpu0 1 1 1 1 1 1 1 1\n");
        assert_eq!(time, Some(CoreTime { total: 10.0, busy: 4.0, stolen: 1.0 }));
        assert_eq!(CoreTime::parse("cpu 1 2\n"), None);
    }
}
