//! Makes the faults of a plan come while the simulation runs, and heals everything at the end.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow, bail};
use parking_lot::Mutex;
use tidemill_runtime::io::CrashPlan;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use turmoil::Sim;

use crate::{
    clients::Stage,
    fault::Fault,
    hosts::{CLIENT, Host, Role},
    lines::Lines,
    links::{Links, Trouble},
    network::Network,
    packing,
    plan::Plan,
    run::LONGEST,
    set_now,
    trace::Trace,
};

/// A process that ended by itself is started again after this time, as by whoever watches it.
const RESTART: Duration = Duration::from_millis(1_500);

/// Who makes things go wrong, and right again.
pub(crate) struct Faults<'a> {
    sim: Sim<'a>,
    hosts: BTreeMap<String, Host>,
    /// The connections that the clients make.
    client: Lines,
    links: Links,
    trace: Trace,
    /// Hosts that run nothing, because a fault says so.
    down: BTreeSet<String>,
    /// Hosts that ended by themselves, and when they are started again.
    restarts: Vec<(Duration, String)>,
    /// When the load ran.
    loaded: Option<Duration>,
    next: usize,
    /// What follows from faults that came, by the same clock.
    later: Vec<(Duration, Fault)>,
    /// What comes when the trace has a line with these words.
    upon: Vec<(&'static str, Vec<(Duration, Fault)>)>,
    pub(crate) requests: Requests,
    /// If set, the faults are not over before it is cancelled.
    pub(crate) restored: Option<CancellationToken>,
    /// Set if the hosts use it instead of turmoil's network.
    pub(crate) network: Option<Network>,
}

/// Faults that the clients ask for, each with its delay.
pub(crate) type Requests = Arc<Mutex<Vec<(Duration, Fault)>>>;

/// What the clients came to, once they have ended.
pub(crate) type Done = Arc<Mutex<Option<Result<(usize, u64)>>>>;

impl<'a> Faults<'a> {
    pub(crate) fn new(
        sim: Sim<'a>,
        hosts: BTreeMap<String, Host>,
        client: Lines,
        plan: &Plan,
        trace: &Trace,
    ) -> Self {
        Self {
            sim,
            hosts,
            client,
            links: Links::new(plan.latency),
            trace: trace.clone(),
            down: BTreeSet::new(),
            restarts: Vec::new(),
            loaded: None,
            next: 0,
            later: Vec::new(),
            upon: Vec::new(),
            requests: Requests::default(),
            restored: None,
            network: None,
        }
    }

    /// Runs the simulation until the clients have ended. Returns how long that took.
    pub(crate) fn drive(
        &mut self,
        plan: &Plan,
        stage: &watch::Sender<Stage>,
        done: &Done,
    ) -> Result<Duration> {
        loop {
            let now = self.sim.elapsed();
            set_now(now);
            if done.lock().is_some() {
                return Ok(now);
            }
            if now > LONGEST {
                bail!("not at its end after {LONGEST:?} of simulated time");
            }
            self.restart(now);
            let at = *stage.borrow();
            if at == Stage::Loaded {
                let begin = *self.loaded.get_or_insert(now);
                while let Some((_, fault)) =
                    plan.faults.get(self.next).filter(|(at, _)| begin + *at <= now && *at < plan.heal_at)
                {
                    self.next += 1;
                    self.apply(fault, now - begin);
                }
                self.ambush(now - begin);
                self.later.extend(self.requests.lock().drain(..).map(|(after, f)| (now - begin + after, f)));
                let (due, later) =
                    std::mem::take(&mut self.later).into_iter().partition(|(at, _)| begin + *at <= now);
                self.later = later;
                let due: Vec<(Duration, Fault)> = due;
                for (_, fault) in due {
                    self.apply(&fault, now - begin);
                }
                if now >= begin + plan.heal_at
                    && self.restored.as_ref().is_none_or(CancellationToken::is_cancelled)
                {
                    self.heal();
                    stage.send_replace(Stage::Healed);
                }
            }
            if let Some(network) = &self.network {
                network.step(now, &|from, to| self.links.is_open(from, to));
            }
            self.sim.step().map_err(|e| anyhow!("the simulation ended: {e}"))?;
        }
    }

