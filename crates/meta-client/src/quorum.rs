//! The connections to the members, and whether they respond.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tidemill_proto::meta::{LeaderHint, StatusRequest, meta_client::MetaClient as Stub};
use tidemill_runtime::net;
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep, timeout},
};
use tonic::transport::Channel;

use crate::{
    generation::Choice,
    link::{Connection, Link, SLOW_FACTOR},
    retry::RetryTurns,
    routes::{Route, Routes},
};

/// Largest message from the quorum: a piece of a view, an answer.
const MAX_MESSAGE: usize = 64 << 20;
/// A waiting request looks for signs of life this many times per timeout.
const CHECKS: u32 = 4;
/// The least time between the end of a failed probe and the next probe of that member.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// The members and the connections to them. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Quorum {
    dialer: net::Dialer,
    /// For connecting, and for a member that shows no sign of life.
    pub(crate) timeout: Duration,
    /// Set once the members have been asked for their generations.
    surveyed: Arc<OnceCell<()>>,
    state: Arc<Mutex<State>>,
    pub(crate) retries: Arc<RetryTurns>,
}

#[derive(Debug)]
struct State {
    routes: Routes,
    links: BTreeMap<String, Link>,
    choice: Choice,
}

impl State {
    fn link(&mut self, address: &str) -> &mut Link {
        self.links.entry(address.to_owned()).or_default()
    }
}

impl Quorum {
    pub(crate) fn new(addresses: Vec<String>, timeout: Duration, dialer: net::Dialer) -> Self {
        // One address leaves nothing to choose.
        let surveyed = Arc::new(OnceCell::new_with((addresses.len() < 2).then_some(())));
        let state =
            State { routes: Routes::new(addresses), links: BTreeMap::new(), choice: Choice::default() };
        Self {
            dialer,
            timeout,
            surveyed,
            state: Arc::new(Mutex::new(state)),
            retries: Arc::new(RetryTurns::new()),
        }
    }

    /// See [`Routes::route`].
    pub(crate) fn route(&self) -> Option<Route> {
        self.choose(Routes::route)
    }

    /// See [`Routes::leader_or_next`].
    pub(crate) fn leader_or_next(&self) -> Option<String> {
        self.choose(Routes::leader_or_next)
    }

    /// The members in turn, for what any member answers.
    pub(crate) fn next(&self) -> Option<String> {
        self.choose(Routes::turn)
    }

    /// Makes a choice, and probes the members that it had to avoid.
    fn choose<T>(&self, choice: fn(&mut Routes) -> T) -> T {
        let (chosen, missed) = {
            let routes = &mut self.state.lock().routes;
            (choice(routes), routes.take_missed())
        };
        for address in missed {
            self.probe(address);
        }
        chosen
    }

