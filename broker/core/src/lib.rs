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
//! Each part is a type with private state, and its constructor names the parts that it uses. Imports between the top-level
//! modules point one way, in the order that `cargo xtask layers` checks, so no part knows [`Broker`].
//!
//! An operation is a method of a part, as in `broker.groups().commit_offsets(ctx, request)`. It takes a [`RequestContext`] and
//! domain types, authorizes the request, and returns domain types or a [`RequestError`]. A front gets the context
//! from the [`listener`] layer, and holds no domain rule. [`Lifecycle`] creates the [`Broker`] once the
//! metadata quorum is reachable.

mod access;
mod admin;
pub mod api;
mod audit;
mod availability;
mod broker;
mod bucket;
mod cleanup;
mod common;
mod config;
mod control;
mod coordinator;
mod deadline;
mod error;
mod exchanges;
mod fetch;
mod follower;
mod fronts;
mod full;
mod groups;
mod health;
mod identity;
mod lifecycle;
pub mod limits;
pub mod listener;
mod listener_config;
mod listeners;
mod memory;
mod messages;
mod metadata;
mod metrics;
mod mirrors;
pub mod names;
mod node;
mod ownership;
mod peers;
mod policies;
mod produce;
mod producer_ids;
mod queues;
mod quorum;
mod rebuild;
mod routing;
mod schemas;
mod statistics;
mod stop;
mod tenants;
mod topic_config;
pub mod topic_settings;
mod transactions;
mod users;

pub use access::{
    Access, Bill, CredentialName, Credentials, Declaration, Expressions, ListenerName, Method, NamedUser,
    Patience, Pause, Principal, Profile, RequestContext, ScramExchange, Work,
};
pub use access::{PendingSignature, SignatureError, SignatureFault, SignedHead, next_connection};
pub use admin::Admin;
pub use broker::{Broker, BrokerSlot};
pub use bucket::{Offload, recovery::Recovery};
pub use config::{AuthMode, BrokerConfig, ConfigError, ConsoleMode};
pub use control::Control;
pub use deadline::{Deadline, Expired};
pub use error::{ErrorDetails, RequestError, quoted};
pub use exchanges::{Exchanges, PublishEvents, Publisher};
pub use fetch::{FetchSession, LogEnds, ReadPosition, Reads, Rotation, SessionKey, SessionTopic};
pub use fronts::{Front, FrontContext, Fronts};
pub use groups::Groups;
pub use groups::classic::GroupStatus;
pub use groups::members::heartbeat_interval_ms;
pub use health::Diagnostics;
pub use identity::member_id;
pub use lifecycle::{Frontend, Lifecycle};
pub use listeners::{Directory, ListenerAddress, ListenerBrokers};
pub use memory::{Charge, Memory, RequestCharge, ResponseCharge, budget_within, max_resident_bytes};
pub use messages::{
    DeadLetterWriter, Messages,
    publish::{MAX_REQUESTS_IN_FLIGHT, fingerprint},
};
pub use metadata::Metadata;
pub use mirrors::{MirrorJob, Mirrors, SourceTools};
pub use node::Node;
pub use peers::{Forwarded, Peers, Probe, Service};
pub use policies::Policies;
pub use produce::{PendingWrite, WriteGroup, Writes};
pub use queues::{
    Catalog, Consumers, GroupConfigs, QueueAdmin, QueueCalls, QueueChannel, QueueOwner, Queues, Sends,
    ShareGroups, Streams, TemporaryQueues, UnsentLeases, WorkerPresence,
};
pub use quorum::CurrentSession;
pub use schemas::Schemas;
pub use statistics::Statistics;
pub use stop::StopTokens;
pub use tenants::Tenants;
pub use tidemill_kafka_client::config::{SaslMechanism, SourceConfig, SourceSasl, SourceTls};
pub use transactions::Transactions;
pub use users::Users;
