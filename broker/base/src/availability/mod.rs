//! Finds out whether this broker can serve while it reaches only a part of the cluster (docs/protocol/metadata.md).

mod blame;
mod paths;
mod status;
mod verdict;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tidemill_runtime::background::Next;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use self::{
    paths::{PATH_INTERVAL, Paths},
    verdict::{Tracker, Verdict},
};
pub use self::{status::STATUS_TAG, verdict::State};
use crate::{
    common::Common,
    error::RequestError,
    metadata::Metadata,
    node::Node,
    ownership::Ownership,
    routing::{Relays, Router},
};

/// How often the connections to bookies are examined, and the routes to other brokers that have failed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a broker tests its connections with other brokers.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two verdicts.
const ROUND: Duration = Duration::from_secs(1);
/// How often a broker without a valid session looks whether it has one again.
const SESSION_POLL: Duration = Duration::from_millis(100);
/// How many open ledgers are tested for a fence, and for how long.
const MAX_BARRIERS: usize = 4;
const BARRIER_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Whether this broker can write, and whether its clients should use another one.
pub struct Availability {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    state: watch::Sender<State>,
    /// A copy for the check that every request makes.
    is_isolated: AtomicBool,
    lacks_bookies: AtomicBool,
    lacks_peers: AtomicBool,
    is_stalled: AtomicBool,
    /// The addresses of the brokers that are reached only through another one.
    relayed: Mutex<Vec<String>>,
}

/// Runs until the broker stops.
pub async fn run(availability: Arc<Availability>) {
    let this = &*availability;
    let tasks = this.node.background();
    let routes = tasks.task("relays").on_change(this.router.route_failures()).min_pause(CHECK_INTERVAL);
    tokio::join!(
        tasks
            .task("bookie connections")
            .first_after(CHECK_INTERVAL)
            .every(CHECK_INTERVAL)
            .run(|| async { this.check_bookies() }),
        tasks
            .task("bookie probes")
            .first_after(PATH_INTERVAL)
            .run_with((this, Paths::default()), |(this, paths)| Box::pin(this.check_paths(paths))),
        tasks
            .task("broker connections")
            .first_after(PROBE_INTERVAL)
            .run_with((this, false), |(this, was_cut_off)| Box::pin(this.probe_peers(was_cut_off))),
        routes.run_with((this, Relays::new()), |(this, relays)| Box::pin(this.repair_routes(relays))),
        tasks
            .task("availability")
            .first_after(ROUND)
            .run_with((this, Tracker::default()), |(this, tracker)| Box::pin(this.decide(tracker))),
    );
}

impl Availability {
    /// Creates the part. The broker counts as serving at first.
    pub fn new(Common { node, metadata, ownership, router }: Common) -> Self {
        Self {
            state: watch::Sender::new(State::Serving),
            is_isolated: AtomicBool::new(false),
            lacks_bookies: AtomicBool::new(false),
            lacks_peers: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
            relayed: Mutex::default(),
            node,
            metadata,
            ownership,
            router,
        }
    }

    /// The current state.
    pub fn state(&self) -> State {
        *self.state.borrow()
    }

