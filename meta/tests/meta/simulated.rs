//! Three members and their clients on a simulated network, with simulated disks and time.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use parking_lot::Mutex;
use tidemill_meta::MetaConfig;
use tidemill_meta_client::{MetaClient, MetaClientConfig, MetaMirror, Session};
use tidemill_runtime::{
    Clock, Health, Metrics, Supervisor,
    io::SimDisk,
    world::{self, Answer, Bound, BoxIo, World},
};
use tidemill_types::{
    Endpoint,
    meta::{Command, MemberSpec},
};
use tokio::{runtime::Handle, sync::watch};
use turmoil::net::{TcpListener, TcpStream};

use crate::common::{broker, cluster};

pub(crate) const METAS: [&str; 3] = ["meta-0", "meta-1", "meta-2"];
pub(crate) const BROKERS: [&str; 3] = ["broker-0", "broker-1", "broker-2"];
const PORT: u16 = 7450;
const STEP: Duration = Duration::from_millis(10);

#[derive(Debug)]
struct SimulatedClock;

impl Clock for SimulatedClock {
    fn boottime(&self) -> Duration {
        turmoil::sim_elapsed().unwrap_or_default()
    }

    fn realtime_ms(&self) -> i64 {
        1_800_000_000_000 + i64::try_from(self.boottime().as_millis()).unwrap()
    }
}

#[derive(Default)]
struct Machines {
    hosts: Mutex<HashMap<tokio::runtime::Id, &'static str>>,
    disk_delays: Mutex<HashMap<&'static str, Duration>>,
    /// Hosts that can open connections, while those that others open to them carry nothing.
    firewalled: watch::Sender<BTreeSet<String>>,
}

impl World for Machines {
    fn bind(&self, addr: SocketAddr) -> Answer<Bound> {
        Box::pin(async move {
            let listener = TcpListener::bind(addr).await?;
            let incoming = futures::stream::unfold(listener, async |listener| {
                let io = listener.accept().await.map(|(stream, _)| Box::new(stream) as BoxIo);
                Some((io, listener))
            });
            Ok(Bound { addr, incoming: incoming.boxed() })
        })
    }

    fn connect(&self, host: String, port: u16) -> Answer<BoxIo> {
        let mut firewalled = self.firewalled.subscribe();
        Box::pin(async move {
            // turmoil reports a cut link as a refusal, which would mean that the process has stopped.
            let mut stream = TcpStream::connect((host.clone(), port)).await.map_err(io::Error::other)?;
            let (ours, mut wire) = tokio::io::duplex(1 << 16);
            tokio::spawn(async move {
                let blocked = async { firewalled.wait_for(|hosts| hosts.contains(&host)).await.is_ok() };
                tokio::select! {
                    biased;
                    _ = blocked => std::future::pending().await,
                    _ = tokio::io::copy_bidirectional(&mut wire, &mut stream) => {}
                }
            });
            Ok(Box::new(ours) as BoxIo)
        })
    }

    fn disk_delay(&self) -> Duration {
        let host = self.hosts.lock().get(&Handle::current().id()).copied();
        host.and_then(|host| self.disk_delays.lock().get(host).copied()).unwrap_or_default()
    }
}

/// What a broker's client has achieved. It sends one command and one read after the other.
#[derive(Default)]
struct Progress {
    session: Option<Session>,
    mirror: Option<MetaMirror>,
    rounds: u64,
}

pub(crate) struct Cluster {
    pub(crate) sim: turmoil::Sim<'static>,
    machines: Arc<Machines>,
    metrics: HashMap<&'static str, Metrics>,
    progress: HashMap<&'static str, Arc<Mutex<Progress>>>,
}

/// Runs a test on its own thread, because a thread cannot leave a simulation. Every write of a Raft log takes `disk_delay` at first.
pub(crate) fn simulate(disk_delay: Duration, test: impl FnOnce(&mut Cluster) + Send) {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut cluster = Cluster::new(disk_delay);
            cluster.until("every broker writes", 120, |c| BROKERS.iter().all(|b| c.rounds(b) > 0));
            test(&mut cluster);
        });
    });
}

fn addresses() -> Vec<String> {
    METAS.iter().map(|name| format!("{name}:{PORT}")).collect()
}

fn client() -> MetaClient {
    // Brokers give up after this time.
    let give_up_after = Duration::from_secs(5);
    let config = MetaClientConfig {
        clock: Arc::new(SimulatedClock),
        give_up_after,
        ..MetaClientConfig::new(addresses())
    };
    MetaClient::connect(config, &Supervisor::new(Health::new()))
}

async fn run_member(name: &'static str, machines: Arc<Machines>, metrics: Metrics) -> turmoil::Result {
    machines.hosts.lock().insert(Handle::current().id(), name);
    let config = MetaConfig {
        data_dir: "/meta".into(),
        listen: ([0, 0, 0, 0], PORT).into(),
        advertise: Some(format!("{name}:{PORT}")),
        // Snapshots and purges are part of every test.
        snapshot_every: 30,
        ..MetaConfig::default()
    };
    let (disk, sup) = (Arc::new(SimDisk::new(1, 1 << 30)), Supervisor::new(Health::new()));
    let _member = tidemill_meta::start_on(disk, Arc::new(SimulatedClock), config, &sup, &metrics).await?;
    sup.token().cancelled().await;
    Err(format!("{name} stopped: {:?}", sup.fatal_reason()).into())
}

