//! The overload scenario: a cluster with little bandwidth and memory meets one trigger, and has to recover while its load stays on.

mod case;
mod clients;
pub(crate) mod config;
mod flood;
mod load;
mod members;
mod slow_disks;
mod stall;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use futures::{FutureExt, future::LocalBoxFuture};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::{case::Case, clients::Clients, members::Members, slow_disks::SlowDisks};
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

/// What the clients of a run can see and do.
struct Cluster {
    plan: Plan,
    members: Members,
    network: Network,
    requests: Requests,
    trace: Trace,
}

/// Runs one seed.
///
/// # Errors
/// The cluster did not recover, evicted a healthy member, moved too many bytes or lost a record.
pub fn run(seed: u64, trace: &Trace) -> Result<Outcome> {
    // The clients request the faults, and their ends.
    let plan = Plan { bookies: 4, brokers: 3, heal_at: LONGEST, ..Plan::new(seed, false) };
    if seed >= slow_disks::FIRST_SEED {
        let (plan, case) = (Plan { bookies: slow_disks::BOOKIES, brokers: 1, ..plan }, SlowDisks::of(seed));
        trace.line(format_args!("plan: {case:?}"));
        let network = Network::new(SlowDisks::nodes(&plan));
        return simulate(&plan, network, trace, &|cluster| case.run(cluster).boxed_local());
    }
    let case = Case::new(seed);
    trace.line(format_args!("plan: {case:?}"));
    simulate(
        &plan,
        Network::new(case.nodes(&plan)),
        trace,
        &|Cluster { plan, members, network, requests, trace }| {
            Clients { plan, case: case.clone(), members, network, requests, trace }.run().boxed_local()
        },
    )
}

/// The number of records that were sent, and of replicas that were compared.
type Counts = (usize, u64);

fn simulate(
    plan: &Plan,
    network: Network,
    trace: &Trace,
    clients: &dyn Fn(Cluster) -> LocalBoxFuture<'static, Result<Counts>>,
) -> Result<Outcome> {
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
    let mut sim = simulation(plan, TICK, &machines);
    for (name, role) in roles(plan) {
        let seed = plan.seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
        let host = Host::new(&name, role, seed, &settings, &machines, trace);
        hosts.insert(name.clone(), host.clone());
        sim.host(name, move || {
            let host = host.clone();
            async move { Ok(host.run().await?) }
        });
    }
    let (requests, done) = (Requests::default(), Arc::new(Mutex::new(None)));
    let clients = clients(Cluster {
        plan: plan.clone(),
        members: Members(hosts.values().cloned().collect()),
        network: network.clone(),
        requests: requests.clone(),
        trace: trace.clone(),
    });
    let lines = Lines::new(false).through(network.interface(CLIENT));
    let (result, own) = (done.clone(), lines.clone());
    sim.client(CLIENT, async move {
        machines.mine(Delay::default(), own);
        let outcome = clients.await;
        *result.lock() = Some(outcome);
        Ok(())
    });
    let mut faults = Faults::new(sim, hosts, lines, plan, trace);
    (faults.requests, faults.network) = (requests, Some(network));
    let took = faults.drive(plan, &watch::Sender::new(Stage::Loaded), &done)?;
    let (records, copies) = done.lock().take().ok_or_else(|| anyhow!("the clients did not end"))??;
    Ok(Outcome { took, records, copies })
}
