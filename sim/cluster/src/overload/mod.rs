//! The overload scenario: a cluster with little bandwidth and memory meets one trigger, and has to recover while its load stays on.

mod case;
mod clients;
pub(crate) mod config;
mod flood;
mod load;
mod members;
mod stall;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::{case::Case, clients::Clients, members::Members};
use crate::{
    clients::Stage,
    faults::{Faults, Requests},
    hosts::{CLIENT, Host, PORT, Settings, TIME_SETTLE_MS},
    lines::Lines,
    network::Network,
    plan::Plan,
    run::{LONGEST, Outcome, roles, simulation},
    trace::Trace,
    world::{Delay, Machines},
};

/// One step of the simulation, and the latency of a hop. Every step costs CPU time on every host.
const TICK: Duration = Duration::from_millis(10);

/// Runs one seed.
///
/// # Errors
/// The cluster did not recover, evicted a healthy member, moved too many bytes or lost a record.
pub fn run(seed: u64, trace: &Trace) -> Result<Outcome> {
    // The clients request the faults, and their ends.
    let plan = Plan { bookies: 4, brokers: 3, heal_at: LONGEST, ..Plan::new(seed, false) };
    let case = Case::new(seed);
    trace.line(format_args!("plan: {case:?}"));
    let network = Network::new(case.nodes(&plan));
    let settings = Settings {
        meta: plan.metas().iter().map(|name| format!("{name}:{PORT}")).collect(),
        roll: LONGEST,
        snapshot_every: plan.snapshot_every,
        late: false,
        bucket: None,
        restore_from: None,
        amqp: false,
        idle: false,
        source_brokers: &[],
        time_settle_ms: TIME_SETTLE_MS,
        one_bookie: false,
        zones: false,
        packing: false,
        erasure: false,
        balances: false,
        network: Some(network.clone()),
    };
    let (machines, mut hosts) = (Machines::default(), BTreeMap::new());
    let mut sim = simulation(&plan, TICK, &machines);
    for (name, role) in roles(&plan) {
        let seed = seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
        let host = Host::new(&name, role, seed, &settings, &machines, trace);
        hosts.insert(name.clone(), host.clone());
        sim.host(name, move || {
            let host = host.clone();
            async move { Ok(host.run().await?) }
        });
    }
    let (requests, done) = (Requests::default(), Arc::new(Mutex::new(None)));
    let clients = Clients {
        plan: plan.clone(),
        case,
        members: Members(hosts.values().cloned().collect()),
        network: network.clone(),
        requests: requests.clone(),
        trace: trace.clone(),
    };
    let lines = Lines::new(false).through(network.interface(CLIENT));
    let (result, own) = (done.clone(), lines.clone());
    sim.client(CLIENT, async move {
        machines.mine(Delay::default(), own);
        let outcome = Box::pin(clients.run()).await;
        *result.lock() = Some(outcome);
        Ok(())
    });
    let mut faults = Faults::new(sim, hosts, lines, &plan, trace);
    (faults.requests, faults.network) = (requests, Some(network));
    let took = faults.drive(&plan, &watch::Sender::new(Stage::Loaded), &done)?;
    let (records, copies) = done.lock().take().ok_or_else(|| anyhow!("the clients did not end"))??;
    Ok(Outcome { took, records, copies })
}
