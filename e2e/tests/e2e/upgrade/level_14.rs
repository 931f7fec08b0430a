//! Data in the formats of feature level 14 opens whole: tenants with what they use, topics that refuse writes at their size limit,
//! and paused queues.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata, and the other only in the log after it.

use std::{net::SocketAddr, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_amqp_wire::methods::QueueDeclare;
use tidemill_e2e::security::SecureCluster;
use tokio::runtime::Runtime;

use super::{
    amqp::Amqp,
    fixture::{
        Fixture, IN_LOG, IN_SNAPSHOT, check_first_set_is_in_snapshot, force_snapshot, options_with_amqp,
    },
    level_11::Set,
    wait_until,
};

const PRECONDITION_FAILED: u16 = 406;

const FIXTURE: Fixture = Fixture(14);

fn tenant(set: &Set<'_>, name: &str) -> Result<Value> {
    let all = set.json("tenant list")?;
    let name = format!("{}-{name}", set.prefix);
    let found = all.as_array().and_then(|all| all.iter().find(|tenant| tenant["name"] == name));
    found.cloned().with_context(|| format!("no tenant {name}: {all}"))
}

fn refused(result: Result<()>, why: &str) -> Result<()> {
    let error = format!("{:#}", result.err().with_context(|| format!("not refused with {why}"))?);
    ensure!(error.contains(why), "{error}");
    Ok(())
}

fn generated() -> QueueDeclare {
    QueueDeclare { exclusive: true, ..QueueDeclare::default() }
}

fn check_metadata_snapshot(data: &Path) -> Result<()> {
    check_first_set_is_in_snapshot(
        data,
        [format!("{IN_SNAPSHOT}-shop").as_str(), "retention.overflow", "internal.paused"],
    )
}

fn check(set: &Set<'_>) -> Result<()> {
    let shop = tenant(set, "shop")?;
    assert_eq!(shop["limits"], json!({"partitions": 1, "queues": 1, "storedBytes": 1}));
    assert_eq!(shop["usage"]["partitions"], 1);
    ensure!(shop["usage"]["storedBytes"].as_u64() > Some(0), "{shop}");
    refused(set.create_topic("@cart-2"), "uses 1 of its limit of 1 partitions")?;
    refused(set.write("produce @cart", 1), "stored bytes")?;
    refused(set.write("produce @full", 1), "retention.bytes")?;
    assert_eq!(set.run("consume @full --from earliest --until-end")?.lines().count(), 1);
    set.wait_for_count("@paused", "available=1")?;
    assert_eq!(set.json("queue describe @paused")?["paused"], true);
    assert_eq!(set.run("queue receive @paused -o value")?, "");
    Ok(())
}

#[test]
fn data_of_feature_level_14_opens_whole() -> Result<()> {
    let address = tidemill_e2e::free()?;
    let mut secure = FIXTURE.open_secure(options_with_amqp(address, false))?;
    let data = secure.cluster.data();
    check_metadata_snapshot(&data)?;
    secure.cluster.up()?;
    for prefix in [IN_SNAPSHOT, IN_LOG] {
        let set = Set { secure: &secure, prefix };
        check(&set)?;
        set.run("queue resume @paused")?;
        set.settle("ack", "@paused")?;
        // The queue with a generated name has ended with the broker that was killed.
        wait_until("the end of the old session", || Ok(tenant(&set, "shop")?["usage"]["queues"] == 0))?;
    }
    let mut amqp = Amqp::login(&secure, address, "/")?;
    amqp.call(generated())?;
    assert_eq!(amqp.refusal(generated())?, PRECONDITION_FAILED);
    secure.cluster.kill_all()
}

/// Returns the connection that holds the tenant's queue.
fn record(set: &Set<'_>, address: SocketAddr) -> Result<Amqp> {
    set.run("topic create @full --retention unlimited --retention-bytes 1 --retention-overflow reject")?;
    set.write("produce @full", 1)?;
    set.create("@paused", "")?;
    set.write("queue send @paused", 1)?;
    set.run("queue pause @paused")?;
    set.create_topic("@cart")?;
    set.write("produce @cart", 3)?;
    set.run("tenant set @gone --names @gone")?;
    set.run("tenant delete @gone")?;
    set.run("tenant set @shop --names @cart* --users admin --max-partitions 1 --max-queues 1 --max-stored-bytes 1")?;
    let mut amqp = Amqp::login(set.secure, address, "/")?;
    amqp.call(generated())?;
    wait_until("the broker's reports", || {
        let usage = tenant(set, "shop")?["usage"].take();
        Ok(usage["queues"] == 1 && usage["storedBytes"] != 0)
    })?;
    check(set)?;
    Ok(amqp)
}

#[test]
#[ignore = "writes e2e/fixtures/level-14.tar.gz, which must never change"]
fn record_feature_level_14() -> Result<()> {
    FIXTURE.check_absent()?;
    let (runtime, address) = (Runtime::new()?, tidemill_e2e::free()?);
    let mut secure = SecureCluster::start(options_with_amqp(address, true))?;
    let data = secure.cluster.data();

    let connection = record(&Set { secure: &secure, prefix: IN_SNAPSHOT }, address)?;
    force_snapshot(&secure, &runtime, "last-change")?;
    secure.cluster.kill_all()?;
    drop(connection);

    *secure.cluster.options_mut() = options_with_amqp(address, false);
    secure.cluster.up()?;
    let earlier = Set { secure: &secure, prefix: IN_SNAPSHOT };
    wait_until("the end of the old session", || Ok(tenant(&earlier, "shop")?["usage"]["queues"] == 0))?;
    let connection = record(&Set { secure: &secure, prefix: IN_LOG }, address)?;
    secure.cluster.kill_all()?;
    drop(connection);
    check_metadata_snapshot(&data)?;

    FIXTURE.record(&data, &[])
}
