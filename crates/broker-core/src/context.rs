//! What the core knows about a request besides its payload.

use std::net::SocketAddr;

use tokio_util::sync::CancellationToken;

use crate::deadline::Deadline;

/// Who sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// A caller on a listener without authentication.
    Anonymous,
}

/// The name of the listener on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listener(pub &'static str);

impl Listener {
    /// The gRPC listener, which clients and other brokers use.
    pub const GRPC: Self = Self("grpc");
    /// The Kafka listener.
    pub const KAFKA: Self = Self("kafka");
    /// A second Kafka listener, for clients that reach the brokers by other addresses.
    pub const KAFKA_EXTERNAL: Self = Self("kafka-external");
}

/// Passed to every operation of the core.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// Who sent the request.
    pub principal: Principal,
    /// Where it arrived.
    pub listener: Listener,
    /// When the caller stops waiting.
    pub deadline: Deadline,
    /// The caller's network address, if known.
    pub remote: Option<SocketAddr>,
    /// Closes the caller's connection when cancelled.
    pub disconnect: Option<CancellationToken>,
    /// Set by a Kubernetes operator. Administrative requests are rejected once another operator has a later epoch.
    pub operator_epoch: Option<u64>,
    /// Another broker forwarded the request, so it is not forwarded again.
    pub forwarded: bool,
}

impl RequestContext {
    /// A request from an unauthenticated client.
    #[must_use]
    pub fn anonymous(listener: Listener, deadline: Deadline) -> Self {
        Self {
            principal: Principal::Anonymous,
            listener,
            deadline,
            remote: None,
            disconnect: None,
            operator_epoch: None,
            forwarded: false,
        }
    }

    /// The same request with another deadline.
    #[must_use]
    pub fn with_deadline(&self, deadline: Deadline) -> Self {
        Self { deadline, ..self.clone() }
    }
}
