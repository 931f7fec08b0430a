//! Denials, the user `*`, certificates' subjects and the further operations on the cluster.

use anyhow::Result;
use serde_json::json;

use super::Set;

const GRANTS: [&str; 4] =
    ["configure:cluster:self", "inspect:cluster:self", "replicate:cluster:self", "deny:alter:cluster:self"];

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    let exists = set.run("user list -o name")?.lines().any(|name| name == "*");
    let verb = if exists { "alter" } else { "create" };
    set.run(&format!("user {verb} * --allow describe:topic:@acl-* --deny all:topic:@acl-secret"))?;
    set.run(&format!(
        "user create @denied --certificate subject:CN=@app,O=shop --allow {}",
        GRANTS.join(" --allow ")
    ))?;
    set.create_topic("@acl-open")?;
    set.create_topic("@acl-secret")
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let user = set.json("user describe @denied")?;
    assert_eq!(user["grants"], json!(GRANTS));
    assert_eq!(user["identities"], json!([{"certificate": format!("subject:CN={}-app,O=shop", set.prefix)}]));
    let token = set.run("user rotate @denied -o token")?;
    let topics = set.run_as(token.trim(), "topic list -o name", "")?;
    assert!(topics.contains(&format!("{}-acl-open", set.prefix)) && !topics.contains("secret"), "{topics}");
    Ok(())
}
