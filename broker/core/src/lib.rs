//! The core of a broker: everything that does not depend on a wire protocol.
//!
//! ```text
//! fronts (gRPC, ...)     decode, authenticate, translate errors
//!        │  RequestContext and the types in `api`
//!     Broker             produce, fetch, groups, admin, control
//!        ├── route ──> ownership ──> PartitionLog ──> bookies
//!        ├── coordinator: runs a state machine on each owned partition of an internal topic
//!        ├── quorum ──> metadata quorum
//!        └── Peers ──> other brokers
//! ```
//!
//! Every operation is a method of [`Broker`]. It takes a [`RequestContext`] and domain types, authorizes the request, and
//! returns domain types or a [`RequestError`]. A front holds no domain rule. [`Lifecycle`] creates the [`Broker`] once the
//! metadata quorum is reachable.

mod access;
mod admin;
pub mod api;
mod broker;
mod browse;
mod bucket;
mod budget;
mod config;
mod console;
mod context;
mod control;
mod coordinator;
mod deadline;
mod error;
mod fetch;
mod fronts;
mod groups;
mod identity;
mod lifecycle;
pub mod limits;
mod listener_config;
mod listeners;
mod messages;
mod metadata;
mod metrics;
pub mod names;
mod ownership;
mod peers;
mod produce;
mod queues;
mod quorum;
mod response_memory;
mod route;
mod topic_config;
pub mod topic_settings;
mod transactions;

pub use access::{
    Access, AuthMode, ConnectionPermit, Credentials, Method, Patience, Pause, Principal, Profile, Quota,
    ScramExchange,
};
pub use access::{PendingSignature, SignatureError, SignatureFault, SignedHead};
pub use broker::{Broker, BrokerSlot};
pub use config::{BrokerConfig, ConfigError};
pub use console::ConsoleMode;
pub use context::{Listener, RequestContext};
pub use deadline::{Deadline, Expired};
pub use error::{ErrorDetails, RequestError, quoted};
pub use fronts::{Front, FrontContext, Fronts, RequestCharge};
pub use groups::classic::GroupStatus;
pub use groups::members::heartbeat_interval_ms;
pub use identity::member_id;
pub use lifecycle::{Frontend, Lifecycle, StopTokens};
pub use listeners::ListenerAddress;
pub use peers::{Forwarded, Peers};
pub use produce::PendingWrite;
pub use quorum::CurrentSession;
pub use response_memory::ResponseCharge;