    /// What waited for a line of the trace is due, if the line has come.
    fn ambush(&mut self, now: Duration) {
        let trace = &self.trace;
        let (due, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.upon).into_iter().partition(|(mark, _)| trace.heard(mark));
        self.upon = rest;
        let faults = due.into_iter().flat_map(|(_, faults)| faults);
        self.later.extend(faults.map(|(after, fault)| (now + after, fault)));
    }

    /// Starts what ended by itself.
    fn restart(&mut self, now: Duration) {
        for name in self.hosts.keys() {
            let watched = !self.down.contains(name) && !self.restarts.iter().any(|(_, n)| n == name);
            if watched && !self.sim.is_host_running(name.as_str()) {
                self.restarts.push((now + RESTART, name.clone()));
            }
        }
        let (due, later) = std::mem::take(&mut self.restarts).into_iter().partition(|(at, _)| *at <= now);
        self.restarts = later;
        let due: Vec<(Duration, String)> = due;
        for (_, name) in due {
            if !self.down.contains(&name) {
                self.start(&name);
            }
        }
    }

    fn start(&mut self, name: &str) {
        if self.sim.is_host_running(name) {
            return;
        }
        self.trace.line(format_args!("fault: start {name}"));
        // What the last process left open is closed, and what it wrote is still there.
        if let Some(host) = self.hosts.get(name) {
            host.lose_power(CrashPlan::KeepAll);
        }
        self.sim.bounce(name);
    }

    /// The process is gone.
    fn end(&mut self, name: &str) {
        self.down.insert(name.to_owned());
        self.sim.crash(name);
    }

    fn apply(&mut self, fault: &Fault, now: Duration) {
        self.trace.line(format_args!("fault: {fault:?}"));
        match fault {
            Fault::Bucket(faults) => self.set_bucket(*faults),
            Fault::Cut(a, b) => self.link(a, b, Some(Trouble::Cut)),
            Fault::CutOneWay(a, b) => self.link(a, b, Some(Trouble::CutOneWay(a.clone(), b.clone()))),
            Fault::Hold(a, b) => self.link(a, b, Some(Trouble::Held)),
            Fault::Repair(a, b) => self.link(a, b, None),
            Fault::Late(a, b, most) => self.link(a, b, Some(Trouble::Late(*most))),
            Fault::Kill(name) => {
                self.with(name, |h| h.lose_power(CrashPlan::KeepAll));
                self.end(name);
            }
            Fault::PowerLoss(name, plan) => {
                self.with(name, |h| h.lose_power(*plan));
                self.end(name);
            }
            Fault::Wipe(name, seed) => {
                self.with(name, |h| h.wipe(*seed));
                self.end(name);
            }
            Fault::Stop(name) => {
                self.down.insert(name.clone());
                self.with(name, Host::stop);
            }
            Fault::Start(name) => {
                self.down.remove(name);
                if self.sim.is_host_running(name.as_str()) {
                    // It was told to stop and has not yet: it will be started when it has ended.
                    return;
                }
                self.start(name);
            }
            Fault::Pause(name) => {
                self.with(name, |h| h.clock.freeze());
                self.links.pause(&self.sim, name, true, &self.others(name));
            }
            Fault::Wake(name, _) => {
                self.with(name, |h| h.clock.thaw());
                self.links.pause(&self.sim, name, false, &self.others(name));
            }
            Fault::Heal => self.heal(),
            Fault::Depose(time) => self.depose(now + *time),
            Fault::Upon(mark, faults) => {
                self.trace.listen(mark);
                self.upon.push((mark, faults.clone()));
            }
            Fault::Lag(name, lag) => self.lines(name).lag(*lag),
            Fault::GiveUp(name) => self.lines(name).give_up(),
            Fault::DiskError(name, kind, after) => self.with(name, |h| {
                let error = std::io::ErrorKind::Other;
                h.disk().inject(tidemill_runtime::io::Fault { kind: *kind, after: *after, error });
            }),
            Fault::Slow(name, extra) => self.with(name, |h| h.delay.slow(*extra)),
            Fault::HangSyncs(name, time) => self.with(name, |h| h.delay.hang_syncs(*time)),
            Fault::HangReads(name, time) => self.with(name, |h| h.delay.hang_reads(*time)),
            Fault::LoseLargePackets(a, b) => self.network.iter().for_each(|n| n.lose_large_packets(a, b)),
            Fault::Starve(name, interval) => self.network.iter().for_each(|n| n.starve(name, *interval)),
            Fault::Full(name, left) => self.with(name, |h| h.fill(*left)),
            Fault::Shrink(name, left) => self.with(name, |h| h.shrink(*left)),
            Fault::Room(name) => self.with(name, Host::make_room),
            Fault::Flip(name, number) => self.with(name, |h| h.flip(*number)),
            Fault::FlipPacked(name, number) => self.with(name, |h| h.flip_packed(*number)),
            Fault::WhilePacking(name, interruption) => {
                self.with(name, |h| packing::interrupt(h, *interruption, &self.requests, &self.trace));
            }
            Fault::Jump(name, ms) => self.with(name, |h| h.clock.jump(*ms)),
            Fault::Skew(name, ppm) => self.with(name, |h| h.clock.skew(*ppm)),
            Fault::Drift(name, ppm) => self.with(name, |h| h.clock.drift(*ppm)),
            Fault::CorrectClock(name) => self.with(name, |h| h.clock.correct()),
        }
    }

