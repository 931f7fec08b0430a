//! Accepts the connections of one listener.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use tidemill_broker_core::{AuthMode, BrokerConfig, Front, FrontContext, Listener};
use tidemill_kafka_wire::ApiKey;
use tidemill_runtime::net::{self, tls::Protocol};
use tokio::task::JoinSet;

use crate::{call::Settings, connection, metrics::ListenerMetrics, share_sessions};

/// Maximum number of open connections of one listener. Further clients wait in the backlog.
const MAX_CONNECTIONS: usize = 10_000;
/// Pause after a failed accept, which usually means that the process has no file descriptors left.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);

/// Kafka's usual port.
pub const DEFAULT_PORT: u16 = 9092;

/// Serves the Kafka protocol on `socket`. Clients are given each broker's `kafka-advertise`.
#[must_use]
pub fn front(socket: net::Listener, config: &BrokerConfig) -> Front {
    named(socket, Listener::ADVERTISED, config)
}

/// As [`front`], with each broker's `kafka-external-advertise`.
#[must_use]
pub fn external_front(socket: net::Listener, config: &BrokerConfig) -> Front {
    named(socket, Listener::ADVERTISED_EXTERNAL, config)
}

fn named(socket: net::Listener, listener: Listener, config: &BrokerConfig) -> Front {
    let (member, auto_create_topics) = (config.name.clone(), config.kafka_auto_create_topics);
    let auth = config.auth;
    let socket = socket.with_tls(Protocol::Kafka { plaintext: auth != AuthMode::Required });
    Front::new(listener.0, move |context| {
        let metrics = ListenerMetrics::register(&context.metrics, &member, listener);
        let share_budget = share_sessions::budget();
        let operations = ApiKey::ALL.iter().map(|api| (*api, format!("{api:?}").into())).collect();
        let settings = Settings { listener, auto_create_topics, auth, operations, metrics, share_budget };
        serve(socket, Arc::new(settings), context)
    })
}

async fn serve(socket: net::Listener, settings: Arc<Settings>, context: FrontContext) {
    let mut incoming = socket.incoming();
    // Dropping the set ends the connections.
    let mut connections = JoinSet::new();
    loop {
        settings.metrics.connections.set(connections.len().try_into().unwrap_or(i64::MAX));
        tokio::select! {
            () = context.tokens.close_server.cancelled() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "a Kafka connection failed");
                }
            }
            accepted = incoming.next(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Some(Ok(socket)) => drop(connections.spawn(connection::serve(socket, settings.clone(), context.clone()))),
                Some(Err(error)) => {
                    tracing::warn!(%error, "cannot accept a Kafka connection");
                    tokio::time::sleep(ACCEPT_DELAY).await;
                }
                None => break,
            },
        }
    }
    drop(incoming);
    while connections.join_next().await.is_some() {}
}
