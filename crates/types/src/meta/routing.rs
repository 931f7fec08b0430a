//! Changes to exchanges and bindings, and what a watch reports about them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Adoption;
use crate::{
    Claim, Version,
    exchange::{Binding, BindingRecord, Destination, ExchangeConfig, ExchangeName, ExchangeRecord},
    policy::{HostChange, VirtualHostRecord},
};

/// One change to exchanges or bindings. It is applied completely or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoutingChange {
    /// Creates an exchange. An existing one stays as it is.
    DeclareExchange {
        /// Its name.
        name: ExchangeName,
        /// Its configuration.
        config: ExchangeConfig,
    },
    /// Creates or updates an exchange to match its desired state.
    ApplyExchange {
        /// Its name.
        name: ExchangeName,
        /// The complete configuration.
        config: ExchangeConfig,
        /// The requester's claim on the exchange.
        claim: Option<Claim>,
        /// The adoption policy for an existing, unclaimed exchange.
        adoption: Adoption,
        /// If given, the exchange must have this version. 0 means that it must not exist.
        version: Option<Version>,
    },
    /// Deletes an exchange with its incoming and outgoing bindings, if it exists.
    DeleteExchange {
        /// Its name.
        name: ExchangeName,
        /// The UID that must hold its claim. With `None`, it must be unclaimed.
        uid: Option<String>,
        /// Fail if it has outgoing bindings.
        if_unused: bool,
    },
    /// Releases the claim on an exchange, if this UID holds it.
    ReleaseExchange {
        /// Its name.
        name: ExchangeName,
        /// The holder's UID.
        uid: String,
    },
    /// Adds a binding, unless it exists.
    Bind {
        /// The binding.
        binding: Arc<Binding>,
        /// An existing, unclaimed binding to remove in the same step.
        replaces: Option<Arc<Binding>>,
    },
    /// Removes an unclaimed binding, if it exists.
    Unbind(Arc<Binding>),
    /// Adds or claims these bindings, and removes the others that the claim holds on their destination.
    ApplyBindings {
        /// The destination of all of them.
        destination: Destination,
        /// The requester's claim.
        claim: Claim,
        /// At most 1 000 bindings.
        bindings: Vec<Arc<Binding>>,
    },
    /// Releases the claims that this UID holds on the bindings to a destination. The bindings stay.
    ReleaseBindings {
        /// The destination.
        destination: Destination,
        /// The holder's UID.
        uid: String,
    },
    /// [`Self::Bind`] to a queue, if that still has the first topic for which the binding was authorized.
    BindQueue {
        /// The binding.
        binding: Arc<Binding>,
        /// An existing, unclaimed binding to remove in the same step.
        replaces: Option<Arc<Binding>>,
        /// The name of that topic.
        topic: String,
    },
    /// [`Self::ApplyBindings`] to a queue, under the condition of [`Self::BindQueue`].
    ApplyQueueBindings {
        /// The destination of all of them.
        destination: Destination,
        /// The requester's claim.
        claim: Claim,
        /// At most 1 000 bindings.
        bindings: Vec<Arc<Binding>>,
        /// The name of the queue's first topic.
        topic: String,
    },
    /// Changes a virtual host or one of its policies. Requires feature level 16.
    VirtualHost(Box<HostChange>),
}

/// The effect of a [`RoutingChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoutingDone {
    /// The exchange or binding was created.
    Created,
    /// A configuration, a claim or a set of bindings changed.
    Changed,
    /// The exchange or binding was removed.
    Deleted,
    /// There was nothing to do.
    Unchanged,
}

/// One changed exchange or binding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoutingEvent {
    /// New or changed exchange.
    Exchange(Arc<ExchangeRecord>),
    /// An exchange was removed with its outgoing bindings, which have no events of their own.
    ExchangeRemoved(ExchangeName),
    /// New binding, or a changed claim on one.
    Binding(BindingRecord),
    /// A binding was removed.
    BindingRemoved(Arc<Binding>),
    /// A command changed nothing. With this event, watchers reach its revision at once.
    Unchanged,
    /// New or changed virtual host, with all of its policies. From feature level 16.
    VirtualHost(Arc<VirtualHostRecord>),
    /// The virtual host with this name is no longer stored.
    VirtualHostRemoved(String),
}
