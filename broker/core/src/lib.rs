//! The core of a broker: everything that does not depend on a wire protocol.
//!
//! ```text
//! fronts          decode requests, pass credentials on, translate errors
//! listener        accepts connections, authenticates and meters requests
//!    │  RequestContext and the types in `api`
//! Broker          assembles the parts and hands them out
//!    ├── Mirrors, Exchanges, Queues, Messages, Admin, Control, Offload, Recovery, Diagnostics, Users
//!    ├── Writes, Transactions, Groups, Reads
//!    ├── Ownership ──> PartitionLog ──> bookies
//!    ├── Router ──> Peers ──> other brokers
//!    ├── Metadata ──> metadata quorum
//!    └── Node: identity, configuration, clock, metrics
//! ```
//!
//! Each part is a type with private state, and its constructor names the parts that it uses. The lower parts are in
//! `tidemill-broker-base`, `tidemill-broker-topics` and `tidemill-broker-queues`, and this crate re-exports what fronts need of them.
//! Imports between the top-level modules point one way, in the order that `cargo xtask layers` checks, so no part knows [`Broker`].
//!
//! An operation is a method of a part, as in `broker.groups().commit_offsets(ctx, request)`. It takes a [`RequestContext`] and
//! domain types, authorizes the request, and returns domain types or a [`RequestError`]. A front gets the context
//! from the [`listener`] layer, and holds no domain rule. [`Lifecycle`] creates the [`Broker`] once the
//! metadata quorum is reachable.

mod broker;
mod bucket;
mod cleanup;
mod exchanges;
mod fronts;
mod health;
mod lifecycle;
pub mod listener;
mod mirrors;
mod policies;
mod rebuild;
mod statistics;

pub use broker::{Broker, BrokerSlot};
pub use bucket::{Offload, recovery::Recovery};
pub use exchanges::{Exchanges, PublishEvents, Publisher};
pub use fronts::{Front, FrontContext, Fronts};
pub use health::Diagnostics;
pub use lifecycle::{Frontend, Lifecycle};
pub use mirrors::{MirrorJob, Mirrors, SourceTools};
pub use policies::Policies;
pub use statistics::Statistics;
pub use tidemill_broker_base::{
    access::{
        Access, Bill, CredentialName, Credentials, Declaration, Expressions, ListenerName, Method, NamedUser,
        Patience, Pause, PendingSignature, Principal, Profile, RequestContext, ScramExchange, SignatureError,
        SignatureFault, SignedHead, Work, next_connection,
    },
    api,
    config::{AuthMode, BrokerConfig, ConfigError, ConsoleMode},
    deadline::{Deadline, Expired},
    error::{ErrorDetails, RequestError, quoted},
    identity::member_id,
    limits,
    listeners::{Directory, ListenerAddress, ListenerBrokers},
    memory::{Charge, Memory, RequestCharge, ResponseCharge, budget_within, max_resident_bytes},
    metadata::Metadata,
    names,
    node::Node,
    peers::{Forwarded, Peers, Probe, Service},
    quorum::CurrentSession,
    schemas::Schemas,
    stop::StopTokens,
    tenants::Tenants,
    topic_settings,
    users::Users,
};
pub use tidemill_broker_queues::{
    Catalog, Consumers, GroupConfigs, QueueAdmin, QueueCalls, QueueChannel, QueueOwner, Queues, Sends,
    ShareGroups, Streams, TemporaryQueues, UnsentLeases, WorkerPresence,
};
pub use tidemill_broker_topics::{
    admin::Admin,
    control::Control,
    fetch::{FetchSession, LogEnds, ReadPosition, Reads, Rotation, SessionKey, SessionTopic},
    groups::{Groups, classic::GroupStatus, members::heartbeat_interval_ms},
    messages::{
        DeadLetterWriter, Messages,
        publish::{MAX_REQUESTS_IN_FLIGHT, fingerprint},
    },
    produce::{PendingWrite, WriteGroup, Writes},
    transactions::Transactions,
};
pub use tidemill_kafka_client::config::{SaslMechanism, SourceConfig, SourceSasl, SourceTls};
