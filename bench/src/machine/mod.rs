//! This machine: its processes, files, disk, cores and network.

pub(crate) mod cores;
pub(crate) mod cpu_clock;
pub(crate) mod description;
pub(crate) mod disk;
pub(crate) mod files;
pub(crate) mod helper;
pub(crate) mod job;
pub(crate) mod network;
pub(crate) mod perf;
pub(crate) mod process;
