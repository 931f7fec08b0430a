//! The addresses of the brokers' named listeners: this broker publishes its own in the quorum, and reads those of the others.
//!
//! A record is valid for one session, so the mirror's members show when the copy is incomplete.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_metadata::FollowedTable;
use tidemill_runtime::background::Next;
use tidemill_types::{
    BrokerListeners, Endpoint, Member, MemberId, SessionId,
    meta::{ControlAction, ControlAnswer, ControlQuery},
};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    access::{ListenerName, RequestContext},
    deadline::Deadline,
    error::RequestError,
    follower::{Follower, Page, Table, read_pages},
    metadata::{Metadata, live_brokers},
    node::Node,
};

/// Delay between attempts to publish the addresses.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay between checks whether the session that the mirror shows is that of this process.
const SESSION_DELAY: Duration = Duration::from_millis(20);
/// How old an incomplete copy may be. A live broker without listeners keeps it incomplete.
const MAX_AGE: Duration = Duration::from_millis(100);
/// How long a request waits for a newer copy before it uses the incomplete one.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of one attempt to publish the addresses.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker as the clients of one listener reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerAddress {
    /// Its numeric id, which never changes.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Its failure zone; empty if unknown.
    pub zone: String,
    /// Its address on this listener.
    pub endpoint: Endpoint,
}

/// The brokers of one listener. Every broker finds the same.
#[derive(Clone, Debug, Default)]
pub struct ListenerBrokers {
    /// Those that serve clients, in order of id.
    pub live: Vec<ListenerAddress>,
    /// Those that went down recently and are expected back, with their last addresses. The latest comes first.
    pub offline: Vec<ListenerAddress>,
}

/// The addresses of all brokers' named listeners.
pub struct Directory {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    /// Cancelled once this broker has published its addresses.
    advertised: CancellationToken,
    advertising_error: Mutex<Option<String>>,
    addresses: Follower<StoredAddresses>,
}

struct StoredAddresses(Arc<Metadata>);

impl Table for StoredAddresses {
    type Copy = Arc<HashMap<MemberId, BrokerListeners>>;
    const ID: FollowedTable = FollowedTable::Addresses;
    const NAME: &'static str = "addresses";

    async fn update(&self, copy: &watch::Sender<Self::Copy>) -> Result<(), RequestError> {
        let apply = |answer: ControlAnswer| {
            let ControlAnswer::Listeners(records) = answer else { return Page::Unexpected };
            copy.send_replace(Arc::new(records.into_iter().map(|record| (record.member, record)).collect()));
            Page::Last
        };
        read_pages::<Self>(self.0.client(), ControlQuery::Listeners, apply).await
    }
}

/// Publishes `addresses` in each of the broker's sessions, and follows those of the other brokers.
pub async fn advertise(directory: Arc<Directory>, addresses: BTreeMap<String, Endpoint>) {
    let background = directory.node.background();
    let task = background.task("advertised listeners").on_change(directory.metadata.mirror().changed());
    let publishing = task
        .every(RETRY_DELAY)
        .min_pause(SESSION_DELAY)
        .run_with((&*directory, &addresses, None), |(directory, addresses, published)| {
            Box::pin(directory.publish(addresses, published))
        });
    tokio::join!(publishing, directory.addresses.run(background, directory.metadata.client()));
}

