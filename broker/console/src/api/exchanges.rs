//! Exchanges, their bindings, and where a message would go.

use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{
        Header,
        exchanges::{Binding, BindingQuery, Destination, ExchangeInfo, ExchangeName},
    },
    names::group_name,
    quoted,
};
use tidemill_proto::v1;
use tidemill_types::user::Permission;

use super::{
    Call, Reply,
    names::{self, Names},
    render,
};

/// The most bindings, destinations or steps that a page shows in one list.
const SHOWN: u16 = 200;

fn row(call: &Call<'_>, names: &mut Names, exchange: &ExchangeInfo) -> Reply {
    let config = &exchange.record.config;
    for name in std::iter::once(&exchange.record.name).chain(&config.alternate) {
        names.add_exchange(call, name.as_str());
    }
    let mut row = render::message(&v1::Exchange::from(exchange))?;
    row["warnings"] = json!(tidemill_types::unenforced::warnings(&config.settings));
    Ok(row)
}

/// Adds the filter as text to the row of a binding.
fn with_filter(call: &Call<'_>, names: &mut Names, binding: &Binding, mut row: Value) -> Value {
    names.add_binding(call, binding);
    row["filterText"] = json!(binding.filter.to_string());
    row
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.exchanges().list_exchanges(&call.ctx).await?;
    let (exchanges, total) = call.page_with_aliases(
        all,
        |exchange| exchange.record.name.as_str(),
        |exchange| names::of_exchange(&exchange.record).map(|declared| declared.name),
    )?;
    let mut names = Names::default();
    let rows = exchanges.iter().map(|exchange| row(call, &mut names, exchange)).collect::<Reply>()?;
    Ok(names.attach_to(json!({ "rows": rows, "total": total })))
}

/// Adds the first bindings that `query` selects to `reply`.
async fn with_bindings(call: &Call<'_>, mut names: Names, query: BindingQuery, mut reply: Value) -> Reply {
    let query = BindingQuery { limit: SHOWN.into(), ..query };
    let page = call.broker.exchanges().list_bindings(&call.ctx, query).await?;
    let mut rows = Vec::new();
    for record in &page.bindings {
        let row = render::message(&v1::ListedBinding::from(record))?;
        rows.push(with_filter(call, &mut names, &record.binding, row));
    }
    reply["rows"] = Value::Array(rows);
    reply["more"] = json!(!page.next_page_token.is_empty());
    Ok(names.attach_to(reply))
}

pub(super) async fn bindings_of_queue(call: &Call<'_>) -> Reply {
    call.ctx.require_queue(Permission::Describe, call.text("name"))?;
    let destination = Some(Destination::Queue(group_name(call.text("name"))?));
    with_bindings(call, Names::default(), BindingQuery { destination, ..BindingQuery::default() }, json!({}))
        .await
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let exchange = call.broker.exchanges().describe_exchange(&call.ctx, call.text("name")).await?;
    let source = Some(exchange.record.name.clone());
    let mut names = Names::default();
    let reply = row(call, &mut names, &exchange)?;
    with_bindings(call, names, BindingQuery { source, ..BindingQuery::default() }, reply).await
}

/// One header from a line of the form.
fn header(line: &str) -> Result<Header, RequestError> {
    let (key, value) =
        line.split_once('=').ok_or_else(|| RequestError::invalid("header", quoted(line), "NAME=VALUE"))?;
    Ok(Header { key: key.to_owned(), value: Some(value.to_owned().into()) })
}

pub(super) async fn route(call: &Call<'_>) -> Reply {
    let lines = call.text("headers").lines().filter(|line| !line.trim().is_empty());
    let headers: Vec<Header> = lines.map(header).collect::<Result<_, _>>()?;
    let (keys, shown) = ([call.text("key").to_owned()], usize::from(SHOWN));
    let explained =
        call.broker.exchanges().explain_route(&call.ctx, call.text("name"), &keys, &headers).await?;
    let mut names = Names::default();
    for visit in explained.visits.iter().take(shown) {
        names.add_exchange(call, visit.exchange.as_str());
    }
    let routes = explained.routes.iter().take(shown).map(|route| {
        let message = v1::Route { binding: Some((&*route.binding).into()), delay_ms: route.delay_ms };
        render::message(&message).map(|row| with_filter(call, &mut names, &route.binding, row))
    });
    let steps = explained.visits.iter().take(shown).map(|visit| {
        let alternate = visit.alternate.as_ref().map(ExchangeName::as_str);
        json!({ "exchange": visit.exchange.as_str(), "matched": visit.matched.len(), "alternate": alternate })
    });
    let (routes, steps) = (routes.collect::<Reply>()?, steps.collect::<Value>());
    Ok(names.attach_to(json!({ "routes": routes, "total": explained.routes.len(), "steps": steps })))
}
