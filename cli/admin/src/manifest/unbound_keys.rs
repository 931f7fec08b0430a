//! Warns of the queues whose dead-letter exchange routes their dead letters nowhere.

use std::sync::Arc;

use tidemill_cli_common::{connect::failed, error::CliError};
use tidemill_client::{Client, ClientError, ErrorCode, v1};
use tidemill_crd::Exchange;
use tidemill_routing::{DeadLetterRoute, RoutingTable};
use tidemill_types::{
    Version,
    exchange::{
        Binding, BindingRecord, Destination, ExchangeConfig, ExchangeKind, ExchangeName, ExchangeRecord,
    },
    meta::RoutingEvent,
};

use super::{
    groups,
    read::{Manifest, Object},
};

/// Bindings that a broker examines for one response.
const PAGE: u32 = 10_000;

fn add(table: &mut RoutingTable, name: &str, kind: ExchangeKind, alternate: &str) {
    let Ok(name) = ExchangeName::new(name) else { return };
    let config =
        ExchangeConfig { kind, alternate: ExchangeName::new(alternate).ok(), ..ExchangeConfig::default() };
    let record = ExchangeRecord { name, version: Version(1), config, claim: None, created_ms: 0 };
    table.apply(&RoutingEvent::Exchange(Arc::new(record)));
}

/// Adds the exchange of a manifest, without its bindings.
pub fn add_exchange(table: &mut RoutingTable, exchange: &Exchange) {
    let spec = &exchange.spec;
    add(table, exchange.exchange_name(), spec.type_.kind(), spec.alternate.as_deref().unwrap_or_default());
}

/// Adds a binding without a claim.
pub fn add_binding(table: &mut RoutingTable, binding: Binding) {
    table.apply(&RoutingEvent::Binding(BindingRecord { binding: Arc::new(binding), claim: None }));
}

/// The start of the warning about a route that does not work.
pub fn dropped(route: &DeadLetterRoute<'_>) -> String {
    let keys = route.key.map_or_else(|| "their own keys".to_owned(), |key| format!("the key {key}"));
    match route.exchange {
        "" => format!("the default exchange drops dead letters with {keys}"),
        name => format!("exchange {name} drops dead letters with {keys}"),
    }
}

/// The routes of the cluster together with those of the manifests, and the queues of the cluster.
async fn routes(
    client: &Client,
    manifests: &[Manifest],
) -> Result<(RoutingTable, Vec<v1::Queue>), ClientError> {
    let (exchanges, mut table) = (client.exchanges(), RoutingTable::default());
    for exchange in exchanges.list().await? {
        let config = exchange.config.unwrap_or_default();
        // A kind that only a newer broker knows may route anything.
        let kind = ExchangeKind::parse(&config.kind).unwrap_or(ExchangeKind::Fanout);
        add(&mut table, &exchange.name, kind, &config.alternate);
    }
    for manifest in manifests {
        if let Object::Exchange(exchange) = &manifest.object {
            add_exchange(&mut table, exchange);
        }
    }
    let stored = exchanges.bindings(v1::ListBindingsRequest { limit: PAGE, ..Default::default() }).await?;
    let stored = stored.into_iter().filter_map(|listed| Binding::try_from(listed.binding?).ok());
    let desired =
        manifests.iter().filter_map(Manifest::desired_bindings).flat_map(|desired| desired.bindings);
    stored.chain(desired).for_each(|binding| add_binding(&mut table, binding));
    Ok((table, client.queues().list().await?))
}

/// It needs no grant: without one, it checks nothing.
pub(super) async fn warn(client: &Client, manifests: &[Manifest]) -> Result<(), CliError> {
    let mut senders = Vec::new();
    for manifest in manifests.iter().filter(|manifest| !manifest.unmanaged_export) {
        if let Object::Group(queue) = &manifest.object
            && let Some(delivery) = &queue.spec.delivery
            && let Some(exchange) = &delivery.dead_letter_exchange
            // With their own keys, the default exchange can reach any queue.
            && (!exchange.is_empty() || delivery.dead_letter_routing_key.is_some())
        {
            senders.push((manifest, exchange, delivery));
        }
    }
    if senders.is_empty() {
        return Ok(());
    }
    let (table, queues) = match routes(client, manifests).await {
        Err(ClientError { code: Some(ErrorCode::PermissionDenied), .. }) => return Ok(()),
        found => found.map_err(|e| failed(&e))?,
    };
    let mut names = groups::names(manifests);
    names.extend(queues.iter().map(|queue| queue.name.as_str()));
    for (manifest, exchange, delivery) in senders {
        let route = DeadLetterRoute {
            table: &table,
            exchange,
            key: delivery.dead_letter_routing_key.as_deref(),
            namespace: delivery.dead_letter_virtual_host.as_deref().unwrap_or_default(),
            exists: &|to: &Destination| !exchange.is_empty() || names.contains(to.name()),
        };
        if !route.works() {
            manifest.warn([format!("{}, because nothing routes them", dropped(&route))]);
        }
    }
    Ok(())
}
