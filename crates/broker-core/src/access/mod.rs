//! Who a caller is, what it may do and how much. Every front uses this one implementation.
//!
//! ```text
//! front ── credentials ──> Access::authenticate ──> Principal ──> RequestContext ──> authorize ──> audit log
//!                                │                      └── quotas, expiry, revocation
//!                            accounts <── polls ── the quorum's user table <── users: apply, delete
//! ```

mod accounts;
mod audit;
mod authenticate;
mod authorize;
pub(crate) mod config;
mod principal;
mod quota;
pub(crate) mod users;

pub(crate) use self::authorize::{Permission, Resource, authorize, require_broker};
pub use self::{
    authenticate::{Access, Credentials},
    config::AuthMode,
    principal::{Method, Principal, Profile},
    quota::{ConnectionPermit, Quota},
};
