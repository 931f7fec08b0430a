//! The Kafka listeners, and how the listener layer treats their clients.

use std::{sync::Arc, time::Duration};

use futures::FutureExt;
use tidemill_broker_core::{
    AuthMode, BrokerConfig, Front, ListenerName,
    listener::{Authentication, Listener, OnAbort, Policy, QuotaPolicy, Traffic, Transport},
};
use tidemill_kafka_wire::ApiKey;
use tidemill_runtime::net::{self, tls::Protocol};

use crate::{call::Settings, connection, metrics::ListenerMetrics, turn_away::Warnings};

/// Maximum number of open connections of one listener. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 10_000;
/// All that a connection may send before it has authenticated, in bytes.
const MAX_LOGIN_BYTES: usize = 64 << 10;
/// How long a new connection waits for the broker to publish its addresses.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Kafka's usual port.
pub const DEFAULT_PORT: u16 = 9092;

/// Serves the Kafka protocol on `socket`. Clients are given each broker's `kafka-advertise`.
#[must_use]
pub fn front(socket: net::Listener, config: &BrokerConfig) -> Front {
    named(socket, ListenerName::ADVERTISED, config)
}

/// As [`front`], with each broker's `kafka-external-advertise`.
#[must_use]
pub fn external_front(socket: net::Listener, config: &BrokerConfig) -> Front {
    named(socket, ListenerName::ADVERTISED_EXTERNAL, config)
}

fn named(socket: net::Listener, name: ListenerName, config: &BrokerConfig) -> Front {
    let (member, auto_create_topics) = (config.name.clone(), config.kafka_auto_create_topics);
    let auth = config.auth;
    let takes_passwords = config.auth_passwords_without_tls.iter().any(|listener| listener == name.0);
    let transport = Transport {
        tls: Protocol::Kafka { plaintext: auth != AuthMode::Required || takes_passwords },
        unauthenticated_bytes: MAX_LOGIN_BYTES,
        await_advertised: Some(STARTUP_TIMEOUT),
        max_unsent_bytes: None,
        on_abort: OnAbort::Close,
    };
    Front::new(name.0, move |context| {
        let listener = Listener::new(policy(name), &context);
        let metrics = ListenerMetrics::register(&context.metrics, &member, name, listener.connections());
        let operations =
            ApiKey::ALL.iter().map(|api| (*api, listener.operation(&format!("{api:?}")))).collect();
        let warnings = Warnings::default();
        let settings = Arc::new(Settings { auto_create_topics, auth, operations, metrics, warnings });
        let slot = context.slot;
        listener.serve(socket, transport, move |session, socket| {
            connection::serve(session, socket, settings.clone(), slot.clone()).boxed()
        })
    })
}

fn policy(name: ListenerName) -> Policy {
    let operation = |api: &ApiKey| {
        let (writes, reads) = (*api == ApiKey::Produce, matches!(api, ApiKey::Fetch | ApiKey::ShareFetch));
        (format!("{api:?}"), Traffic { streams: false, writes, reads })
    };
    Policy {
        name,
        max_connections: MAX_CONNECTIONS,
        authentication: Authentication::PerConnection,
        quota: QuotaPolicy::Delay,
        operations: ApiKey::ALL.iter().map(operation).collect(),
    }
}