async fn run_broker(spec: MemberSpec, progress: Arc<Mutex<Progress>>) -> turmoil::Result {
    let client = client();
    let session = loop {
        if let Ok(session) = client.open_session(spec.clone(), Arc::new(Default::default)).await {
            break session;
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
    };
    *progress.lock() = Progress { session: Some(session.clone()), mirror: Some(client.view()), rounds: 0 };
    loop {
        let written = session.propose(Command::AllocateProducerIds { count: 1 }).await;
        if matches!(written, Ok(Ok(_))) && client.progress().await.is_ok() {
            progress.lock().rounds += 1;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

impl Cluster {
    fn new(disk_delay: Duration) -> Self {
        let machines = Arc::new(Machines::default());
        world::enter(machines.clone());
        let sim = turmoil::Builder::new()
            .simulation_duration(Duration::from_hours(1))
            .tick_duration(STEP)
            .max_message_latency(Duration::from_millis(2))
            .tcp_capacity(4_096)
            .build();
        let mut this = Self { sim, machines, metrics: HashMap::new(), progress: HashMap::new() };
        for name in METAS {
            this.slow_disk(name, disk_delay);
            let (machines, metrics) = (this.machines.clone(), this.metrics.entry(name).or_default().clone());
            this.sim.host(name, move || Box::pin(run_member(name, machines.clone(), metrics.clone())));
        }
        for (n, name) in (1..).zip(BROKERS) {
            let spec = MemberSpec { endpoint: Endpoint { host: name.into(), port: PORT }, ..broker(n) };
            let progress = this.progress.entry(name).or_default().clone();
            this.sim.host(name, move || Box::pin(run_broker(spec.clone(), progress.clone())));
        }
        this.sim.host("operator", || async {
            while client().initialize(cluster(), &addresses()).await.is_err() {}
            Ok(())
        });
        this
    }

    pub(crate) fn slow_disk(&self, host: &'static str, delay: Duration) {
        self.machines.disk_delays.lock().insert(host, delay);
    }

    pub(crate) fn firewall(&self, host: &str) {
        self.machines.firewalled.send_modify(|hosts| {
            hosts.insert(host.to_owned());
        });
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end {
            self.sim.step().unwrap();
        }
    }

    /// Runs until `done`, and fails after this many simulated seconds.
    pub(crate) fn until(&mut self, what: &str, seconds: u64, done: impl Fn(&Self) -> bool) {
        let end = self.sim.elapsed() + Duration::from_secs(seconds);
        while !done(self) {
            assert!(self.sim.elapsed() < end, "not within {seconds} s: {what}");
            self.run(STEP * 25);
        }
    }

    /// A metric of one member.
    pub(crate) fn metric(&self, member: &str, name: &str) -> u64 {
        let (text, prefix) = (self.metrics[member].encode(), format!("tidemill_meta_{name}{{"));
        let line = text.lines().find(|line| line.starts_with(&prefix));
        line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
    }

    /// The leader of the highest term, followed by the other members.
    pub(crate) fn roles(&self) -> [&'static str; 3] {
        let mut members = METAS;
        members.sort_by_key(|m| std::cmp::Reverse(self.metric(m, "leads") * self.metric(m, "term")));
        members
    }

    pub(crate) fn expiries(&self) -> u64 {
        METAS.iter().map(|member| self.metric(member, "expiries_total")).sum()
    }

    pub(crate) fn rounds(&self, broker: &str) -> u64 {
        self.progress[broker].lock().rounds
    }

    /// Every broker must complete commands and reads, and its watch must catch up, within this many seconds each.
    pub(crate) fn assert_serves(&mut self, seconds: u64) {
        let before = BROKERS.map(|broker| self.rounds(broker));
        self.until("every broker writes and reads", seconds, |c| {
            BROKERS.iter().zip(before).all(|(broker, before)| c.rounds(broker) > before + 1)
        });
        let applied = METAS.iter().map(|member| self.metric(member, "applied")).max();
        self.until("every watch is current", seconds, |c| {
            let revision = |progress: &Progress| progress.mirror.as_ref()?.revision().map(|r| r.0);
            c.progress.values().all(|progress| revision(&progress.lock()) >= applied)
        });
    }

    /// The cluster serves soon, and still does later, and no session has ended.
    pub(crate) fn assert_survives(&mut self, seconds: u64) {
        self.assert_serves(seconds);
        self.run(Duration::from_secs(12));
        self.assert_serves(seconds);
        assert_eq!(self.expiries(), 0);
        assert!(
            self.progress.values().all(|p| p.lock().session.as_ref().is_some_and(|s| s.is_lost().is_none()))
        );
    }
}
