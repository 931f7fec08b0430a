//! What the processes of each role use during a step.

use std::{collections::HashSet, fs, time::Instant};

use super::{
    fleet::{Fleet, Member},
    table::Table,
};
use crate::{
    machine::process,
    outcome::{MIB, as_f64},
};

const QUORUM_COUNTERS: [&str; 4] =
    ["meta_proposals_total", "meta_reads_total", "meta_renewals_total", "meta_expiries_total"];

fn roles<'a>(fleet: &'a Fleet<'_>) -> impl Iterator<Item = (&'static str, &'a [Member])> {
    let all = [("quorum", &fleet.quorum[..]), ("brokers", &fleet.brokers), ("bookies", &fleet.bookies)];
    all.into_iter().filter(|(_, members)| !members.is_empty())
}

/// User and system seconds of all members so far.
pub(super) fn cpu(members: &[Member]) -> f64 {
    members.iter().map(|member| process::cpu(member.server.pid())).sum()
}

fn quorum_counters(fleet: &Fleet<'_>) -> anyhow::Result<[f64; 4]> {
    let mut sums = [0.0; 4];
    for member in &fleet.quorum {
        for (sum, value) in sums.iter_mut().zip(member.metrics(QUORUM_COUNTERS)?) {
            *sum += value;
        }
    }
    Ok(sums)
}

/// Runs a step, and reports its time, each role's CPU and the quorum's requests.
pub(super) fn measure<T>(
    fleet: &Fleet<'_>,
    table: &mut Table,
    name: &str,
    step: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let counters = quorum_counters(fleet)?;
    let (start, before): (_, Vec<_>) = (Instant::now(), roles(fleet).map(|(_, all)| cpu(all)).collect());
    let result = step();
    table.row(
        name,
        if result.is_ok() { "seconds" } else { "seconds until it failed" },
        start.elapsed().as_secs_f64(),
    );
    for ((role, members), before) in roles(fleet).zip(before) {
        table.row(name, &format!("CPU seconds of the {role}"), cpu(members) - before);
    }
    for ((counter, before), after) in QUORUM_COUNTERS.iter().zip(counters).zip(quorum_counters(fleet)?) {
        table.row(name, counter, after - before);
    }
    table.row(name, "Raft term afterwards", fleet.quorum[0].metric("meta_term")?);
    result
}

/// Reports the most memory and connections that one process of each role has now.
pub(super) fn footprint(fleet: &Fleet<'_>, table: &mut Table, name: &str) -> anyhow::Result<()> {
    let established = established_sockets()?;
    for (role, members) in roles(fleet) {
        let (mut memory, mut connections) = (0.0_f64, 0);
        for pid in members.iter().map(|member| member.server.pid()) {
            memory = memory.max(process::memory(pid));
            // A descriptor can be closed while they are listed.
            let open =
                fs::read_dir(format!("/proc/{pid}/fd"))?.flatten().flat_map(|fd| fs::read_link(fd.path()));
            connections =
                connections.max(open.filter(|to| established.contains(&*to.to_string_lossy())).count());
        }
        table.row(name, &format!("most MiB in the {role}"), memory / MIB);
        table.row(name, &format!("most connections in the {role}"), as_f64(connections as u64));
    }
    Ok(())
}

/// The link targets that established TCP connections have in `/proc/PID/fd`.
fn established_sockets() -> anyhow::Result<HashSet<String>> {
    let target = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, "01", _, _, _, _, _, inode, ..] => Some(format!("socket:[{inode}]")),
        _ => None,
    };
    Ok(fs::read_to_string("/proc/net/tcp")?.lines().filter_map(target).collect())
}

/// Measures the cluster without clients.
pub(super) fn idle(
    fleet: &Fleet<'_>,
    table: &mut Table,
    name: &str,
    time: std::time::Duration,
) -> anyhow::Result<()> {
    measure(fleet, table, name, || {
        std::thread::sleep(time);
        Ok(())
    })?;
    footprint(fleet, table, name)
}
