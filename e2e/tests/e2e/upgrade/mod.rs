//! The current binary keeps the data of every release in `e2e/releases`, and the gRPC API and the command line of the newest.

pub(crate) mod amqp;
mod api;
mod archive;
mod cold;
mod commands;
mod data;
mod features;
mod fixture;
pub(crate) mod https;
pub(crate) mod kafka;
mod level_10;
mod level_11;
mod level_12;
mod level_13;
mod level_14;
mod level_15;
mod level_16;
mod level_17;
mod level_18;
mod level_19;
mod level_20;
mod level_9;
mod record;
mod recording;
mod restored;
mod rolling;
mod series;
pub(crate) mod set;
mod unpacked;
mod zoned;

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

/// A command that takes longer has hung.
const LIMIT: Duration = Duration::from_secs(300);

fn releases_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// Polls `is_done` until it returns true or an error.
pub(crate) fn wait_until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !is_done()? {
        ensure!(Instant::now() < end, "waited {LIMIT:?} for {what}");
        std::thread::park_timeout(Duration::from_millis(50));
    }
    Ok(())
}

/// Runs `check` on the folder of each release.
fn for_each_release(mut check: impl FnMut(&Path) -> Result<()>) -> Result<()> {
    let mut releases = Vec::new();
    for entry in fs::read_dir(releases_dir())? {
        releases.extend(Some(entry?.path()).filter(|path| path.is_dir()));
    }
    ensure!(!releases.is_empty(), "no release is recorded");
    releases.iter().try_for_each(|release| check(release).with_context(|| release.display().to_string()))
}
