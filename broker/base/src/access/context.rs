//! What the core knows about a request besides its payload.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use tidemill_ledger::Locality;
use tidemill_memory::Holder;
use tidemill_transaction::Connection;
use tidemill_types::trace::TraceContext;
use tokio_util::sync::CancellationToken;

use crate::{
    access::principal::{Kind, Principal},
    deadline::Deadline,
};

/// The name of the listener on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerName(pub &'static str);

impl ListenerName {
    /// The listener at the broker's member address, which clients and other brokers use.
    pub const PRIMARY: Self = Self("grpc");
    /// A listener whose address each broker advertises in the quorum, so that clients can find the others.
    pub const ADVERTISED: Self = Self("kafka");
    /// A second advertised listener, for clients that reach the brokers by other addresses.
    pub const ADVERTISED_EXTERNAL: Self = Self("kafka-external");
    /// The web console, whose requests have no connection in common.
    pub const CONSOLE: Self = Self("console");
}

/// A number for a new connection, which is higher than all earlier ones of this process.
#[must_use]
pub fn next_connection() -> Connection {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    Connection(NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Passed to every operation of the core. A front gets it from `Request::admit`.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// Who sent the request.
    pub principal: Principal,
    /// Where it arrived.
    pub listener: ListenerName,
    /// The operation's name in the front's protocol, for the audit log.
    pub operation: Option<Arc<str>>,
    /// When the caller stops waiting.
    pub deadline: Deadline,
    /// Set for routed messages. Those that are not acknowledged at the deadline are retried until it is cancelled.
    pub give_up: Option<CancellationToken>,
    /// The caller's network address, if known.
    pub remote: Option<SocketAddr>,
    /// The caller's connection, which is charged for memory and can be closed.
    pub holder: Option<Holder>,
    /// The caller's entry in the list of connections.
    pub client: Option<Arc<super::Client>>,
    /// The caller's connection, from [`next_connection`]. A front sets it on the requests that add to or end a transaction of
    /// the explicit flow. Only the coordinator's broker serves those then, and it refuses a late one on a replaced connection.
    /// A front with exclusive queues sets it on every request, from its `QueueOwner`.
    pub connection: Option<Connection>,
    /// Set by a Kubernetes operator. Administrative requests are rejected once another operator has a later epoch.
    pub operator_epoch: Option<u64>,
    /// The caller's trace. It is copied into the records that the broker builds for this request, unless they have their own.
    pub trace: Option<Arc<TraceContext>>,
    /// Another broker forwarded the request, so it is not forwarded again.
    pub forwarded: bool,
    /// Where the caller is, if it has named its zone.
    pub locality: Locality,
    /// Set if the broker stores records that a client has published earlier. They count as that client's.
    pub on_behalf_of: Option<Principal>,
    /// The caller has the grants on a queue that this request needs for the queue's own dead letters.
    pub reaches_own_letters: bool,
}

impl RequestContext {
    /// A request that is not authenticated. It is denied everything until it gets a principal.
    pub fn anonymous(listener: ListenerName, deadline: Deadline) -> Self {
        Self {
            principal: Principal::default(),
            operation: None,
            listener,
            deadline,
            give_up: None,
            remote: None,
            holder: None,
            client: None,
            connection: None,
            operator_epoch: None,
            trace: None,
            forwarded: false,
            locality: Locality::Unknown,
            on_behalf_of: None,
            reaches_own_letters: false,
        }
    }

    /// A request of the broker itself.
    pub fn system(deadline: Deadline) -> Self {
        Self { principal: Principal::SYSTEM, ..Self::anonymous(ListenerName::PRIMARY, deadline) }
    }

    /// The context for work that the broker does on behalf of this request, which must be authorized already.
    pub fn elevated(&self) -> Self {
        Self { principal: Principal::SYSTEM, ..self.clone() }
    }

    /// Who sent the request.
    #[must_use]
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Whose usage the request's records count for. `None` for the broker's own work, and if another broker counts them.
    pub(crate) fn billed_principal(&self) -> Option<&Principal> {
        let is_client = !self.forwarded && !matches!(self.principal.0, Kind::System);
        self.on_behalf_of.as_ref().or(is_client.then_some(&self.principal))
    }

    /// Whether another broker forwarded the request.
    #[must_use]
    pub fn is_forwarded(&self) -> bool {
        self.forwarded
    }

    /// Cancelled once the caller has been asked to move to a new connection. A stream that allows it then ends with
    /// [`RequestError::connection_renewed`](crate::error::RequestError::connection_renewed).
    #[must_use]
    pub fn connection_renewed(&self) -> CancellationToken {
        self.client.as_ref().map(|client| client.renewed.clone()).unwrap_or_default()
    }

    /// The same request with another deadline.
    #[must_use]
    pub fn with_deadline(&self, deadline: Deadline) -> Self {
        Self { deadline, ..self.clone() }
    }
}
