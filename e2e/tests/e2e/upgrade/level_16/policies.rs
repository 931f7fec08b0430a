//! Virtual hosts, policies, and their effect in the settings of a queue.

use anyhow::{Context, Result};
use serde_json::json;

use super::Set;

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    set.run("vhost set @host --default-queue-type quorum --description text --tags a,b")?;
    set.run("queue create @host--before")?;
    set.run("policy set p . max-length=5 overflow=reject-publish --priority -1 --vhost @host")?;
    set.run("policy set cap . max-length=3 --operator --apply-to queues --vhost @host").map(drop)
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let (hosts, name) = (set.json("vhost list")?, format!("{}-host", set.prefix));
    let host = hosts
        .as_array()
        .into_iter()
        .flatten()
        .find(|host| host["name"] == name)
        .context("no virtual host")?;
    assert_eq!(
        json!([host["defaultQueueType"], host["description"], host["tags"]]),
        json!(["quorum", "text", ["a", "b"]])
    );
    set.run("queue create @host--after")?;
    for queue in ["before", "after"] {
        let settings = &set.json(&format!("queue describe @host--{queue}"))?["policySettings"];
        assert_eq!(*settings, json!({ "queue.max.length": "3", "queue.overflow": "reject-publish" }));
    }
    Ok(())
}
