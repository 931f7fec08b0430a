//! Samples the whole machine with `perf` during a load.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use super::{
    helper::{self, Helper},
    process::{self, Server},
};

/// Samples per second and core. It is not a divisor of the kernel's ticks.
pub(crate) const FREQUENCY: &str = "499";
/// The extensions of the samples, and of the JSON file beside them that has the role of each process ID.
pub(crate) const SAMPLES: &str = "data";
pub(crate) const ROLES: &str = "roles";
/// The role of the load client. All other roles are servers.
pub(crate) const CLIENT: &str = "client";

/// Writes samples to `dir` until the result is dropped. A load does not depend on its profile, so a failure is only printed.
pub(crate) fn sample(dir: &Path, name: &str, servers: &[Server], client: Option<u32>) -> Option<Helper> {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let file = dir.join(words.collect::<Vec<_>>().join("-").to_lowercase());
    let pids = servers.iter().flat_map(|server| process::of(Some(server)));
    let roles: BTreeMap<u32, &str> =
        pids.map(|pid| (pid, role(pid))).chain(client.map(|pid| (pid, CLIENT))).collect();
    let start = || {
        fs::create_dir_all(dir)?;
        fs::write(file.with_extension(ROLES), serde_json::to_string(&roles)?)?;
        let mut perf = Command::new("perf");
        perf.args(["record", "--quiet", "--all-cpus", "-g", "--event=cpu-clock", "-F", FREQUENCY]);
        // These would take seconds at the end of each load.
        perf.args(["--no-buildid", "--no-buildid-cache", "--no-bpf-event"]);
        perf.arg("--output").arg(file.with_extension(SAMPLES)).args(helper::WAIT);
        Helper::start(perf)
    };
    start().inspect_err(|error| eprintln!("  no profile of {name}: {error:#}")).ok()
}

/// What a server's command line says about it.
fn role(pid: u32) -> &'static str {
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let subcommand = line.split('\0').nth(1);
    ["meta", "bookie", "broker"].into_iter().find(|role| subcommand == Some(role)).unwrap_or("server")
}
