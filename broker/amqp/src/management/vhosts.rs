//! The routes of `/api/vhosts`. A virtual host exists if it is stored, or has a queue or an exchange.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use futures::future::try_join_all;
use serde_json::{Value, json};
use tidemill_amqp_wire::methods::QueueDelete;
use tidemill_broker_core::{
    RequestError,
    api::{
        QueueInfo,
        exchanges::{ExchangeDeletion, RoutingDone},
        policies::{
            HostAction, HostChange, InvalidPolicy, PROTECTED_TAG, QueueType, VirtualHostConfig,
            VirtualHostRecord, is_protected,
        },
    },
};
use tidemill_types::ErrorCode;

use super::{
    CONCURRENCY, Call, covers,
    error::{ApiError, Result},
    input::Input,
    policies::{invalid, text},
    reply::Reply,
    route::Route,
};
use crate::{Topology, VirtualHost};

const PATH: &[&str] = &["vhosts/{vhost}"];
/// The field that prevents deleting a virtual host with its queues. It is stored as a tag of the same name.
const PROTECTED: &str = PROTECTED_TAG;

pub(super) const ROUTES: &[Route] = &[
    Route::list("ListVhosts", &["vhosts"], |call, _| Box::pin(list(call))),
    Route::get("GetVhost", PATH, |call, input| Box::pin(get(call, input))),
    Route::put("PutVhost", PATH, |call, input| Box::pin(put(call, input))),
    Route::delete("DeleteVhost", PATH, |call, input| Box::pin(delete(call, input))),
];

/// RabbitMQ writes the settings of a virtual host at the top or under `metadata`.
fn setting<'a>(fields: &'a Value, name: &str) -> &'a Value {
    Some(&fields["metadata"][name]).filter(|value| !value.is_null()).unwrap_or(&fields[name])
}

/// Protects `config` from deletion if the `old` settings are.
pub(super) fn keep_protection(config: &mut VirtualHostConfig, old: &VirtualHostConfig) {
    if is_protected(old) && !is_protected(config) {
        config.tags.push(PROTECTED.to_owned());
    }
}

/// The value of [`PROTECTED`], which may be written as a string.
fn protection(fields: &Value) -> Result<Option<bool>, InvalidPolicy> {
    let given = Some(setting(fields, PROTECTED)).filter(|value| !value.is_null());
    let flag = |value: &Value| value.as_bool().or_else(|| value.as_str()?.parse().ok());
    given.map(|value| flag(value).ok_or_else(|| invalid(PROTECTED, "true or false"))).transpose()
}

/// Reads the settings of a virtual host.
pub(super) fn parse(fields: &Value) -> Result<VirtualHostConfig, InvalidPolicy> {
    let field = |name: &str| setting(fields, name);
    let tags: Option<Vec<&str>> = match field("tags") {
        Value::Array(tags) => tags.iter().map(Value::as_str).collect(),
        // The limit is far lower, and only has to be exceeded.
        other => text("tags", other).ok().map(|tags| tags.splitn(1_000, ',').map(str::trim).collect()),
    };
    let mut tags = tags.ok_or_else(|| invalid("tags", "a list of strings, or a comma-separated string"))?;
    if let Some(is_protected) = protection(fields)? {
        tags.retain(|tag| *tag != PROTECTED);
        tags.extend(is_protected.then_some(PROTECTED));
    }
    let queue_type = Some(field("default_queue_type"))
        .filter(|value| !value.is_null())
        .unwrap_or(&fields["defaultqueuetype"]);
    Ok(VirtualHostConfig {
        description: text("description", field("description"))?.to_owned(),
        tags: tags.into_iter().filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
        default_queue_type: match text("default_queue_type", queue_type)? {
            "undefined" => QueueType::default(),
            name => QueueType::parse(name).map_err(|error| invalid("default_queue_type", &error.allowed))?,
        },
    })
}

