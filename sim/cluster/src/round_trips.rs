//! A run of the round trip scenario: the bookies are so far from the brokers that a latency counts the writes in it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    clients::Stage,
    faults::{Faults, Requests},
    hosts::{CLIENT, Host, PORT, Role, Settings, TIME_SETTLE_MS},
    lines::Lines,
    load::round_trips::{self, BOOKIES, BROKERS, META, ROUND_TRIP},
    plan::Plan,
    run::{LONGEST, Outcome, simulation},
    trace::Trace,
    world::{Delay, Machines},
};

/// Every other hop and every disk operation takes up to this long.
const TICK: Duration = Duration::from_millis(2);

/// Runs one seed.
///
/// # Errors
/// A median is above its limit, or a record was lost or duplicated.
pub fn run(seed: u64, trace: &Trace) -> Result<Outcome> {
    let plan = Plan { heal_at: LONGEST, latency: TICK, ..Plan::new(seed, false) };
    let (machines, mut hosts) = (Machines::default(), BTreeMap::new());
    let mut sim = simulation(&plan, TICK, &machines);
    let settings = Settings {
        meta: vec![format!("{META}:{PORT}")],
        roll: LONGEST,
        snapshot_every: plan.snapshot_every,
        late: false,
        bucket: None,
        restore_from: None,
        amqp: true,
        idle: false,
        source_brokers: &[],
        time_settle_ms: TIME_SETTLE_MS,
        one_bookie: false,
        zones: false,
        packing: false,
        erasure: false,
        balances: false,
        network: None,
    };
    let roles = std::iter::once((META, Role::Meta))
        .chain(BOOKIES.map(|name| (name, Role::Bookie)))
        .chain(BROKERS.map(|name| (name, Role::Broker)));
    for (name, role) in roles {
        let seed = seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
        let host = Host::new(name, role, seed, &settings, &machines, trace);
        hosts.insert(name.to_owned(), host.clone());
        sim.host(name, move || {
            let host = host.clone();
            async move { Ok(host.run().await?) }
        });
    }
    for broker in BROKERS {
        for bookie in BOOKIES {
            sim.set_link_latency(broker, bookie, ROUND_TRIP / 2);
        }
    }
    let (requests, done) = (Requests::default(), Arc::new(Mutex::new(None)));
    let scenario = Box::pin(round_trips::run(seed, requests.clone(), trace.clone()));
    let result = done.clone();
    sim.client(CLIENT, async move {
        machines.mine(Delay::default(), Lines::new(false));
        let outcome = scenario.await;
        *result.lock() = Some(outcome);
        Ok(())
    });
    let mut faults = Faults::new(sim, hosts, Lines::new(false), &plan, trace);
    faults.requests = requests;
    let took = faults.drive(&plan, &watch::Sender::new(Stage::Loaded), &done)?;
    let (records, copies) = done.lock().take().ok_or_else(|| anyhow!("the clients did not end"))??;
    Ok(Outcome { took, records, copies })
}
