//! The setting that controls the web console.

use serde::{Deserialize, Serialize};

/// What the console on a broker's HTTP port allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConsoleMode {
    /// Nothing.
    Off,
    /// Looking at the cluster and at records.
    #[default]
    ReadOnly,
    /// Also sending test records, resetting offsets, redriving and purging.
    Actions,
}
