//! The fronts of a broker other than gRPC: its listeners, and the loops of mirrors.

use std::net::SocketAddr;

use tidemill_broker::{BrokerConfig, Front};
use tidemill_cli_common::error::{CliError, start_failed};
use tidemill_runtime::net::{self, Listener};
use tidemill_types::ErrorCode;

/// Binds the listeners that `config` enables, and replaces a port 0 in it with the port that was bound.
pub(super) async fn bind(config: &mut BrokerConfig) -> Result<Vec<Front>, CliError> {
    let mut fronts = vec![tidemill_mirror::front(config)];
    match listen("SQS", &mut config.sqs_listen).await {
        Err(_) if config.sqs_optional => {
            let address = config.sqs_listen.take();
            tracing::warn!(?address, "cannot bind the SQS listener; starting without it");
        }
        listener => fronts.extend(listener?.map(|listener| tidemill_sqs::front(listener, config))),
    }
    match listen("Kafka", &mut config.kafka_listen).await {
        Err(_) if config.kafka_optional => {
            let address = config.kafka_listen.take();
            tracing::warn!(?address, "cannot bind the Kafka listener; starting without it");
        }
        listener => fronts.extend(listener?.map(|listener| tidemill_kafka::front(listener, config))),
    }
    let external = listen("Kafka, external", &mut config.kafka_external_listen).await?;
    fronts.extend(external.map(|listener| tidemill_kafka::external_front(listener, config)));
    match listen("AMQP", &mut config.amqp_listen).await {
        Err(_) if config.amqp_optional => {
            let address = config.amqp_listen.take();
            tracing::warn!(?address, "cannot bind the AMQP listener; starting without it");
        }
        listener => fronts.extend(listener?.map(|listener| tidemill_amqp::front(listener, config))),
    }
    match listen("AMQP management", &mut config.amqp_management_listen).await {
        Err(_) if config.amqp_management_optional => {
            let address = config.amqp_management_listen.take();
            tracing::warn!(?address, "cannot bind the listener of the management API; starting without it");
        }
        listener => {
            fronts.extend(listener?.map(|listener| tidemill_amqp::management_front(listener, config)));
        }
    }
    match listen("schema registry", &mut config.schema_registry_listen).await {
        Err(_) if config.schema_registry_optional => {
            let address = config.schema_registry_listen.take();
            tracing::warn!(?address, "cannot bind the listener of the schema registry; starting without it");
        }
        listener => fronts.extend(listener?.map(tidemill_registry::front)),
    }
    Ok(fronts)
}

async fn listen(protocol: &str, address: &mut Option<SocketAddr>) -> Result<Option<Listener>, CliError> {
    let Some(address) = address else { return Ok(None) };
    let listener = net::bind(protocol, *address)
        .await
        .map_err(|e| start_failed("broker", &e.to_string(), ErrorCode::InvalidArgument))?;
    *address = listener.local_addr();
    tracing::info!(protocol, %address, "listening");
    Ok(Some(listener))
}