    /// All addresses that are known.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.state.lock().routes.addresses().to_vec()
    }

    /// See [`Routes::served`].
    pub(crate) fn served(&self, address: &str, forwarded_to: Option<&str>) {
        self.state.lock().routes.served(address, forwarded_to);
        self.retries.served();
    }

    /// See [`Routes::hint`].
    pub(crate) fn hint(&self, from: &str, hint: &LeaderHint) -> bool {
        self.state.lock().routes.hint(from, &hint.address)
    }

    /// Another member that was heard of.
    pub(crate) fn learn(&self, address: &str) {
        self.state.lock().routes.learn(address);
    }

    /// See [`Routes::declined`].
    pub(crate) fn declined(&self, address: &str) {
        self.state.lock().routes.declined(address);
    }

    /// The member is late: it is avoided until it responds, but its connection is kept.
    pub(crate) fn avoid(&self, address: &str) {
        self.state.lock().routes.failed(address);
    }

    /// No answer from this member: its connection is given up, and it is avoided until it responds.
    pub(crate) fn failed(&self, address: &str) {
        self.failed_on(address, self.generation(address));
    }

    /// Like [`Self::failed`], but a connection that was opened after `generation` is kept.
    pub(crate) fn failed_on(&self, address: &str, generation: u64) {
        let mut state = self.state.lock();
        state.link(address).close(generation);
        state.routes.failed(address);
    }

    /// Identifies the connection that [`Self::stub`] uses now.
    pub(crate) fn generation(&self, address: &str) -> u64 {
        self.state.lock().link(address).generation
    }

    /// The member responded, with whatever result, to a request that was `sent` then.
    pub(crate) fn responded(&self, address: &str, sent: Instant) {
        let mut state = self.state.lock();
        let link = state.link(address);
        link.responded = Some(Instant::now());
        link.measure(sent.elapsed());
        state.routes.responded(address);
    }

    /// Returns when the member has responded to nothing for the timeout, not even to a probe. A member whose responses have been slow
    /// gets longer.
    pub(crate) async fn falls_silent(&self, address: &str) {
        // Counting checks instead of time keeps a pause of this process from looking like the member's silence.
        let mut silent_checks = 0;
        while silent_checks < CHECKS {
            if silent_checks > 0 {
                self.probe(address.to_owned());
            }
            let since = Instant::now();
            let limit = self.state.lock().link(address).silence_limit(self.timeout);
            sleep(limit / CHECKS).await;
            let responded = self.state.lock().link(address).responded >= Some(since);
            silent_checks = if responded { 0 } else { silent_checks + 1 };
        }
    }

    /// Asks the member for its status in the background. All waiting requests share one probe.
    fn probe(&self, address: String) {
        let generation = {
            let mut state = self.state.lock();
            let link = state.link(&address);
            if std::mem::replace(&mut link.probing, true) {
                return;
            }
            link.generation
        };
        let quorum = self.clone();
        tokio::spawn(async move {
            let sent = Instant::now();
            let responded = match quorum.stub(&address).await {
                Ok(mut stub) => {
                    matches!(
                        timeout(quorum.longest_silence(), stub.status(StatusRequest {})).await,
                        Ok(Ok(_))
                    )
                }
                Err(_) => false,
            };
            if responded {
                quorum.responded(&address, sent);
            } else {
                sleep(PROBE_PAUSE).await;
            }
            let mut state = quorum.state.lock();
            let link = state.link(&address);
            if link.generation == generation {
                link.probing = false;
            }
        });
    }

    fn longest_silence(&self) -> Duration {
        self.timeout.saturating_mul(SLOW_FACTOR)
    }

    pub(crate) fn choice(&self) -> Choice {
        self.state.lock().choice
    }

    pub(crate) fn change_choice(&self, change: &dyn Fn(&mut Choice)) {
        change(&mut self.state.lock().choice);
    }

    /// The member has reported the generation of its quorum on this `connection`.
    pub(crate) fn sighted(&self, address: &str, connection: u64, restore: u64) {
        let mut state = self.state.lock();
        state.link(address).reported = restore;
        let highest = state.links.values().map(|link| link.reported).max().unwrap_or(0);
        state.choice.set_reported(highest);
        let link = state.link(address);
        if link.generation == connection {
            link.restore = Some(restore);
        }
    }

    /// A connected stub for a member of the newest quorum. After an error, which starts with the address, nothing was sent.
    pub(crate) fn stub<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Stub<Channel>, String>> {
        Box::pin(async move {
            self.surveyed.get_or_init(|| self.survey(None).map(drop)).await;
            let (choice, known) = {
                let mut state = self.state.lock();
                (state.choice, state.link(address).restore)
            };
            // A member that was refused is asked again, because it may only have been behind.
            if choice.is_restored() && !known.is_some_and(|restore| choice.allows(restore)) {
                let restore = self.sight(address, None).await?.generation;
                if !self.choice().allows(restore) {
                    return Err(self.choice().refusal(address, restore));
                }
            }
            self.stub_of_any_quorum(address).await
        })
    }

    /// Like [`Self::stub`], for requests about the member itself.
    pub(crate) async fn stub_of_any_quorum(&self, address: &str) -> Result<Stub<Channel>, String> {
        let connection = {
            let mut state = self.state.lock();
            let link = state.link(address);
            let generation = link.generation;
            link.connection.get_or_insert_with(|| self.open(address.to_owned(), generation)).clone()
        };
        let channel = connection.await.map_err(|why| format!("{address}: {why}"))?;
        Ok(Stub::new(channel).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE))
    }

    /// Connects in a task, so that the attempt ends even if every request that waits for it is cancelled.
    fn open(&self, address: String, generation: u64) -> Connection {
        let quorum = self.clone();
        // All requests share the connection, so it must not stay on the threads of a catch-up read.
        let _ordinary = tidemill_runtime::bulk::leave();
        let task = tokio::spawn(async move {
            let connected = quorum.connect(&address).await;
            let mut state = quorum.state.lock();
            let link = state.link(&address);
            if connected.is_err() && link.generation == generation {
                link.connection = None;
            }
            connected
        });
        task.map(|joined| joined.unwrap_or_else(|error| Err(error.to_string()))).boxed().shared()
    }

    async fn connect(&self, address: &str) -> Result<Channel, String> {
        let endpoint = net::endpoint(address).map_err(|e| e.to_string())?;
        // Requests notice a silent member themselves. An earlier end of the connection would cancel those of a slow one.
        let endpoint = endpoint.connect_timeout(self.timeout).keep_alive_timeout(self.longest_silence());
        // Connecting here, not lazily: a connection that cannot be made proves that nothing was sent.
        timeout(self.timeout, self.dialer.connect(&endpoint))
            .await
            .map_err(|_| "the connection attempt timed out".to_owned())?
            .map_err(|e| root_cause(&e))
    }
}

fn root_cause(e: &dyn std::error::Error) -> String {
    let mut at = e;
    while let Some(source) = at.source() {
        at = source;
    }
    at.to_string()
}
