//! A run of the mirror scenario: two small clusters, each of which has the other as a source.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    clients::Stage,
    faults::{Faults, Requests},
    hosts::{CLIENT, Host, PORT, Settings, TIME_SETTLE_MS},
    lines::Lines,
    load::mirror::{self, EAST, WEST},
    plan::Plan,
    run::{LONGEST, Outcome, simulation},
    trace::Trace,
    world::{Delay, Machines},
};

/// Twice that of other runs, because this scenario mostly waits, and every step costs CPU time on every host.
const TICK: Duration = Duration::from_millis(8);

/// Runs one seed. Without `has_kills`, only the faults that the scenario's own steps need occur.
///
/// # Errors
/// A check failed.
pub fn run(seed: u64, has_kills: bool, trace: &Trace) -> Result<Outcome> {
    // The clients request the faults, and their ends.
    let plan = Plan { heal_at: LONGEST, ..Plan::new(seed, false) };
    let (machines, mut hosts) = (Machines::default(), BTreeMap::new());
    let mut sim = simulation(&plan, TICK, &machines);
    for (own, other) in [(EAST, WEST), (WEST, EAST)] {
        let settings = Settings {
            meta: vec![format!("{}:{PORT}", own.meta)],
            roll: plan.roll,
            snapshot_every: plan.snapshot_every,
            late: false,
            bucket: None,
            restore_from: None,
            amqp: false,
            idle: false,
            source_brokers: other.brokers,
            time_settle_ms: TIME_SETTLE_MS,
            one_bookie: true,
            zones: false,
            packing: false,
            erasure: false,
            balances: false,
            network: None,
        };
        for (name, role) in own.hosts() {
            let seed = seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
            let host = Host::new(name, role, seed, &settings, &machines, trace);
            hosts.insert(name.to_owned(), host.clone());
            sim.host(name, move || {
                let host = host.clone();
                async move { Ok(host.run().await?) }
            });
        }
    }
    let (requests, done) = (Requests::default(), Arc::new(Mutex::new(None)));
    let scenario = Box::pin(mirror::run(seed, has_kills, requests.clone(), trace.clone()));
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
