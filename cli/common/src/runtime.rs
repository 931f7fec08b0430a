//! The tokio runtime of a process.

use crate::error::CliError;

/// A tokio runtime with a thread for each processor.
pub fn runtime() -> Result<tokio::runtime::Runtime, CliError> {
    runtime_on(1)
}

/// A tokio runtime with one thread for every `cores_per_worker` processors.
pub fn runtime_on(cores_per_worker: usize) -> Result<tokio::runtime::Runtime, CliError> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    // The variable is tokio's own way to set the number.
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads(cores.div_ceil(cores_per_worker));
    }
    builder.enable_all().thread_name("tidemill").build().map_err(|e| CliError::internal("runtime", e))
}
