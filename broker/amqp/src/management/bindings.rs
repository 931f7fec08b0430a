//! Lists, creates and deletes bindings.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tidemill_amqp_wire::Table;
use tidemill_broker_core::{
    api::exchanges::{Binding, BindingQuery, Destination, ExchangeName, HeaderFilter},
    names::{group_name, is_generated_queue_name},
    quoted,
};
use tidemill_types::{
    Settings, Subcode,
    entry::crc32c,
    user::{Permission, ResourceKind},
};

use super::{
    Call, covers,
    error::{ApiError, Result},
    exchanges::named,
    input::Input,
    json::{JsonList, from_table, to_table},
    queues,
    reply::Reply,
    route::Route,
    stopped,
};
use crate::{
    BindingSpec, BindingTarget, VirtualHost,
    arguments::{binding_arguments, binding_table},
    message::ClientNames,
};

const TO_QUEUE: &str = "bindings/{vhost}/e/{source}/q/{queue}";
const TO_EXCHANGE: &str = "bindings/{vhost}/e/{source}/e/{exchange}";
const LISTS: &[&str] = &[
    "bindings",
    "bindings/{vhost}",
    TO_QUEUE,
    TO_EXCHANGE,
    "queues/{vhost}/{queue}/bindings",
    "exchanges/{vhost}/{source}/bindings/source",
    "exchanges/{vhost}/{exchange}/bindings/destination",
];
const ONE: &[&str] = &[
    "bindings/{vhost}/e/{source}/q/{queue}/{properties_key}",
    "bindings/{vhost}/e/{source}/e/{exchange}/{properties_key}",
];

pub(super) const ROUTES: &[Route] = &[
    Route::list("ListBindings", LISTS, |call, input| Box::pin(list(call, input))),
    Route::post("CreateBinding", &[TO_QUEUE, TO_EXCHANGE], |call, input| Box::pin(create(call, input))),
    Route::get("GetBinding", ONE, |call, input| Box::pin(one(call, input))),
    Route::delete("DeleteBinding", ONE, |call, input| Box::pin(delete(call, input))),
];

const ESCAPED_IN_KEY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED_IN_KEY.remove(b'~');

/// Tells a binding from the others with its source and destination. Terraform stores it, so it must not change. It equals
/// RabbitMQ's, except for the hash of the arguments.
fn properties_key(key: &str, arguments: &Settings) -> String {
    let key = utf8_percent_encode(key, ESCAPED_IN_KEY).to_string().replace("%20", "+");
    let parts: Vec<&[u8]> =
        arguments.iter().flat_map(|(name, value)| [name, "\0", value, "\0"]).map(str::as_bytes).collect();
    match (key.is_empty(), parts.is_empty()) {
        (true, true) => "~".to_owned(),
        (false, true) => key,
        (_, false) => format!("{key}~{}", BASE64_URL_SAFE_NO_PAD.encode(crc32c(&parts).to_be_bytes())),
    }
}

fn render(
    vhost: &VirtualHost,
    source: &str,
    (kind, destination): (&str, &str),
    key: &str,
    arguments: &Settings,
) -> Value {
    json!({
        "vhost": vhost.name(),
        "source": source,
        "destination": destination,
        "destination_type": kind,
        "routing_key": key,
        "arguments": from_table(&binding_table(arguments)),
        "properties_key": properties_key(key, arguments),
    })
}

/// `None` for a binding outside the selected virtual host, and for one that only other protocols can express.
fn describe(call: Call<'_>, selected: Option<&VirtualHost>, binding: &Binding) -> Option<Value> {
    let source = call.broker.exchanges().find_exchange(call.ctx, binding.source.as_str())?;
    let vhost = VirtualHost::of(source.name.as_str(), &source.config.settings);
    let (names, stored) = (call.topology(&vhost), binding.destination.name());
    let is_inside =
        if vhost.prefix().is_empty() { !stored.contains("--") } else { stored.starts_with(vhost.prefix()) };
    let has_own_filter =
        binding.arguments.iter().next().is_none() && binding.filter != HeaderFilter::default();
    if !covers(selected, &vhost) || has_own_filter || !(is_inside || is_generated_queue_name(stored)) {
        return None;
    }
    let (kind, name) = match &binding.destination {
        Destination::Queue(_) => ("queue", names.queue(stored)),
        Destination::Exchange(_) => ("exchange", names.exchange(stored)),
        Destination::Topic(_) => {
            let stream = call.broker.queues().streams().known_stream(call.ctx, stored)?;
            ("queue", vhost.client_name(stored, &stream.settings))
        }
    };
    Some(render(
        &vhost,
        &names.exchange(source.name.as_str()),
        (kind, &name),
        &binding.key,
        &binding.arguments,
    ))
}

