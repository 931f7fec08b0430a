//! Consistent-hash exchanges, and bindings with a pattern.

use anyhow::Result;

use super::Set;

pub(super) fn create(set: &Set<'_>) -> Result<()> {
    set.create_topic("@shard")?;
    set.run("exchange create @hashed --type consistent-hash --hash-header customer")?;
    set.run("exchange create @filtered --type headers")?;
    set.run("exchange bind @hashed --topic @shard --key 3")?;
    set.run(r#"exchange bind @filtered --exchange @hashed --header tidemill-match:body={"a":{"b":[1]}}"#)
        .map(drop)
}

pub(super) fn check(set: &Set<'_>) -> Result<()> {
    let exchange = set.json("exchange describe @hashed")?;
    assert_eq!(exchange["type"], "consistent-hash");
    assert_eq!(exchange["settings"]["exchange.hash.header"], "customer");
    let unrouted = set.run(r#"exchange publish @filtered {"a":{"b":2}} {"a":{"b":1}}"#).err();
    assert!(unrouted.is_some_and(|error| format!("{error:#}").contains("1 message reached no queue")));
    assert_eq!(set.run("consume @shard --until-end")?.trim(), r#"{"a":{"b":1}}"#);
    Ok(())
}
