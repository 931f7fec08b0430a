//! Who a caller is, what it may do and how much. Every front uses this one implementation.
//!
//! ```text
//! front ── credentials ──> Access::authenticate ──> Principal ──> RequestContext ──> authorize ──> audit log
//!                                │                      └── quotas, expiry, revocation
//!                            accounts <── polls ── the quorum's user table <── Users: apply, delete
//! ```

mod accounts;
mod administrator;
mod admission;
mod audit;
mod authenticate;
mod authorize;
mod bearer;
mod bill;
mod binding;
pub(crate) mod channels;
mod clients;
mod config;
mod context;
mod credential_name;
mod cut_off;
mod declaration;
mod declared_names;
mod expressions;
mod known_user;
mod logins;
pub mod metrics;
mod namespace;
mod owner;
mod pacing;
mod password;
mod principal;
mod producers;
mod queue_grants;
mod quota;
mod rabbitmq;
mod read_turn;
mod recent_credentials;
mod rehash;
mod revocation;
mod scram;
mod signature;
#[cfg(any(test, feature = "test-util"))]
#[allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "only tests call it")]
pub mod test_users;
mod user_pages;
mod work;

pub use self::authorize::{
    PUBLISH_TRANSACTIONS, Permission, Resource, authorize, authorize_or_manage, authorize_producer, deny,
    may_describe, permits, require_broker, require_caller,
};
pub(crate) use self::{accounts::user_id, audit::LineLimit, owner::remnant::is_remnant};
pub use self::{
    authenticate::{Access, Credentials},
    bearer::NamedUser,
    bill::Bill,
    context::{ListenerName, RequestContext, next_connection},
    credential_name::CredentialName,
    declaration::Declaration,
    expressions::Expressions,
    pacing::{Patience, Pause},
    principal::{Method, Principal, Profile},
    scram::ScramExchange,
    signature::{PendingSignature, SignatureError, SignatureFault, SignedHead},
    work::Work,
};
pub use self::{binding::BINDING_BYTES, cut_off::GRACE, principal::CLOCK_CHECK, producers::KnownProducers};
pub use self::{
    clients::{Client, ClientReport, Receiving},
    declaration::{Steps, keep_protection, sees_binding},
    owner::{
        chain::{Flows, Place},
        need::{Need, Needs},
        owner_name,
        remnant::remnant_of,
        rule::{Owners, Side, Stop},
    },
    quota::{ConnectionPermit, Quota},
    read_turn::ReadTurn,
};