impl Directory {
    /// Creates the part.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>) -> Self {
        Self {
            advertised: CancellationToken::new(),
            advertising_error: Mutex::default(),
            addresses: Follower::new(StoredAddresses(metadata.clone())),
            node,
            metadata,
        }
    }

    /// Publishes `addresses`, unless that has been done in this session.
    async fn publish(
        &self,
        addresses: &BTreeMap<String, Endpoint>,
        published: &mut Option<SessionId>,
    ) -> Result<Next, RequestError> {
        let shown = self.metadata.mirror().table().member(self.node.member()).and_then(|m| m.session);
        let Some(session) = shown.filter(|_| shown != *published) else { return Ok(Next::Idle) };
        // The mirror can show the session of an earlier process, or one that this process is still opening.
        if self.metadata.client().session().is_none_or(|own| own.id() != session) {
            return Ok(Next::After(SESSION_DELAY));
        }
        let ctx = RequestContext::system(Deadline::within(QUORUM_TIMEOUT));
        let action = ControlAction::AdvertiseListeners { session, addresses: addresses.clone() };
        let result = self.metadata.control(&ctx, "advertise the Kafka listeners", action).await;
        *self.advertising_error.lock() = result.as_ref().err().map(ToString::to_string);
        result?;
        // The first client must find this broker's own address.
        self.addresses.catch_up(&ctx).await?;
        *published = Some(session);
        self.advertised.cancel();
        Ok(Next::Idle)
    }

    /// Why the last attempt to publish this broker's addresses failed, if it did.
    pub fn advertising_error(&self) -> Option<String> {
        self.advertising_error.lock().clone()
    }

    /// Waits until this broker has published the addresses of its listeners.
    ///
    /// # Errors
    /// `NOT_READY` at the deadline.
    pub fn listeners_advertised(&self, deadline: Deadline) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async move {
            let advertised = deadline.bound(self.advertised.cancelled()).await;
            advertised.map_err(|_| RequestError::not_ready("it has not advertised its listeners"))
        })
    }

    /// The live brokers that have the request's listener, in order of id.
    pub fn listener_addresses<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Vec<ListenerAddress>> {
        Box::pin(async move { self.listener_brokers(ctx).await.live })
    }

    /// The live and the offline brokers that have the request's listener.
    pub fn listener_brokers<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, ListenerBrokers> {
        Box::pin(async move {
            let (brokers, is_complete) = self.cached_addresses(ctx.listener);
            if is_complete {
                return brokers;
            }
            let now = Instant::now();
            let refresh = self.addresses.refresh(now.checked_sub(MAX_AGE).unwrap_or(now), Duration::ZERO);
            let result = Deadline::within(READ_TIMEOUT).bound(refresh).await;
            if !matches!(result, Ok(Ok(()))) {
                tracing::debug!(?result, "cannot read the brokers' addresses; using the cached ones");
            }
            self.cached_addresses(ctx.listener).0
        })
    }

    /// Also returns whether every live broker has a current record.
    fn cached_addresses(&self, listener: ListenerName) -> (ListenerBrokers, bool) {
        let records = self.addresses.cached().clone();
        let is_current = |member: &Member| {
            records.get(&member.id).is_some_and(|record| Some(record.session) == member.session)
        };
        let address = |member: &Member| {
            let record = records.get(&member.id)?;
            Some(ListenerAddress {
                id: record.broker_id,
                name: member.name.clone(),
                zone: member.zone.clone(),
                endpoint: record.addresses.get(listener.0)?.clone(),
            })
        };
        let table = self.metadata.mirror().table();
        let mut live: Vec<_> = live_brokers(&table).filter(|m| is_current(m)).filter_map(address).collect();
        live.sort_by_key(|address| address.id);
        let departed = table.departed_brokers().map(|m| &**m);
        let offline = departed.filter(|m| !is_current(m)).filter_map(address).collect();
        let is_complete = live_brokers(&table).all(is_current);
        (ListenerBrokers { live, offline }, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::ErrorCode;

    use super::*;
    use crate::{
        config::BrokerConfig,
        node::test_support::{node, system, unreachable_quorum},
    };

    fn directory() -> Arc<Directory> {
        let node = node(BrokerConfig::default());
        Arc::new(Directory::new(node.clone(), Arc::new(Metadata::new(node, unreachable_quorum()))))
    }

    fn addresses() -> BTreeMap<String, Endpoint> {
        let endpoint = Endpoint { host: "broker-0.example".to_owned(), port: 9092 };
        BTreeMap::from([(ListenerName::ADVERTISED.0.to_owned(), endpoint)])
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_without_a_session_keeps_trying_and_is_not_ready() {
        let directory = directory();
        let advertising = tokio::spawn(advertise(directory.clone(), addresses()));
        let error = directory.listeners_advertised(Deadline::within(3 * RETRY_DELAY)).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::NotReady);
        assert_eq!(error.to_string(), "this broker is not ready: it has not advertised its listeners");
        assert!(!advertising.is_finished());
    }

    #[tokio::test(start_paused = true)]
    async fn the_cached_address_of_a_broker_that_is_gone_is_not_listed() {
        let directory = directory();
        let member = directory.node.member();
        let record = BrokerListeners { member, broker_id: 1, session: SessionId(7), addresses: addresses() };
        directory.addresses.modify(|records| *records = Arc::new(HashMap::from([(member, record)])));

        let (ctx, start) =
            (RequestContext { listener: ListenerName::ADVERTISED, ..system() }, Instant::now());
        assert_eq!(directory.listener_addresses(&ctx).await, Vec::<ListenerAddress>::new());
        assert_eq!(
            start.elapsed(),
            Duration::ZERO,
            "no live broker lacks a record, so the quorum is not asked"
        );
    }
}
