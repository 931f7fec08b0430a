//! The ways in which fronts differ.

use std::time::Duration;

use tidemill_broker_base::access::ListenerName;
use tidemill_runtime::net::tls::Protocol;

use super::Traffic;

/// How a listener treats sessions and requests.
#[derive(Clone, Debug)]
pub struct Policy {
    /// Its name in metrics and in the audit log.
    pub name: ListenerName,
    /// The most sessions that are open at once.
    pub max_connections: usize,
    /// What credentials apply to.
    pub authentication: Authentication,
    /// What happens to a user that is over a quota.
    pub quota: QuotaPolicy,
    /// The operations of its protocol by name. Any other request is counted as `other`.
    pub operations: Vec<(String, Traffic)>,
}

/// What credentials apply to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// The connection logs in, and may log in again as the same user. A refusal is written to the audit log.
    PerConnection,
    /// Each request has its own, so a proxy can send those of several users. The connection counts once for each user.
    PerRequest {
        /// Whether the connection is counted anew when a user's earlier authentication on it has ended.
        recount_after_expiry: bool,
    },
}

/// What happens to a user that is over a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaPolicy {
    /// A request waits for up to one second for all quotas, and is refused if that is not enough.
    Refuse,
    /// As [`Self::Refuse`], for credentials that cover the body. A request waits in
    /// [`Request::await_turn`](super::Request::await_turn) and is charged once its body is verified. Only one that reads is held
    /// back by the quota of bytes out.
    RefuseBeforeBody,
    /// A request waits as long as necessary and is never refused. Its response tells the client how long to pause.
    Delay,
    /// Each message of a request passes a [`MessageMeter`](super::MessageMeter). A stream waits, and a single request is
    /// refused if it would miss its deadline.
    PerMessage,
}

/// How a listener that owns its socket accepts connections.
#[derive(Clone, Copy, Debug)]
pub struct Transport {
    /// The rules for the TLS handshake and for plain text.
    pub tls: Protocol,
    /// How much is read of a connection before it has authenticated.
    pub unauthenticated_bytes: usize,
    /// If set, a new connection waits this long for the broker to advertise its addresses. It is closed if the broker is not
    /// ready.
    pub await_advertised: Option<Duration>,
    /// If set, the kernel buffers about this much that it has not sent. Its default is megabytes, which hides the progress of a
    /// slow reader.
    pub max_unsent_bytes: Option<u32>,
    /// What happens to open connections if the broker stops without waiting for them.
    pub on_abort: OnAbort,
}

/// What happens to open connections if the broker stops without waiting for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnAbort {
    /// They are closed at once.
    Close,
    /// They finish their requests in the background.
    Finish,
}
