//! Tells the allocator how much freed memory a role may keep. What it returns to the system costs page faults when it is needed again.

use std::{env, os::unix::process::CommandExt, path::Path, process::Command};

const VARIABLE: &str = "GLIBC_TUNABLES";
/// Large buffers return to the system when they are freed, and each arena keeps at most 2 MiB.
const FRUGAL: &str = "glibc.malloc.mmap_threshold=524288:glibc.malloc.trim_threshold=2097152";
/// The smallest budget of a broker that leaves room for freed memory.
const MIN_KEEPING_BUDGET: u64 = 256 << 20;
/// The freed bytes that an arena needs for the buffers of a few fetches.
const MIN_KEPT_BYTES: u64 = 32 << 20;
/// The size of a heap of glibc. An arena returns any further heap as soon as it is empty.
const MAX_KEPT_BYTES: u64 = 64 << 20;
/// Larger buffers return to the system when they are freed.
const MAX_BUFFER_BYTES: u64 = 16 << 20;

pub(crate) fn cpus() -> u64 {
    std::thread::available_parallelism().map_or(1, |count| count.get() as u64)
}

/// By default every thread gets its own arena, up to eight for each CPU of the machine, and each keeps freed memory.
fn keeping(arenas: u64, bytes: u64) -> String {
    format!(
        "glibc.malloc.arena_max={arenas}:glibc.malloc.mmap_threshold={MAX_BUFFER_BYTES}:glibc.malloc.trim_threshold={bytes}"
    )
}

/// One arena for each CPU, and one more. A bookie reads on a pool of threads, and would grow with every new peak of concurrent reads.
pub(super) fn for_bookie(cpus: u64) -> String {
    keeping(cpus + 1, MIN_KEPT_BYTES)
}

/// A budget is two thirds of the memory limit, so all arenas together keep at most half a budget. They keep it in huge pages, which
/// glibc requests only for the size that a heap starts with: hence the padding.
pub(crate) fn for_broker(budget_bytes: u64, cpus: u64) -> String {
    if budget_bytes < MIN_KEEPING_BUDGET {
        return FRUGAL.to_owned();
    }
    let spare = budget_bytes / 2;
    let arenas = (spare / MIN_KEPT_BYTES).min(8 * cpus);
    let bytes = (spare / arenas).min(MAX_KEPT_BYTES);
    format!("{}:glibc.malloc.top_pad={bytes}:glibc.malloc.hugetlb=1", keeping(arenas, bytes))
}

/// Starts the program again with these settings, because glibc reads them only at the start. It keeps its process id.
///
/// It returns `Ok` if there is nothing to do: the user has chosen settings, or `config` is a pipe that cannot be read twice.
pub(crate) fn restart_with(settings: &str, config: Option<&Path>) -> std::io::Result<()> {
    let is_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
    if !is_glibc || env::var_os(VARIABLE).is_some() || config.is_some_and(|file| !file.is_file()) {
        return Ok(());
    }
    let mut arguments = env::args_os();
    let mut command = Command::new(env::current_exe()?);
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    Err(command.args(arguments).env(VARIABLE, settings).exec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_keeps_at_most_half_of_its_budget_in_freed_memory() {
        assert_eq!(for_broker(255 << 20, 4), FRUGAL);
        for (budget, cpus) in [(256 << 20, 1), (256 << 20, 64), (1 << 30, 2), (3 << 30, 16), (64 << 30, 2)] {
            let settings = for_broker(budget, cpus);
            let value = |key: &str| -> u64 {
                let prefix = format!("glibc.malloc.{key}=");
                settings.split(':').find_map(|s| s.strip_prefix(&prefix)).unwrap().parse().unwrap()
            };
            let kept = value("trim_threshold").max(value("top_pad"));
            assert!(kept >= 32 << 20 && value("arena_max") * kept <= budget / 2, "{settings}");
        }
    }
}
