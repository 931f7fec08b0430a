//! What the binary needs to know about a role.

use std::net::SocketAddr;

use serde::{Serialize, de::DeserializeOwned};
use tidemill_cli_common::error::CliError;
use tidemill_runtime::{Metrics, Supervisor};

/// A role that can be run by itself.
pub(crate) trait Role {
    /// Its configuration.
    type Config: Serialize + DeserializeOwned + Default;
    /// What runs.
    type Handle: Send;
    /// Its name, such as `bookie`.
    const NAME: &'static str;
    /// Key and help of each flag.
    const KEYS: &'static [(&'static str, &'static str)];
    /// Processors for each thread of its runtime.
    const CORES_PER_WORKER: usize = 1;
    /// Whether records go out through it, so that it needs `bulk_threads`.
    const SERVES_READERS: bool = false;
    /// Starts the threads that it needs only as a process of its own.
    fn start_own_threads() -> std::io::Result<()> {
        Ok(())
    }
    /// The settings that its allocator needs to stay within the role's memory, if any.
    fn allocator_settings(_config: &Self::Config) -> Option<String> {
        None
    }

    /// Its defaults in a container with this memory limit, in bytes. No budget exceeds the ordinary default.
    fn defaults_within(_memory_limit: u64) -> Self::Config {
        Self::Config::default()
    }
    /// Sets the node and zone that the platform reports as defaults.
    fn locate(_defaults: &mut Self::Config, _node: String, _zone: String) {}
    /// Its own pages on an HTTP port that listens on this address.
    fn routes(_listen: SocketAddr) -> axum::Router {
        axum::Router::new()
    }
    /// Notes that [`Self::routes`] are served on this address.
    fn serves_routes(_config: &mut Self::Config, _listen: SocketAddr) {}
    /// Notes that `tidemill up` did not start the process.
    fn runs_without_up(_config: &mut Self::Config) {}
    /// Whether it can work with this configuration.
    fn check(config: &Self::Config) -> Result<(), CliError>;
    /// The checks that depend on the process's certificates. [`Self::start`] makes them too.
    fn check_with_tls(_config: &Self::Config) -> Result<(), CliError> {
        Ok(())
    }
    /// Starts it. What it needs may come later: it waits.
    fn start(
        config: Self::Config,
        sup: &Supervisor,
        metrics: &Metrics,
    ) -> impl Future<Output = Result<Self::Handle, CliError>> + Send;
    /// Drains and ends it.
    fn stop(handle: Self::Handle) -> impl Future<Output = ()> + Send;
    /// One line for the log: where it serves.
    fn describe(handle: &Self::Handle) -> String;
}
