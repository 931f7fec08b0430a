//! The fronts of a broker other than gRPC: its listeners, and the loops of mirrors.

use std::net::SocketAddr;

use tidemill_broker::{BrokerConfig, Front};
use tidemill_cli_common::error::{CliError, start_failed};
use tidemill_runtime::net::{self, Listener};
use tidemill_types::ErrorCode;

/// Binds the listeners that `config` enables, and replaces a port 0 in it with the port that was bound.
pub(super) async fn bind(config: &mut BrokerConfig) -> Result<Vec<Front>, CliError> {
    let mut fronts = vec![tidemill_mirror::front(config)];
    let sqs = try_listen("SQS", "SQS listener", &mut config.sqs_listen, config.sqs_optional).await?;
    fronts.extend(sqs.map(|listener| tidemill_sqs::front(listener, config)));
    let kafka =
        try_listen("Kafka", "Kafka listener", &mut config.kafka_listen, config.kafka_optional).await?;
    fronts.extend(kafka.map(|listener| tidemill_kafka::front(listener, config)));
    let external = listen("Kafka, external", &mut config.kafka_external_listen).await?;
    fronts.extend(external.map(|listener| tidemill_kafka::external_front(listener, config)));
    let amqp = try_listen("AMQP", "AMQP listener", &mut config.amqp_listen, config.amqp_optional).await?;
    fronts.extend(amqp.map(|listener| tidemill_amqp::front(listener, config)));
    let (address, optional) = (&mut config.amqp_management_listen, config.amqp_management_optional);
    let api = try_listen("AMQP management", "listener of the management API", address, optional).await?;
    fronts.extend(api.map(|listener| tidemill_amqp::management_front(listener, config)));
    let (address, optional) = (&mut config.schema_registry_listen, config.schema_registry_optional);
    let registry =
        try_listen("schema registry", "listener of the schema registry", address, optional).await?;
    fronts.extend(registry.map(tidemill_registry::front));
    Ok(fronts)
}

/// As [`listen`], but if an `optional` listener cannot be bound, its address is cleared and a warning names it.
async fn try_listen(
    protocol: &str,
    name: &str,
    address: &mut Option<SocketAddr>,
    optional: bool,
) -> Result<Option<Listener>, CliError> {
    let listener = listen(protocol, address).await;
    if listener.is_err() && optional {
        let address = address.take();
        tracing::warn!(?address, "cannot bind the {name}; starting without it");
        return Ok(None);
    }
    listener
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
