//! A Topic that cannot be written is not Ready.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tidemill_e2e::kube::{Namespace, Size, apply, condition, get, seen, topic, until};

use crate::{merge::merged, refusals::change};

const LIMIT: Duration = Duration::from_secs(240);

#[test]
#[ignore = "adds a bookie: cargo xtask e2e --full"]
fn a_topic_waits_for_the_bookies_of_its_ack_quorum() -> Result<()> {
    let namespace = Namespace::with_cluster("acks", Size::SMALL)?;
    let ns = namespace.name();
    let spec = json!({ "spec": { "replication": { "copies": 4, "ackQuorum": 4 } } });
    apply(ns, &merged(&topic("orders", 1), &spec).to_string())?;
    let (_, _, message) = until("the Topic to lack bookies", LIMIT, || {
        let object = get(ns, "tmt", "orders")?.context("the Topic is gone")?;
        Ok(condition(&object, "Ready").filter(|ready| ready.0 == "False" && ready.1 == "NotEnoughBookies"))
    })?;
    change(ns, &json!({ "bookiePools": [{ "name": "main", "replicas": 4, "storage": { "size": "1Gi" } }] }))?;
    namespace.wait_ready("tmt", "orders", LIMIT)?;
    seen(format!("{message}; the Topic became Ready with a fourth bookie"))
}
