//! Lists, declares and deletes exchanges.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use serde_json::Value;
use tidemill_amqp_wire::{
    ReplyCode,
    methods::{ExchangeDeclare, ExchangeDelete},
};
use tidemill_broker_core::api::exchanges::ExchangeInfo;
use tidemill_types::Subcode;

use super::{
    Call, covers,
    definitions::exchange_definition,
    error::Result,
    input::Input,
    paging::{Page, Paging},
    reply::Reply,
    route::Route,
    stopped,
};
use crate::{
    VirtualHost,
    arguments::{BUILT_IN_EXCHANGES, built_in_exchange, declared_exchange},
    exceptions::exchange_exception,
};

const ONE: &[&str] = &["exchanges/{vhost}/{name}"];

pub(super) const ROUTES: &[Route] = &[
    Route::list("ListExchanges", &["exchanges", "exchanges/{vhost}"], |call, input| {
        Box::pin(list(call, input))
    }),
    Route::get("GetExchange", ONE, |call, input| Box::pin(one(call, input))),
    Route::put("PutExchange", ONE, |call, input| Box::pin(put(call, input))),
    Route::delete("DeleteExchange", ONE, |call, input| Box::pin(delete(call, input))),
];

/// What only a stored exchange can have.
#[derive(Default)]
struct Status {
    /// The name of its policy.
    policy: Option<String>,
    /// Why its alternate is stopped.
    stopped: Option<String>,
}

type Listed = (VirtualHost, ExchangeDeclare, Status);

fn listed(exchange: ExchangeInfo) -> Listed {
    let (vhost, method) = declared_exchange(&exchange.record);
    (
        vhost,
        method,
        Status { policy: exchange.policies.policy, stopped: stopped::reason(exchange.alternate_owner) },
    )
}

fn name(exchange: &Listed) -> &str {
    &exchange.1.exchange
}

/// The exchange that a segment of a path names. The default exchange's own name is empty.
pub(super) fn named(segment: &str) -> &str {
    if segment == "amq.default" { "" } else { segment }
}

fn default_exchange() -> ExchangeDeclare {
    ExchangeDeclare { kind: "direct".to_owned(), durable: true, ..ExchangeDeclare::default() }
}

fn render((vhost, method, status): &Listed) -> Value {
    let mut exchange = exchange_definition(vhost, method);
    if let Some(policy) = &status.policy {
        exchange["policy"] = policy.as_str().into();
    }
    stopped::mark(exchange, "alternate_stopped", status.stopped.as_deref())
}

/// The default and built-in exchanges are listed whether they are stored or not.
async fn list(call: Call<'_>, input: Input) -> Result<Reply> {
    let (paging, selected) = (Paging::parse(&input.query)?, input.selected());
    let stored = call.broker.exchanges().list_exchanges(call.ctx).await?;
    let declared = stored.into_iter().map(listed);
    let mut exchanges: Vec<Listed> = declared.filter(|(own, ..)| covers(selected.as_ref(), own)).collect();
    let mut vhosts: BTreeSet<String> = exchanges.iter().map(|(own, ..)| own.name().to_owned()).collect();
    vhosts.insert(input.vhost().name().to_owned());
    for own in &vhosts {
        let built_in = BUILT_IN_EXCHANGES.iter().filter_map(|(name, _)| built_in_exchange(name));
        exchanges.extend(
            built_in
                .chain([default_exchange()])
                .map(|method| (VirtualHost::new(own), method, Status::default())),
        );
    }
    exchanges.sort_by(|a, b| (a.0.name(), name(a)).cmp(&(b.0.name(), name(b))));
    exchanges.dedup_by(|a, b| a.0 == b.0 && name(a) == name(b));
    Page::select(paging.as_ref(), &mut exchanges, name)?.reply(exchanges.iter().map(render))
}

async fn find(call: Call<'_>, input: &Input) -> Result<Listed> {
    let (vhost, name) = (input.vhost(), named(input.path("name")));
    if name.is_empty() {
        call.ctx.require_namespace(vhost.namespace())?;
        return Ok((vhost, default_exchange(), Status::default()));
    }
    let described = call.broker.exchanges().describe_exchange(call.ctx, &vhost.exchange(name)).await;
    match (described, built_in_exchange(name)) {
        (Ok(exchange), _) => Ok(listed(exchange)),
        (Err(error), Some(built_in)) if error.has_subcode(Subcode::UNKNOWN_EXCHANGE) => {
            Ok((vhost, built_in, Status::default()))
        }
        (Err(error), _) => Err(exchange_exception(&error, &vhost, name).into()),
    }
}

async fn one(call: Call<'_>, input: Input) -> Result<Reply> {
    Ok(render(&find(call, &input).await?).into())
}

async fn put(call: Call<'_>, input: Input) -> Result<Reply> {
    let fields = input.fields();
    let method = ExchangeDeclare {
        exchange: named(input.path("name")).to_owned(),
        kind: fields.optional_text("type")?.unwrap_or("direct").to_owned(),
        durable: fields.flag("durable", false)?,
        auto_delete: fields.flag("auto_delete", false)?,
        internal: fields.flag("internal", false)?,
        arguments: fields.table("arguments")?,
        ..ExchangeDeclare::default()
    };
    if stopped::is_marked(&input.body, "alternate_stopped") && is_stored_as(call, &input, &method).await? {
        return Ok(Reply::no_content());
    }
    let vhost = input.vhost();
    match call.topology(&vhost).declare_exchange(&method).await {
        // An exchange of another protocol can have options that no declaration expresses.
        Err(error)
            if error.code == ReplyCode::PreconditionFailed
                && is_stored_as(call, &input, &method).await == Ok(true) =>
        {
            Ok(Reply::no_content())
        }
        declared => Ok(Reply::stored(declared?)),
    }
}

/// Whether the exchange exists and is shown as `method`.
async fn is_stored_as(call: Call<'_>, input: &Input, method: &ExchangeDeclare) -> Result<bool> {
    let definition = |method: &ExchangeDeclare| exchange_definition(&input.vhost(), method);
    match find(call, input).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(false),
        found => Ok(definition(&found?.1) == definition(method)),
    }
}

async fn delete(call: Call<'_>, input: Input) -> Result<Reply> {
    let (exchange, if_unused) = (named(input.path("name")).to_owned(), input.switch("if-unused")?);
    // Unlike in AMQP, a missing exchange is an error.
    find(call, &input).await?;
    let method = ExchangeDelete { exchange, if_unused, ..ExchangeDelete::default() };
    call.topology(&input.vhost()).delete_exchange(&method).await?;
    Ok(Reply::no_content())
}