pub(super) fn metadata(config: &VirtualHostConfig) -> Value {
    let tags: Vec<&String> = config.tags.iter().filter(|tag| *tag != PROTECTED).collect();
    let mut value = json!({ "description": config.description, "tags": tags, "default_queue_type": config.default_queue_type.as_str() });
    if is_protected(config) {
        value[PROTECTED] = true.into();
    }
    value
}

/// A virtual host in a definitions file.
pub(super) fn definition(host: &VirtualHostRecord) -> Value {
    let mut value = metadata(&host.config);
    value["metadata"] = value.clone();
    value["name"] = host.name.as_str().into();
    value
}

fn render(call: Call<'_>, host: &VirtualHostRecord) -> Value {
    let mut value = definition(host);
    // A client that changes the response must find the flag in one place.
    if let Some(metadata) = value["metadata"].as_object_mut() {
        metadata.remove(PROTECTED);
    }
    value["tracing"] = false.into();
    value[PROTECTED] = is_protected(&host.config).into();
    value["cluster_state"] = json!({ call.node: "running" });
    value
}

async fn stored_queues(call: Call<'_>) -> Result<Vec<QueueInfo>> {
    let mut queues = call.broker.queues().catalog().list_queues(call.ctx).await?;
    queues.extend(call.broker.queues().streams().known_streams(call.ctx));
    Ok(queues)
}

/// The virtual hosts that the caller may see, in order of name.
pub(super) async fn all(call: Call<'_>) -> Result<Vec<VirtualHostRecord>> {
    let mut queues = call.broker.queues().catalog().list_all_queues(call.ctx).await?;
    queues.extend(call.broker.queues().streams().known_streams(call.ctx));
    let exchanges = call.broker.exchanges().list_exchanges(call.ctx).await?;
    let stored = call.broker.policies().virtual_hosts(call.ctx).await?;
    let mut hosts: BTreeMap<String, _> = stored.into_iter().map(|host| (host.name.clone(), host)).collect();
    let of_queues = queues.iter().map(|queue| VirtualHost::of(&queue.name, &queue.settings));
    let of_exchanges =
        exchanges.iter().map(|x| VirtualHost::of(x.record.name.as_str(), &x.record.config.settings));
    for used in of_queues.chain(of_exchanges).chain([VirtualHost::new("/")]) {
        hosts.entry(used.name().to_owned()).or_insert_with_key(|name| VirtualHostRecord {
            name: name.clone(),
            ..VirtualHostRecord::default()
        });
    }
    Ok(hosts.into_values().collect())
}

/// A virtual host, or status 404.
pub(super) async fn find(call: Call<'_>, vhost: &VirtualHost) -> Result<VirtualHostRecord> {
    let named = |hosts: Vec<VirtualHostRecord>| hosts.into_iter().find(|host| host.name == vhost.name());
    match named(call.broker.policies().virtual_hosts(call.ctx).await?) {
        Some(stored) => Ok(stored),
        None => {
            named(all(call).await?).ok_or_else(|| ApiError::not_found(format!("no vhost '{}'", vhost.name())))
        }
    }
}

/// Stores the settings of a virtual host, and returns whether it is new. One without settings works without being stored, so
/// whoever can use it may ask for that, on any cluster.
pub(super) async fn store(
    call: Call<'_>,
    vhost: &VirtualHost,
    config: VirtualHostConfig,
    dry_run: bool,
) -> Result<bool, RequestError> {
    let (core, plain) = (call.broker.policies(), VirtualHostConfig::default());
    let is_plain = config == plain;
    match core.change(call.ctx, HostChange::new(vhost.name(), HostAction::Configure(config)), dry_run).await {
        Err(error)
            if is_plain
                && matches!(error.code(), ErrorCode::PermissionDenied | ErrorCode::FeatureLevelTooLow) =>
        {
            call.ctx.require_namespace(vhost.namespace())?;
            let differs = |host: &VirtualHostRecord| host.name == vhost.name() && host.config != plain;
            if core.virtual_hosts(call.ctx).await?.iter().any(differs) { Err(error) } else { Ok(false) }
        }
        done => Ok(done? == RoutingDone::Created && vhost.name() != "/"),
    }
}

