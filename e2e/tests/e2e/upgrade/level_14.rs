//! Data in the formats of feature level 14 opens whole: tenants with what they use, topics that refuse writes at their size limit,
//! and paused queues.
//!
//! The fixture has the same objects twice. One set is in the snapshot of the metadata, and the other only in the log after it.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_amqp_wire::methods::QueueDeclare;
use tidemill_e2e::Cluster;

use super::{
    amqp::Amqp,
    fixture::{Fixture, options_with_amqp},
    recording::Recording,
    set::Set,
    wait_until,
};

const PRECONDITION_FAILED: u16 = 406;

const FIXTURE: Fixture = Fixture::new(14, &["in-snapshot-shop", "retention.overflow", "internal.paused"]);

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
    let mut secure = FIXTURE.start(options_with_amqp(address))?;
    for set in FIXTURE.sets(&secure) {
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
    let address = tidemill_e2e::free()?;
    let mut recording = Recording::start(FIXTURE, options_with_amqp(address))?;
    let _open_at_the_first_kill = record(&recording.set(), address)?;

    recording.restart(Cluster::kill_all)?;
    let [earlier, _] = FIXTURE.sets(&recording.secure);
    wait_until("the end of the old session", || Ok(tenant(&earlier, "shop")?["usage"]["queues"] == 0))?;
    let _open_at_the_second_kill = record(&recording.set(), address)?;
    recording.finish(&[])
}