/// Calls `visit` for each stored binding that the path selects and the caller may describe.
async fn scan(
    call: Call<'_>,
    input: &Input,
    visit: &mut (dyn FnMut(&Binding, Value) -> Result<()> + Send),
) -> Result<()> {
    let (vhost, selected) = (input.vhost(), input.selected());
    let exchange = |placeholder| match input.path(placeholder) {
        "" => Ok(None),
        name => ExchangeName::new(&vhost.exchange(name))
            .map(Some)
            .map_err(|error| ApiError::bad_request(error.to_string())),
    };
    let destination = match input.path("queue") {
        "" => exchange("exchange")?.map(Destination::Exchange),
        name => Some(match call.topology(&vhost).stream_topic(name).await? {
            Some(topic) => Destination::Topic(topic),
            None => Destination::Queue(group_name(&vhost.queue(name))?),
        }),
    };
    let mut query = BindingQuery { source: exchange("source")?, destination, ..BindingQuery::default() };
    loop {
        let page = match call.broker.exchanges().list_bindings(call.ctx, query.clone()).await {
            Err(error) if error.has_subcode(Subcode::UNKNOWN_EXCHANGE) => return Ok(()),
            page => page?,
        };
        for record in page.bindings {
            if let Some(described) = describe(call, selected.as_ref(), &record.binding) {
                let why = stopped::reason(record.owner);
                visit(&record.binding, stopped::mark(described, "stopped", why.as_deref()))?;
            }
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
        query.page_token = page.next_page_token;
    }
}

/// The list begins with the bindings that the default exchange has to every queue.
async fn list(call: Call<'_>, input: Input) -> Result<Reply> {
    let (source, mut items) = (input.path("source"), JsonList::default());
    let implicit =
        |vhost: &VirtualHost, name: &str| render(vhost, "", ("queue", name), name, &Settings::default());
    match (named(source), input.path("exchange"), input.path("queue")) {
        ("", "", "") => {
            for queue in queues::visible(call, input.selected().as_ref()).await? {
                items.try_push(&implicit(&queue.vhost, queue.name()))?;
            }
        }
        // As in RabbitMQ, the queue need not exist.
        ("", "", name) => items.push(&implicit(&input.vhost(), name)),
        _ => {}
    }
    if named(source) == source {
        scan(call, &input, &mut |_, described| items.try_push(&described)).await?;
    }
    Ok(items.finish().into())
}

async fn find(call: Call<'_>, input: &Input) -> Result<(Binding, Value)> {
    let (key, mut found) = (input.path("properties_key"), None);
    let mut visit = |binding: &Binding, described: Value| {
        if described["properties_key"] == key && found.replace((binding.clone(), described)).is_some() {
            return Err(ApiError::bad_request(
                "several bindings have this properties_key: unbind through AMQP",
            ));
        }
        Ok(())
    };
    scan(call, input, &mut visit).await?;
    found.ok_or_else(|| ApiError::not_found(format!("no binding with the properties_key {}", quoted(key))))
}

async fn one(call: Call<'_>, input: Input) -> Result<Reply> {
    Ok(find(call, &input).await?.1.into())
}

/// The core audits only what needs `manage`, which a change of a binding does not.
fn audit(call: Call<'_>, input: &Input) {
    call.ctx.audit_read(ResourceKind::Exchange, &input.vhost().exchange(input.path("source")));
}

async fn delete(call: Call<'_>, input: Input) -> Result<Reply> {
    let (binding, _) = find(call, &input).await?;
    call.broker.exchanges().unbind(call.ctx, binding).await?;
    audit(call, &input);
    Ok(Reply::no_content())
}

/// The arguments of a binding as JSON, without the differences that storing them removes.
pub(super) fn canonical_arguments(arguments: &Table) -> Value {
    from_table(&binding_table(&binding_arguments(arguments)))
}

/// A binding that is listed with this key and these arguments. It may have types that JSON lacks, or the filter of another
/// protocol, and creating it from its description would then add a second one.
async fn shown_alike(call: Call<'_>, input: &Input, key: &str, arguments: &Table) -> Result<Option<Binding>> {
    let stored_source = input.vhost().exchange(input.path("source"));
    if (arguments.0.is_empty() && !stopped::is_marked(&input.body, "stopped"))
        || !call.ctx.permits(Permission::Describe, ResourceKind::Exchange, &stored_source)
    {
        return Ok(None);
    }
    let wanted = canonical_arguments(arguments);
    let mut found: Option<Binding> = None;
    let mut visit = |binding: &Binding, described: Value| {
        let shown = described["arguments"].as_object().filter(|_| binding.key == key).and_then(to_table);
        if shown.is_some_and(|shown| canonical_arguments(&shown) == wanted) {
            found = Some(binding.clone());
        }
        Ok(())
    };
    scan(call, input, &mut visit).await?;
    Ok(found)
}

async fn create(call: Call<'_>, input: Input) -> Result<Reply> {
    let key = input.fields().optional_text("routing_key")?.unwrap_or_default();
    let arguments = &input.fields().table("arguments")?;
    let (name, target) = match (input.path("queue"), input.path("exchange")) {
        ("", name) => (name, BindingTarget::Exchange(named(name))),
        (name, _) => (name, BindingTarget::Queue(name)),
    };
    let key = if let Some(binding) = shown_alike(call, &input, key, arguments).await? {
        let key = properties_key(key, &binding.arguments);
        if !stopped::is_marked(&input.body, "stopped") {
            call.broker.exchanges().bind(call.ctx, binding, None).await?;
        }
        key
    } else {
        let spec = BindingSpec { source: named(input.path("source")), target, key, arguments };
        call.topology(&input.vhost()).bind(spec).await?;
        properties_key(key, &binding_arguments(arguments))
    };
    audit(call, &input);
    let [name, key] = [name, &key].map(|segment| utf8_percent_encode(segment, ESCAPED_IN_PATH));
    Ok(Reply { location: Some(format!("{name}/{key}")), ..Reply::stored(true) })
}
