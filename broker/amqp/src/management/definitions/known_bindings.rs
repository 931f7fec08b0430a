//! Finds the bindings of a file that exist. JSON cannot carry every type of argument or the filters of other protocols, so
//! binding again what an export shows could add a second binding with another meaning.

use std::collections::HashMap;

use tidemill_amqp_wire::Table;
use tidemill_broker_core::{
    Deadline,
    api::exchanges::{BindingQuery, Destination, ExchangeKind},
};

use super::{export::exported_arguments, file::BindingEntry};
use crate::management::{Call, TIMEOUT, bindings::canonical_arguments, error::Result, json::to_table};

/// Whether each binding of the file exists.
pub(super) struct KnownBindings(HashMap<String, bool>);

/// The ends are stored names, which have no spaces.
fn identity(source: &str, is_to_exchange: bool, destination: &str, key: &str, arguments: &Table) -> String {
    format!("{source} {is_to_exchange} {destination} {key:?} {}", canonical_arguments(arguments))
}

fn identity_of(entry: &BindingEntry) -> String {
    let spec = entry.spec();
    identity(
        &entry.stored_source(),
        !entry.is_to_queue,
        &entry.stored_destination(),
        spec.key,
        spec.arguments,
    )
}

impl KnownBindings {
    pub(super) async fn read(call: Call<'_>, entries: &[BindingEntry]) -> Result<Self> {
        let mut known: HashMap<String, bool> =
            entries.iter().map(|entry| (identity_of(entry), false)).collect();
        let exchanges = call.broker.exchanges();
        let mut query = BindingQuery::default();
        while !known.is_empty() {
            let ctx = call.ctx.with_deadline(Deadline::within(TIMEOUT));
            let page = exchanges.list_bindings(&ctx, query.clone()).await?;
            for binding in page.bindings.iter().map(|record| &record.binding) {
                let source = binding.source.as_str();
                let kind = exchanges.find_exchange(&ctx, source).map(|exchange| exchange.config.kind);
                let exported = exported_arguments(binding, kind == Some(ExchangeKind::Headers));
                let Some(arguments) = exported.ok().and_then(|json| to_table(json.as_object()?)) else {
                    continue;
                };
                let is_to_exchange = matches!(binding.destination, Destination::Exchange(_));
                let identity =
                    identity(source, is_to_exchange, binding.destination.name(), &binding.key, &arguments);
                if let Some(exists) = known.get_mut(&identity) {
                    *exists = true;
                }
            }
            if page.next_page_token.is_empty() {
                break;
            }
            query.page_token = page.next_page_token;
        }
        Ok(Self(known))
    }

    pub(super) fn contains(&self, entry: &BindingEntry) -> bool {
        self.0.get(&identity_of(entry)) == Some(&true)
    }
}
