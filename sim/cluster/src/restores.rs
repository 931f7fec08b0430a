//! A run of the restore scenario: one bookie, one broker, a bucket, and three quorums of one member that follow each other.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use tokio::sync::watch;

use crate::{
    bucket::Bucket,
    clients::Stage,
    deletion::{self, TICK},
    faults::{Done, Faults, Requests},
    hosts::{CLIENT, Host, Settings},
    lines::Lines,
    load::deletion::restored,
    plan::Plan,
    run::{LONGEST, Outcome, roles, simulation},
    trace::Trace,
    world::{Delay, Machines},
};

/// Runs one seed.
///
/// # Errors
/// An old setting deleted something, an ID was issued twice, or the old quorum took a member back.
pub fn run(seed: u64, trace: &Trace) -> Result<Outcome> {
    let plan =
        Plan { quorum: 3, bookies: 1, brokers: 1, heal_at: LONGEST, latency: TICK, ..Plan::new(seed, false) };
    let (machines, mut hosts, bucket) = (Machines::default(), BTreeMap::new(), Bucket::new());
    let mut sim = simulation(&plan, TICK, &machines);
    let settings = Settings { bucket: Some(bucket.clone()), ..deletion::settings(&plan) };
    for (name, role) in roles(&plan) {
        let seed = seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
        let host = Host::new(&name, role, seed, &settings, &machines, trace);
        hosts.insert(name.clone(), host.clone());
        sim.host(name, move || {
            let host = host.clone();
            async move { Ok(host.run().await?) }
        });
    }
    let (stage, done, requests) = (watch::Sender::new(Stage::Boot), Done::default(), Requests::default());
    let scenario = Box::pin(restored::run(plan.clone(), requests.clone(), stage.clone(), trace.clone()));
    let result = done.clone();
    sim.client(CLIENT, async move {
        machines.mine(Delay::default(), Lines::new(false));
        let outcome = scenario.await;
        *result.lock() = Some(outcome.map(|records| (records, 0)));
        Ok(())
    });
    let mut faults = Faults::new(sim, hosts, Lines::new(false), &plan, trace);
    faults.requests = requests;
    let took = faults.drive(&plan, &stage, &done)?;
    let (records, copies) = done.lock().take().ok_or_else(|| anyhow!("the clients did not end"))??;
    bucket.check_used()?;
    Ok(Outcome { took, records, copies })
}
