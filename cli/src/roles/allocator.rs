//! Keeps the allocator from holding freed memory that a role has no room for.

use std::{env, os::unix::process::CommandExt, path::Path, process::Command};

const VARIABLE: &str = "GLIBC_TUNABLES";
/// Large buffers return to the system when they are freed, and each arena keeps at most 2 MiB. By default it keeps 32 MiB,
/// which saves page faults.
pub(super) const FRUGAL: &str = "glibc.malloc.mmap_threshold=524288:glibc.malloc.trim_threshold=2097152";

/// One arena for each CPU, and one more. By default every thread gets its own, up to eight for each CPU of the machine, and each
/// keeps freed memory. A role that reads on a pool of threads would grow with every new peak of concurrent reads.
pub(super) fn few_arenas() -> String {
    format!("glibc.malloc.arena_max={}", std::thread::available_parallelism().map_or(1, usize::from) + 1)
}

/// Starts the program again with these settings, because glibc reads them only at the start. It keeps its process id.
///
/// It returns `Ok` if there is nothing to do: the user has chosen settings, or `config` is a pipe that cannot be read twice.
pub(super) fn restart_with(settings: &str, config: Option<&Path>) -> std::io::Result<()> {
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
