//! Describes the machine and the run, for the head of a result.

use std::{fs, process::Command};

/// Its cores, memory and kernel.
pub(crate) fn machine() -> String {
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let cpu = read("/proc/cpuinfo");
    let model = cpu.lines().find_map(|l| l.strip_prefix("model name")).unwrap_or(" unknown processor");
    let kernel = read("/proc/sys/kernel/osrelease");
    let memory = read("/proc/meminfo");
    let kib = memory.lines().next().and_then(|l| l.split_whitespace().nth(1)?.parse::<u64>().ok());
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    format!(
        "{cores} cores, {}, {} GiB, Linux {}, TCP with {}",
        model.trim_start_matches([' ', '\t', ':']),
        kib.unwrap_or(0) >> 20,
        kernel.trim(),
        read("/proc/sys/net/ipv4/tcp_congestion_control").trim()
    )
}

/// The date, the machine and the command.
pub(crate) fn run() -> String {
    let date = Command::new("date").args(["-u", "+%F %H:%M UTC"]).output();
    let date = date.map(|o| String::from_utf8_lossy(&o.stdout).trim().to_owned()).unwrap_or_default();
    let quoted = |arg: String| if arg.contains(' ') { format!(" '{arg}'") } else { format!(" {arg}") };
    let arguments: String = std::env::args().skip(1).map(quoted).collect();
    format!("{date}; {}. `cargo xtask bench{arguments}`", machine())
}
