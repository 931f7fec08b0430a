//! The addresses of the brokers' named listeners: this broker publishes its own in the quorum, and reads those of the others.
//!
//! They are not part of the watch. A record is valid for one session, so the mirror's members show when the cache is outdated.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_types::{
    BrokerListeners, Endpoint, MemberId, MemberRole,
    meta::{ControlAction, ControlAnswer, ControlQuery},
};
use tokio::{sync::Mutex, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    access::{ListenerName, RequestContext},
    deadline::Deadline,
    error::RequestError,
    metadata::Metadata,
    node::Node,
};

/// Delay between attempts to publish the addresses.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Minimum time between two reads of the addresses. A live broker without listeners keeps the cache incomplete.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of one request to the quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// A live broker as the clients of one listener reach it.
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

/// The addresses of all brokers' named listeners.
pub struct Directory {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    /// Cancelled once this broker has published its addresses, which also proves the feature level.
    advertised: CancellationToken,
    advertising_error: parking_lot::Mutex<Option<String>>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    records: HashMap<MemberId, BrokerListeners>,
    read_at: Option<Instant>,
}

/// Publishes `addresses` in each of the broker's sessions.
pub(crate) async fn advertise(directory: Arc<Directory>, addresses: BTreeMap<String, Endpoint>) {
    let (mut published, mut last_error) = (None, None);
    let current =
        || directory.metadata.mirror().table().member(directory.node.member()).and_then(|m| m.session);
    // The mirror can still show the session of an earlier process.
    let own = || current().filter(|id| directory.metadata.client().session().is_some_and(|s| s.id() == *id));
    loop {
        let Some(session) = own().filter(|session| Some(*session) != published) else {
            let wait = if published.is_some() && current() == published {
                RETRY_DELAY
            } else {
                REFRESH_INTERVAL / 5
            };
            tokio::time::sleep(wait).await;
            continue;
        };
        let ctx = RequestContext::system(Deadline::within(QUORUM_TIMEOUT));
        let action = ControlAction::AdvertiseListeners { session, addresses: addresses.clone() };
        match directory.metadata.control(&ctx, "advertise the Kafka listeners", action).await {
            Ok(_) => {
                (published, last_error) = (Some(session), None);
                directory.cache.lock().await.read_at = None;
                directory.advertised.cancel();
                *directory.advertising_error.lock() = None;
            }
            Err(error) => {
                *directory.advertising_error.lock() = Some(error.to_string());
                if last_error.replace(error.code()) != Some(error.code()) {
                    tracing::warn!(%error, "Kafka clients cannot find this broker yet; retrying");
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl Directory {
    pub(crate) fn new(node: Arc<Node>, metadata: Arc<Metadata>) -> Self {
        Self {
            advertised: CancellationToken::new(),
            advertising_error: parking_lot::Mutex::default(),
            cache: Mutex::default(),
            node,
            metadata,
        }
    }

    /// Why the last attempt to publish this broker's addresses failed, if it did.
    pub(crate) fn advertising_error(&self) -> Option<String> {
        self.advertising_error.lock().clone()
    }

    /// Waits until this broker has published the addresses of its listeners.
    ///
    /// # Errors
    /// `NOT_READY` at the deadline, for example because the feature level is too low.
    pub fn listeners_advertised(&self, deadline: Deadline) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async move {
            let advertised = deadline.bound(self.advertised.cancelled()).await;
            advertised.map_err(|_| RequestError::not_ready("it has not advertised its listeners"))
        })
    }

    /// The live brokers that have the request's listener, in order of id.
    pub fn listener_addresses<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Vec<ListenerAddress>> {
        Box::pin(async move {
            let mut cache = self.cache.lock().await;
            let (addresses, is_complete) = self.addresses_in(&cache, ctx.listener);
            if is_complete || cache.read_at.is_some_and(|at| at.elapsed() < REFRESH_INTERVAL) {
                return addresses;
            }
            let ctx = &ctx.with_deadline(Deadline::within(QUORUM_TIMEOUT));
            match self
                .metadata
                .control_query(ctx, "read the brokers' addresses", ControlQuery::Listeners)
                .await
            {
                Ok((ControlAnswer::Listeners(records), _)) => {
                    cache.records = records.into_iter().map(|record| (record.member, record)).collect();
                }
                other => tracing::debug!(?other, "cannot read the brokers' addresses; using the cached ones"),
            }
            cache.read_at = Some(Instant::now());
            self.addresses_in(&cache, ctx.listener).0
        })
    }

    /// Also returns whether every live broker has a current record.
    fn addresses_in(&self, cache: &Cache, listener: ListenerName) -> (Vec<ListenerAddress>, bool) {
        let (mut addresses, mut is_complete) = (Vec::new(), true);
        for member in
            self.metadata.mirror().table().members_of(MemberRole::Broker).filter(|m| m.session.is_some())
        {
            let Some(record) = cache.records.get(&member.id).filter(|r| Some(r.session) == member.session)
            else {
                is_complete = false;
                continue;
            };
            addresses.extend(record.addresses.get(listener.0).map(|endpoint| ListenerAddress {
                id: record.broker_id,
                name: member.name.clone(),
                zone: member.zone.clone(),
                endpoint: endpoint.clone(),
            }));
        }
        addresses.sort_by_key(|address| address.id);
        (addresses, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{ErrorCode, SessionId};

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
        directory.cache.lock().await.records.insert(member, record);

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
