//! A finished revert, whose cursor keeps it from being repeated.

use anyhow::Result;
use tidemill_e2e::Cluster;

use crate::upgrade::{data, set::Set, wait_until};

/// The brokers know `source` as `old`.
pub(super) fn create(set: &Set<'_>, source: &Cluster) -> Result<()> {
    data::run(source, &["topic", "create", &format!("{}-reverted", set.prefix), "--partitions", "1"], "")?;
    set.run("mirror create @back --source old --topics @reverted")?;
    wait_until("the mirror's topic", || Ok(set.json("mirror describe @back")?["counts"]["mirroring"] == 1))?;
    set.run("mirror promote @back --force")?;
    set.write("produce @reverted", 2)?;
    assert_eq!(set.json("mirror revert @back --yes")?["topics"][0]["records"], 2);
    check(set)
}

/// It does not need the source.
pub(super) fn check(set: &Set<'_>) -> Result<()> {
    assert_eq!(set.json("mirror revert @back --yes")?["outcome"], "AlreadyReverted");
    Ok(())
}
