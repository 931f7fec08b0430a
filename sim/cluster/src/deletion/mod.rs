//! A run of the deletion scenario: a small cluster in which one clock at a time is wrong, and the [oracle](crate::oracle) checks
//! everything that disappears.

mod clocks;

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, anyhow};
use tokio::sync::watch;

use self::clocks::Schedule;
use crate::{
    bucket::Bucket,
    clients::Stage,
    faults::{Done, Faults},
    hosts::{CLIENT, Host, PORT, Settings},
    lines::Lines,
    load::deletion,
    plan::Plan,
    run::{LONGEST, Outcome, roles, simulation},
    trace::Trace,
    world::{Delay, Machines},
};

/// It is long, because this scenario mostly waits.
pub(crate) const TICK: Duration = Duration::from_millis(10);

/// Runs one seed. Without `faults`, every clock is right.
///
/// # Errors
/// Something disappeared or was delivered too early, or nothing expired.
pub fn run(seed: u64, faults: bool, trace: &Trace) -> Result<Outcome> {
    // The heartbeats of three members take as much CPU time as everything else.
    let quorum = if seed.is_multiple_of(4) { 3 } else { 1 };
    // Nothing is healed, because a clock may stay wrong. The schedule ends its other faults itself.
    let mut plan =
        Plan { quorum, bookies: 1, brokers: 2, heal_at: LONGEST, latency: TICK, ..Plan::new(seed, false) };
    let schedule =
        if faults { Schedule::of(&plan, deletion::WRITES_FOR, trace) } else { Schedule::default() };
    plan.faults.clone_from(&schedule.faults);
    let (machines, mut hosts) = (Machines::default(), BTreeMap::new());
    let mut sim = simulation(&plan, TICK, &machines);
    let settings = Settings { bucket: Some(Bucket::new()), ..settings(&plan) };
    for (name, role) in roles(&plan) {
        let seed = seed.wrapping_mul(31).wrapping_add(hosts.len() as u64 + 1);
        let host = Host::new(&name, role, seed, &settings, &machines, trace);
        if let Some((_, ms)) = schedule.wrong_at_first.as_ref().filter(|(wrong, _)| *wrong == name) {
            host.clock.jump(*ms);
        }
        hosts.insert(name.clone(), host.clone());
        sim.host(name, move || {
            let host = host.clone();
            async move { Ok(host.run().await?) }
        });
    }
    let (stage, done) = (watch::Sender::new(Stage::Boot), Done::default());
    let scenario = Box::pin(deletion::run(plan.clone(), schedule.tolerance(), stage.clone(), trace.clone()));
    let result = done.clone();
    sim.client(CLIENT, async move {
        machines.mine(Delay::default(), Lines::new(false));
        let outcome = scenario.await;
        *result.lock() = Some(outcome.map(|records| (records, 0)));
        Ok(())
    });
    let took = Faults::new(sim, hosts, Lines::new(false), &plan, trace).drive(&plan, &stage, &done)?;
    let (records, copies) = done.lock().take().ok_or_else(|| anyhow!("the clients did not end"))??;
    Ok(Outcome { took, records, copies })
}

/// The settings of a small cluster that deletes promptly.
pub(crate) fn settings(plan: &Plan) -> Settings {
    Settings {
        meta: plan.metas().iter().map(|name| format!("{name}:{PORT}")).collect(),
        roll: LONGEST,
        snapshot_every: plan.snapshot_every,
        late: false,
        bucket: None,
        restore_from: None,
        amqp: false,
        idle: false,
        source_brokers: &[],
        // Short, because the wait hides a deletion that is early by less.
        time_settle_ms: 1_500,
        one_bookie: true,
        zones: false,
        packing: false,
        erasure: false,
        balances: false,
        network: None,
    }
}
