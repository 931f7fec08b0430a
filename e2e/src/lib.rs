//! Real processes: clusters of `tidemill up --processes` on loopback, killed, frozen and restarted one member at a time.
//!
//! The binary is the one that stands beside the test's own folder in the target directory, or the one that `TIDEMILL_BIN`
//! names. Every cluster lives in a temporary directory and is ended when its value is dropped.
//!
//! [`kube`] is for the tests on Kubernetes.

mod apart;
mod cluster;
mod command;
mod http;
mod hung_disk;
mod issuer;
pub mod kube;
mod load;
mod members;
mod mount;
mod repairs;
mod replicas;
pub mod security;
mod waits;
mod zone_traffic;

pub use apart::{Apart, cannot_part};
pub use cluster::{Cluster, Options, free};
pub use command::{
    Finished, binary, build_folder, full, program, program_at, replication_factor, run, tidemill,
};
pub use http::{bookie_figure, get, request};
pub use hung_disk::HungDisk;
pub use issuer::Issuer;
pub use load::{Load, Sent, check, client, read_all};
pub use mount::Mount;
pub use repairs::{bookie_id, declare_lost, repaired, repaired_at_rest, retire, scrubbed};
pub use replicas::{Compared, compare_replicas};
pub use waits::Waits;
pub use zone_traffic::ZoneBytes;
