//! The time that a transaction's commit takes.

use std::time::Duration;

use anyhow::Context;
use serde::Deserialize;

use crate::{
    machine::process,
    system::{Running, System},
};

/// What the client prints.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Figures {
    commit_ms: f64,
}

/// The median time of a commit over 8 partitions. Unmeasured rounds come first, until `warmup` has passed.
pub(crate) fn commit_ms(system: &dyn System, running: &Running, warmup: Duration) -> anyhow::Result<f64> {
    let client = system.transactions_client(running, warmup)?.context("it has no client for transactions")?;
    let printed = process::done(client)?;
    let figures: Figures =
        serde_json::from_str(&printed).with_context(|| format!("not a result: {printed}"))?;
    Ok(figures.commit_ms)
}
