//! What all fronts share: accepting connections, limiting them, and admitting their requests.
//!
//! ```text
//! Listener ── accepts ──> Session ── request ──> Request ── admit ──> RequestContext and Meter
//! TLS, connection limit,  users, expiry,         credentials,         what the core's operations take,
//! draining                memory                 quotas, metrics      and what charges the response
//! ```
//!
//! A front describes how it differs from the others in a [`Policy`] and a [`Transport`], and supplies a codec and a
//! translation. [`Request::admit`] is the only source of a [`RequestContext`](crate::RequestContext) that has a principal, so
//! a front cannot reach data without being authenticated, counted and subject to its quota policy.

mod accept;
mod closing;
mod expiry;
mod headers;
pub mod http;
mod memory;
mod messages;
mod meter;
mod operation;
mod policy;
mod renewal;
mod request;
mod session;
mod socket;
#[cfg(test)]
mod tests;
mod window;

pub use self::{
    accept::Listener,
    memory::SessionMemory,
    messages::MessageMeter,
    meter::Meter,
    operation::{Operation, Traffic},
    policy::{Authentication, OnAbort, Policy, QuotaPolicy, Transport},
    renewal::Affinity,
    request::{Admitted, Request},
    session::Session,
    socket::{ClientSocket, Tracked},
};
