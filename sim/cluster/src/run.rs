//! One run: the cluster comes up, clients work, faults come as planned, all is healed, and everything is checked.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    clients::{Clients, Stage},
    faults::{Done, Faults, Requests},
    hosts::{CLIENT, Host, PORT, Role, Settings, TIME_SETTLE_MS},
    lines::Lines,
    load::restore::{self, Disaster},
    plan::Plan,
    quorum_loss::{ADMIN, Administrator},
    trace::Trace,
    world::{Delay, Machines, Simulated},
};

/// Of one step of the simulation; all times are rounded to it.
const TICK: Duration = Duration::from_millis(4);
/// A run that takes longer has come to nothing.
pub(crate) const LONGEST: Duration = Duration::from_secs(900);

/// What a run came to.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Simulated time that it took.
    pub took: Duration,
    /// Records that were sent.
    pub records: usize,
    /// Copies that were compared at the end.
    pub copies: u64,
}

/// Runs a plan.
///
/// # Errors
/// What must hold did not.
pub fn run(plan: &Plan, trace: &Trace) -> Result<Outcome> {
    let machines = Machines::default();
    let mut sim = simulation(plan, TICK, &machines);
    let settings = Settings {
        meta: plan.metas().iter().map(|m| format!("{m}:{PORT}")).collect(),
        roll: plan.roll,
        snapshot_every: plan.snapshot_every,
        late: plan.late,
        bucket: plan.offload.then(crate::bucket::Bucket::new),
        restore_from: None,
        amqp: plan.routing || plan.restore,
        idle: false,
        source_brokers: &[],
        time_settle_ms: TIME_SETTLE_MS,
        one_bookie: false,
        zones: plan.zones,
        packing: plan.packing,
        erasure: plan.erasure,
        balances: plan.rotation,
        network: None,
    };
    let mut hosts = BTreeMap::new();
    for (name, role) in roles(plan) {
        let seed = plan.seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
        let host = Host::new(&name, role, seed, &settings, &machines, trace);
        let software = host.clone();
        sim.host(name.as_str(), move || {
            let software = software.clone();
            async move { Ok(software.run().await?) }
        });
        hosts.insert(name, host);
    }
    let disaster = settings.bucket.clone().filter(|_| plan.restore).map(Disaster::new);
    if let Some(disaster) = &disaster {
        let settings = Settings {
            meta: vec![format!("{}:{PORT}", restore::META)],
            late: false,
            bucket: None,
            restore_from: Some(disaster.remains.location().to_string()),
            ..settings.clone()
        };
        for (seed, (name, role)) in (plan.seed..).zip(restore::HOSTS) {
            let (host, happened) =
                (Host::new(name, role, seed, &settings, &machines, trace), disaster.happened.clone());
            sim.host(name, move || {
                let (host, happened) = (host.clone(), happened.clone());
                async move {
                    happened.cancelled().await;
                    Ok(host.run().await?)
                }
            });
        }
    }
    let (stage, seen) = watch::channel(Stage::Boot);
    let done = Done::default();
    let bookies = hosts.values().filter(|host| host.role == Role::Bookie).cloned().collect();
    let clients =
        Clients { plan: plan.clone(), stage: stage.clone(), seen, trace: trace.clone(), bookies, disaster };
    let (requests, restored) = (Requests::default(), CancellationToken::new());
    if let Some(backup) = plan.backup {
        let (stage, requests) = (stage.subscribe(), requests.clone());
        let administrator =
            Administrator { plan: plan.clone(), backup, stage, requests, trace: trace.clone() };
        let (result, restored) = (done.clone(), restored.clone());
        sim.client(ADMIN, async move {
            match Box::pin(administrator.run()).await {
                Ok(()) => restored.cancel(),
                Err(error) => *result.lock() = Some(Err(error)),
            }
            Ok(())
        });
    }
    let (result, lines) = (done.clone(), Lines::new(plan.late));
    let own = lines.clone();
    sim.client(CLIENT, async move {
        machines.mine(Delay::default(), own);
        let outcome = clients.run().await;
        *result.lock() = Some(outcome);
        Ok(())
    });
    let mut faults = Faults::new(sim, hosts, lines, plan, trace);
    (faults.requests, faults.restored) = (requests, plan.backup.map(|_| restored));
    let took = faults.drive(plan, &stage, &done)?;
    let (records, copies) = done.lock().take().ok_or_else(|| anyhow!("the clients did not end"))??;
    settings.bucket.iter().try_for_each(crate::bucket::Bucket::check_used)?;
    Ok(Outcome { took, records, copies })
}

/// Makes this thread a simulation that has no hosts yet.
pub(crate) fn simulation<'a>(plan: &Plan, tick: Duration, machines: &Machines) -> turmoil::Sim<'a> {
    tidemill_runtime::world::enter(Arc::new(Simulated { machines: machines.clone() }));
    turmoil::Builder::new()
        .simulation_duration(LONGEST + Duration::from_secs(10))
        .tick_duration(tick)
        .min_message_latency(Duration::from_micros(200))
        .max_message_latency(plan.latency)
        .tcp_capacity(4096)
        .enable_random_order()
        .rng_seed(plan.seed)
        .build()
}

pub(crate) fn roles(plan: &Plan) -> Vec<(String, Role)> {
    let of = |names: Vec<String>, role| names.into_iter().map(move |n| (n, role));
    of(plan.metas(), Role::Meta)
        .chain(of(plan.bookie_names(), Role::Bookie))
        .chain(of(plan.broker_names(), Role::Broker))
        .collect()
}
