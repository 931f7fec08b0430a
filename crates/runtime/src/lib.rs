//! What every role stands on: supervisor, clock, disk, network, configuration, telemetry, health.
//!
//! | feature | adds |
//! | --- | --- |
//! | none | [`defaults`], [`retry`], [`reload`], [`Opaque`] and dialling in [`net`]: what the client library needs |
//! | `server` (default) | everything else that the roles need |
//! | `test-util` | the simulated disk, switches for safety rules and tokio's paused clock; never in a release binary |

#[cfg(feature = "server")]
pub mod audit;
#[cfg(feature = "server")]
pub mod background;
#[cfg(feature = "server")]
pub mod bulk;
#[cfg(feature = "server")]
pub mod clock;
#[cfg(feature = "server")]
pub mod config;
pub mod defaults;
#[cfg(test)]
mod feature_tests;
#[cfg(feature = "server")]
pub mod health;
#[cfg(feature = "server")]
pub mod http;
#[cfg(feature = "server")]
pub mod io;
#[cfg(feature = "server")]
pub mod logs;
#[cfg(feature = "server")]
pub mod memory;
#[cfg(feature = "server")]
pub mod metrics_token;
#[cfg(feature = "server")]
mod mirror_rules;
pub mod net;
mod opaque;
#[cfg(feature = "server")]
pub mod open_files;
#[cfg(feature = "server")]
mod pace;
#[cfg(feature = "server")]
pub mod quarantine;
pub mod reload;
pub mod retry;
#[cfg(feature = "server")]
pub mod shutdown;
#[cfg(feature = "server")]
pub mod telemetry;
#[cfg(feature = "server")]
mod timer_queue;
#[cfg(feature = "server")]
pub mod work;
pub mod world;

pub use self::opaque::Opaque;
#[cfg(feature = "server")]
pub use self::{
    clock::{Clock, ManualClock, SystemClock},
    health::Health,
    mirror_rules::MirrorRules,
    pace::Pace,
    shutdown::Supervisor,
    telemetry::Metrics,
    timer_queue::TimerQueue,
};
