//! Prints exchanges and bindings.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidemill_cli_common::{
    connect::failed,
    error::CliError,
    table::{self, Output, Row},
};
use tidemill_client::{ErrorCode, Exchanges, v1};
use tidemill_types::{exchange::Binding, text::escape};

use crate::declared_name::{self, DeclaredName};

const HEADS: [&str; 4] = ["NAME", "TYPE", "BINDINGS", "ALTERNATE"];
const BINDING_HEADS: [&str; 4] = ["EXCHANGE", "DESTINATION", "KEY", "HEADERS"];

/// A binding, and the owner of its claim.
pub(super) type Listed = (Binding, Option<String>);

pub(super) fn decoded(message: v1::Binding) -> Result<Binding, CliError> {
    Binding::try_from(message).map_err(|e| {
        CliError::new("read a binding", e.to_string(), ErrorCode::Unsupported).help("use a newer tidemill")
    })
}

/// The bindings of `source`, or of all exchanges if it is empty.
pub(super) async fn fetch_bindings(
    exchanges: &Exchanges,
    source: String,
    destination: Option<v1::Destination>,
) -> Result<Vec<Listed>, CliError> {
    let request = v1::ListBindingsRequest { source, destination, ..Default::default() };
    let mut all = Vec::new();
    for listed in exchanges.bindings(request).await.map_err(|e| failed(&e))? {
        all.push((decoded(listed.binding.unwrap_or_default())?, listed.claim.map(|claim| claim.owner)));
    }
    Ok(all)
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

fn declared(exchange: &v1::Exchange) -> Option<DeclaredName> {
    DeclaredName::of(&exchange.name, |key| exchange.config.as_ref()?.settings.get(key))
}

/// The exchange with this stored name, or else with this declared one.
pub(super) async fn find(exchanges: &Exchanges, name: &str) -> Result<v1::Exchange, CliError> {
    let error = match exchanges.describe(name).await {
        Err(error) if error.code.is_some_and(|code| !code.retryable()) => error,
        described => return described.map_err(|e| failed(&e)),
    };
    if let Some(stored) = declared_name::alternative(name)
        && let Ok(exchange) = exchanges.describe(&stored).await
    {
        return Ok(exchange);
    }
    // The list only improves the help of an error.
    let all = exchanges.list().await.unwrap_or_default();
    Err(declared_name::not_found(name, &error, all.iter().filter_map(declared)))
}

fn row(exchange: &v1::Exchange) -> Row {
    let config = exchange.config.clone().unwrap_or_default();
    let owner = exchange.claim.as_ref().map(|claim| claim.owner.as_str());
    let declared = declared(exchange);
    let mut row = Row {
        name: exchange.name.clone(),
        columns: vec![
            exchange.name.clone(),
            config.kind.clone(),
            exchange.bindings.to_string(),
            or_dash(&config.alternate),
        ],
        wide: vec![
            config.internal.to_string(),
            or_dash(owner.unwrap_or_default()),
            or_dash(&declared.as_ref().map(DeclaredName::text).unwrap_or_default()),
        ],
        json: json!({
            "name": exchange.name,
            "type": config.kind,
            "alternate": (!config.alternate.is_empty()).then_some(&config.alternate),
            "delayHeader": (!config.delay_header.is_empty()).then_some(&config.delay_header),
            "internal": config.internal,
            "autoDelete": config.auto_delete,
            "settings": config.settings.iter().collect::<BTreeMap<_, _>>(),
            "bindingCount": exchange.bindings,
            "claimedBy": owner,
        }),
    };
    if let Some(declared) = declared {
        declared.add_to(&mut row.json);
    }
    row
}

pub(super) fn binding_json(binding: &Binding) -> Value {
    json!({
        "exchange": binding.source.as_str(),
        "destinationKind": binding.destination.kind(),
        "destination": binding.destination.name(),
        "key": binding.key,
        "headers": Some(binding.filter.to_string()).filter(|text| !text.is_empty()),
        "arguments": binding.arguments.iter().collect::<BTreeMap<_, _>>(),
    })
}

fn binding_row((binding, owner): &Listed) -> Row {
    let mut json = binding_json(binding);
    json["claimedBy"] = json!(owner);
    Row {
        name: binding.to_string(),
        columns: vec![
            binding.source.to_string(),
            binding.destination.to_string(),
            or_dash(&binding.key),
            or_dash(&binding.filter.to_string()),
        ],
        wide: vec![or_dash(owner.as_deref().unwrap_or_default())],
        json,
    }
}

/// Prints an exchange that was created or changed.
pub(super) fn definition(form: Output, exchange: &v1::Exchange) -> Result<(), CliError> {
    let row = row(exchange);
    table::object(form, &row.name, &table::columns(&HEADS, vec![row.columns]), &row.json)
}

/// A search shows the wide table, which has the declared names.
pub(super) fn list(
    mut form: Output,
    mut exchanges: Vec<v1::Exchange>,
    search: Option<&str>,
) -> Result<(), CliError> {
    if let Some(search) = search.map(str::to_lowercase) {
        exchanges.retain(|exchange| {
            exchange.name.to_lowercase().contains(&search)
                || declared(exchange).is_some_and(|name| name.contains(&search))
        });
        form = if form == Output::Table { Output::Wide } else { form };
    }
    let mut wide_heads = vec!["INTERNAL", "CLAIMED-BY"];
    wide_heads.extend(exchanges.iter().find_map(declared).map(|_| declared_name::HEAD));
    table::print(form, &HEADS, &wide_heads, exchanges.iter().map(row).collect())
}

pub(super) fn bindings(form: Output, bindings: &[Listed]) -> Result<(), CliError> {
    table::print(form, &BINDING_HEADS, &["CLAIMED-BY"], bindings.iter().map(binding_row).collect())
}

/// Prints an exchange with its outgoing bindings.
pub(crate) async fn describe(
    exchanges: &Exchanges,
    form: Output,
    exchange: &v1::Exchange,
) -> Result<(), CliError> {
    let config = exchange.config.clone().unwrap_or_default();
    let lines = [
        ("name", exchange.name.clone()),
        ("type", config.kind),
        ("alternate", or_dash(&config.alternate)),
        ("delay header", or_dash(&config.delay_header)),
        ("internal", config.internal.to_string()),
        ("auto-delete", config.auto_delete.to_string()),
        ("claimed by", or_dash(exchange.claim.as_ref().map_or("", |claim| claim.owner.as_str()))),
        ("bindings", exchange.bindings.to_string()),
    ];
    let mut text: String =
        lines.iter().map(|(label, value)| format!("{label}: {}\n", escape(value))).collect();
    if let Some(declared) = declared(exchange) {
        text.push_str(&format!("declared as: {}\n", escape(&declared.text())));
    }
    let bindings = fetch_bindings(exchanges, exchange.name.clone(), None).await?;
    let (columns, values): (Vec<_>, Vec<_>) =
        bindings.iter().map(binding_row).map(|row| (row.columns, row.json)).unzip();
    if !columns.is_empty() {
        text.push_str(&format!("\n{}", table::columns(&BINDING_HEADS, columns)));
    }
    let mut value = row(exchange).json;
    value["bindings"] = Value::Array(values);
    table::object(form, &exchange.name, &text, &value)
}