    fn with(&self, name: &str, f: impl FnOnce(&Host)) {
        if let Some(host) = self.hosts.get(name) {
            f(host);
        }
    }

    fn others(&self, name: &str) -> Vec<String> {
        self.hosts.keys().filter(|n| *n != name).cloned().chain([CLIENT.to_owned()]).collect()
    }

    fn link(&mut self, a: &str, b: &str, trouble: Option<Trouble>) {
        if let Some(network) = &self.network {
            network.pass_large_packets(a, b);
        }
        self.links.set(&self.sim, a, b, trouble);
    }

    fn lines(&self, name: &str) -> Lines {
        self.hosts.get(name).map_or(&self.client, |h| &h.lines).clone()
    }

    /// Cuts the leader off from the other members, until then; all others still reach it.
    fn depose(&mut self, until: Duration) {
        let Some(leader) = self.hosts.values().find(|h| h.role == Role::Meta && h.leads()) else { return };
        let leader = leader.name.clone();
        self.trace.line(format_args!("fault: {leader} leads, and is cut off from the other members"));
        let others = self.hosts.values().filter(|h| h.role == Role::Meta && h.name != leader);
        for other in others.map(|h| h.name.clone()).collect::<Vec<_>>() {
            self.link(&leader, &other, Some(Trouble::Cut));
            self.later.push((until, Fault::Repair(leader.clone(), other)));
        }
    }

    /// Everything works again and everybody runs.
    fn set_bucket(&self, faults: tidemill_offload::Faults) {
        if let Some(bucket) = self.hosts.values().find_map(Host::bucket) {
            bucket.0.set_faults(faults);
        }
    }

    fn heal(&mut self) {
        self.trace.line(format_args!("fault: everything is healed"));
        self.later.clear();
        self.upon.clear();
        self.trace.clear_traps();
        self.set_bucket(tidemill_offload::Faults::default());
        self.client.lag(Duration::ZERO);
        let names: Vec<String> = self.hosts.keys().cloned().collect();
        for a in &names {
            self.links.pause(&self.sim, a, false, &[]);
        }
        for (i, a) in names.iter().enumerate() {
            for b in names[i + 1..].iter().map(String::as_str).chain([CLIENT]) {
                self.link(a, b, None);
            }
        }
        self.down.clear();
        for (name, host) in &self.hosts {
            host.clock.heal();
            host.delay.slow(Duration::ZERO);
            host.lines.lag(Duration::ZERO);
            host.make_room();
            host.disk().clear_faults();
            self.trace.line(format_args!("{name} is well"));
        }
        for name in names {
            self.start(&name);
        }
    }
}