async fn list(call: Call<'_>) -> Result<Reply> {
    Ok(all(call).await?.iter().map(|host| render(call, host)).collect::<Value>().into())
}

async fn get(call: Call<'_>, input: Input) -> Result<Reply> {
    Ok(render(call, &find(call, &input.vhost()).await?).into())
}

async fn put(call: Call<'_>, input: Input) -> Result<Reply> {
    if input.fields().flag("tracing", false)? {
        return Err(ApiError::invalid("tracing", "false"));
    }
    let mut config = parse(&input.body)?;
    if protection(&input.body)?.is_none() {
        let stored = call.broker.policies().virtual_hosts(call.ctx).await?;
        if let Some(old) = stored.iter().find(|host| host.name == input.vhost().name()) {
            keep_protection(&mut config, &old.config);
        }
    }
    // Only a response has this field. Writing one back must not store a virtual host that exists through its queues.
    if !input.body["cluster_state"].is_null() {
        match find(call, &input.vhost()).await {
            Ok(current) if metadata(&current.config) == metadata(&config) => return Ok(Reply::no_content()),
            Err(error) if error.status != StatusCode::NOT_FOUND => return Err(error),
            _ => {}
        }
    }
    Ok(Reply::stored(store(call, &input.vhost(), config, false).await?))
}

/// As in RabbitMQ, its queues and exchanges go with it. The record goes last, so a request that fails can be repeated.
async fn delete(call: Call<'_>, input: Input) -> Result<Reply> {
    let (Call { broker, ctx, .. }, vhost) = (call, &input.vhost());
    if vhost.name() == "/" {
        return Err(ApiError::bad_request("vhost '/' cannot be deleted: it has the queues of all protocols"));
    }
    let change = HostChange::new(vhost.name(), HostAction::Delete { with_operator_policies: false });
    let checked = broker.policies().change(ctx, change.clone(), true).await;
    if checked.as_ref().is_err_and(|error| error.code() == ErrorCode::WrongState)
        && is_protected(&find(call, vhost).await?.config)
    {
        let reason =
            format!("vhost '{}' is protected from deletion: first set {PROTECTED} to false", vhost.name());
        return Err(ApiError::new(StatusCode::PRECONDITION_FAILED, reason));
    }
    checked?;
    find(call, vhost).await?;
    let mut exchanges = broker.exchanges().list_exchanges(ctx).await?;
    exchanges.retain(|x| x.record.name.as_str().starts_with(vhost.prefix()));
    if let Some((name, claim)) =
        exchanges.iter().find_map(|x| Some((&x.record.name, x.record.claim.as_ref()?)))
    {
        return Err(ApiError::bad_request(format!("exchange {name} is claimed by {}", claim.owner)));
    }
    let mut queues = Vec::new();
    for queue in stored_queues(call).await? {
        if covers(Some(vhost), &VirtualHost::of(&queue.name, &queue.settings)) {
            // Nothing is deleted if one queue would be refused.
            broker.queues().catalog().check_unprotected(ctx, &queue.name)?;
            queues.push(QueueDelete {
                queue: vhost.client_name(&queue.name, &queue.settings),
                ..QueueDelete::default()
            });
        }
    }
    for chunk in queues.chunks(CONCURRENCY) {
        let deletions: Vec<_> =
            chunk.iter().map(|method| Topology { broker, vhost, ctx }.delete_queue(method)).collect();
        try_join_all(deletions).await?;
    }
    for chunk in exchanges.chunks(CONCURRENCY) {
        let mut deletions = Vec::new();
        for exchange in chunk {
            let deletion =
                ExchangeDeletion { name: exchange.record.name.clone(), uid: None, if_unused: false };
            deletions.push(broker.exchanges().delete_exchange(ctx, deletion, false));
        }
        try_join_all(deletions).await?;
    }
    super::users::permissions::remove_all(call, vhost).await?;
    broker.policies().change(&broker.users().continued(ctx), change, false).await?;
    Ok(Reply::no_content())
}
