//! A run of the idle scenario: a cluster with three members of the quorum, and a small one that it mirrors.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    clients::Stage,
    faults::{Faults, Requests},
    hosts::{CLIENT, Host, PORT, Role, Settings, TIME_SETTLE_MS},
    lines::Lines,
    load::idle::{self, BOOKIE, BROKER, METAS, OPEN_BROKER, SOURCE_BOOKIE, SOURCE_BROKER, SOURCE_META},
    plan::Plan,
    run::{LONGEST, Outcome, simulation},
    trace::Trace,
    world::{Delay, Machines},
};

/// It is long, because this scenario mostly waits.
const TICK: Duration = Duration::from_millis(10);

/// Runs one seed.
///
/// # Errors
/// The idle cluster has read from its quorum or visited a queue, or a revocation was late.
pub fn run(seed: u64, trace: &Trace) -> Result<Outcome> {
    let plan = Plan { heal_at: LONGEST, latency: Duration::from_millis(2), ..Plan::new(seed, false) };
    let machines = Machines::default();
    let mut sim = simulation(&plan, TICK, &machines);
    let mut hosts = BTreeMap::new();
    for (metas, bookie, brokers) in [
        (METAS.as_slice(), BOOKIE, [BROKER, OPEN_BROKER].as_slice()),
        ([SOURCE_META].as_slice(), SOURCE_BOOKIE, [SOURCE_BROKER].as_slice()),
    ] {
        let settings = Settings {
            meta: metas.iter().map(|name| format!("{name}:{PORT}")).collect(),
            roll: LONGEST,
            snapshot_every: plan.snapshot_every,
            late: false,
            bucket: None,
            restore_from: None,
            amqp: true,
            idle: true,
            source_brokers: &[SOURCE_BROKER],
            time_settle_ms: TIME_SETTLE_MS,
            one_bookie: true,
            zones: false,
            packing: false,
            erasure: false,
            balances: false,
            network: None,
        };
        let metas = metas.iter().map(|name| (*name, Role::Meta));
        let brokers = brokers.iter().map(|name| (*name, Role::Broker));
        for (name, role) in metas.chain([(bookie, Role::Bookie)]).chain(brokers) {
            let settings = Settings { idle: name != OPEN_BROKER, ..settings.clone() };
            let seed = seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
            let host = Host::new(name, role, seed, &settings, &machines, trace);
            hosts.insert(name.to_owned(), host.clone());
            sim.host(name, move || {
                let host = host.clone();
                async move { Ok(host.run().await?) }
            });
        }
    }
    let requests = Requests::default();
    let metas = METAS.iter().filter_map(|name| hosts.get(*name).cloned()).collect();
    let brokers = [BROKER, OPEN_BROKER].iter().filter_map(|name| hosts.get(*name).cloned()).collect();
    let scenario = Box::pin(idle::run(seed, metas, brokers, requests.clone(), trace.clone()));
    let done = Arc::new(Mutex::new(None));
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