    /// Follows the changes of the state.
    pub fn subscribe(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    /// Fails with `NOT_READY` while clients must use another broker.
    pub fn check(&self) -> Result<(), RequestError> {
        if !self.is_isolated.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.state().problem().map_or(Ok(()), |why| Err(RequestError::not_ready(why)))
    }

    /// Whether it reaches too few of the bookies that have a session.
    pub fn lacks_bookies(&self) -> bool {
        self.lacks_bookies.load(Ordering::Relaxed)
    }

    /// Whether it has its connections to the bookies, but cannot finish writes that other brokers can.
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// The addresses of the brokers that are reached only through another one.
    pub fn relayed(&self) -> Vec<String> {
        self.relayed.lock().clone()
    }

    fn check_bookies(&self) {
        let reach = self.ownership.logs().ledgers.reach();
        let lacks_bookies = {
            let table = self.metadata.mirror().table();
            reach.prevents_writes(table.topics().map(|topic| topic.config.replication.ack_quorum))
        };
        self.lacks_bookies.store(lacks_bookies, Ordering::Relaxed);
        let lacks_peers = self.lacks_peers.load(Ordering::Relaxed);
        self.ownership.set_can_write(!lacks_bookies && !lacks_peers && !self.is_stalled());
        self.node.metrics().unreachable_bookies.set(i64::try_from(reach.unreachable).unwrap_or(i64::MAX));
    }

    async fn probe_peers(&self, was_cut_off: &mut bool) -> Next {
        let began = Instant::now();
        // A pause of this process breaks all its connections at once, so new ones must fail too.
        let is_cut_off = self.router.is_cut_off().await;
        self.lacks_peers.store(is_cut_off && *was_cut_off, Ordering::Relaxed);
        *was_cut_off = is_cut_off;
        Next::After(PROBE_INTERVAL.saturating_sub(began.elapsed()))
    }

    async fn repair_routes(&self, relays: &mut Relays) -> Next {
        *relays = self.router.repair_routes(relays).await;
        *self.relayed.lock() = relays.keys().cloned().collect();
        self.node.metrics().relayed_brokers.set(i64::try_from(relays.len()).unwrap_or(i64::MAX));
        if relays.is_empty() { Next::Idle } else { Next::After(CHECK_INTERVAL) }
    }

    async fn decide(&self, tracker: &mut Tracker) -> Next {
        let began = Instant::now();
        let verdict = if self.metadata.may_route() {
            self.verdict_with_session().await
        } else {
            tokio::select! {
                biased;
                () = self.session_is_valid() => self.verdict_with_session().await,
                verdict = self.verdict_without_session() => verdict,
            }
        };
        let state = tracker.step(verdict);
        self.is_isolated.store(state.is_isolated(), Ordering::Relaxed);
        self.node.metrics().unavailable.set(i64::from(state != State::Serving));
        self.state.send_if_modified(|known| std::mem::replace(known, state) != state);
        Next::After(ROUND.saturating_sub(began.elapsed()))
    }

    async fn session_is_valid(&self) {
        while !self.metadata.may_route() {
            sleep(SESSION_POLL).await;
        }
    }

    async fn verdict_with_session(&self) -> Verdict {
        if self.ownership.can_write() || !self.others_have_all_partitions() {
            Verdict::SERVING
        } else if self.lacks_peers.load(Ordering::Relaxed) {
            Verdict::WITHOUT_PEERS
        } else if self.is_stalled() {
            Verdict::STALLED
        } else if self.lacks_bookies() {
            Verdict::without_bookies(&self.ask_peers().await)
        } else {
            Verdict::SERVING
        }
    }

    fn others_have_all_partitions(&self) -> bool {
        let (table, me) = (self.metadata.mirror().table(), Some(self.node.member()));
        table.partitions().any(|p| p.assigned.is_some()) && table.partitions().all(|p| p.assigned != me)
    }

    async fn verdict_without_session(&self) -> Verdict {
        let peers = self.ask_peers().await;
        match Verdict::without_session(&peers) {
            Some(verdict) => verdict,
            None => Verdict::among_silent_peers(&peers, self.is_still_owner().await),
        }
    }

    /// Whether an open ledger still takes a write. `None` if no ledger is open.
    async fn is_still_owner(&self) -> Option<bool> {
        let logs = self.ownership.owned().logs();
        let mut barriers = FuturesUnordered::new();
        for log in logs.iter().filter(|log| log.describe().open_ledger.is_some()).take(MAX_BARRIERS) {
            barriers.push(log.confirm_ownership());
        }
        if barriers.is_empty() {
            return None;
        }
        let is_confirmed = async {
            while let Some(result) = barriers.next().await {
                if result.is_ok() {
                    return true;
                }
            }
            false
        };
        Some(timeout(BARRIER_TIMEOUT, is_confirmed).await.unwrap_or(false))
    }
}
