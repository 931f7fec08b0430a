//! The controllers: watch, observe, plan, apply, say.

mod announced;
mod bindings;
pub mod cluster;
mod complaints;
mod driver;
mod errors;
pub(crate) mod events;
pub(crate) mod exchange;
mod finalizer;
pub mod group;
pub(crate) mod limits;
pub(crate) mod mirror;
mod parent;
mod periodic;
mod policies;
pub(crate) mod schema;
mod status;
pub mod topic;
pub(crate) mod user;

use std::time::Duration;

use rand::RngExt;

use errors::Failure;
pub use errors::PassError;
pub(crate) use parent::Parents;

/// Between two tries of what the API server denied: rights change by a person.
const DENIED: Duration = Duration::from_secs(60);

/// Plus or minus a fifth, so that objects made together are not looked at together for ever.
fn jittered(time: Duration) -> Duration {
    time.mul_f64(rand::rng().random_range(0.8..1.2))
}
