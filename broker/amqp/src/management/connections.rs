//! The AMQP connections, channels and consumers of all brokers.

use std::time::Duration;

use serde_json::{Value, json};
use tidemill_amqp_wire::MAX_SHORT_STRING;
use tidemill_broker_core::{
    api::{ChannelDetails, ConnectionDetails, ConnectionFilter, ConsumerDetails, queue_keys},
    quoted,
};

use super::{
    Call,
    error::{ApiError, Result},
    input::Input,
    json::{JsonList, with_lists},
    paging::{Page, Paging},
    reply::Reply,
    route::Route,
};

const OF_USER: &str = "connections/username/{user}";

pub(super) const ROUTES: &[Route] = &[
    Route::list("ListConnections", &["connections", OF_USER, "vhosts/{vhost}/connections"], |call, input| {
        Box::pin(list(call, input))
    }),
    Route::list("GetConnection", &["connections/{name}"], |call, input| Box::pin(one(call, input))),
    Route::delete("CloseConnections", &["connections/{name}", OF_USER], |call, input| {
        Box::pin(close(call, input))
    }),
    Route::list(
        "ListChannels",
        &["channels", "connections/{name}/channels", "vhosts/{vhost}/channels"],
        |call, input| Box::pin(list_channels(call, input)),
    ),
    Route::list("GetChannel", &["channels/{channel}"], |call, input| Box::pin(one_channel(call, input))),
    Route::list("ListConsumers", &["consumers", "consumers/{vhost}"], |call, input| {
        Box::pin(list_consumers(call, input))
    }),
];

/// How long a response about something else waits for connections. Autoscalers must get their counts while a broker hangs.
const OPTIONAL_TIMEOUT: Duration = Duration::from_millis(500);

fn filter(input: &Input) -> ConnectionFilter {
    let given = |name| Some(input.path(name).to_owned()).filter(|value| !value.is_empty());
    ConnectionFilter {
        name: given("name"),
        user: given("user"),
        virtual_host: given("vhost"),
        ..ConnectionFilter::default()
    }
}

fn missing(kind: &str, name: &str) -> ApiError {
    ApiError::not_found(format!("no {kind} {}", quoted(name)))
}

/// If the filter has a name, the result is not empty.
async fn find(call: Call<'_>, filter: ConnectionFilter) -> Result<Vec<ConnectionDetails>> {
    let found = call.broker.statistics().describe_connections(call.ctx, &filter).await?;
    filter.name.filter(|_| found.is_empty()).map_or(Ok(found), |name| Err(missing("connection", &name)))
}

/// For fields that a response leaves out if a broker does not respond.
pub(super) async fn find_quickly(call: Call<'_>, filter: ConnectionFilter) -> Option<Vec<ConnectionDetails>> {
    let ctx = call.ctx.with_deadline(call.ctx.deadline.at_most(OPTIONAL_TIMEOUT));
    let found = call.broker.statistics().describe_connections(&ctx, &filter).await;
    found.inspect_err(|error| tracing::debug!(%error, "a response leaves out the connections")).ok()
}

async fn list(call: Call<'_>, input: Input) -> Result<Reply> {
    let paging = Paging::parse(&input.query)?;
    let mut connections = find(call, filter(&input)).await?;
    let page = Page::select(paging.as_ref(), &mut connections, |connection| &connection.name)?;
    page.reply(connections.iter().map(render))
}

async fn one(call: Call<'_>, input: Input) -> Result<Reply> {
    Ok(render(&find(call, filter(&input)).await?[0]).into())
}

async fn close(call: Call<'_>, input: Input) -> Result<Reply> {
    let reason = match input.headers.get("x-reason") {
        Some(value) => str::from_utf8(value.as_bytes()).ok().filter(|text| text.len() <= MAX_SHORT_STRING),
        None => Some("Closed via management plugin"),
    };
    let reason = reason.ok_or_else(|| ApiError::invalid("X-Reason", "at most 255 bytes of UTF-8"))?;
    let filter = filter(&input);
    let closed = call.broker.statistics().close_connections(call.ctx, &filter, reason).await?;
    filter
        .name
        .filter(|_| closed == 0)
        .map_or(Ok(Reply::no_content()), |name| Err(missing("connection", &name)))
}

async fn list_channels(call: Call<'_>, input: Input) -> Result<Reply> {
    let paging = Paging::parse(&input.query)?;
    let connections = find(call, ConnectionFilter { with_channels: true, ..filter(&input) }).await?;
    let mut channels = Vec::new();
    for connection in &connections {
        channels.extend(connection.channels.iter().map(|channel| (connection, channel)));
    }
    let page = Page::select(paging.as_ref(), &mut channels, |(connection, _)| &connection.name)?;
    page.reply(channels.into_iter().map(|(connection, channel)| render_channel(connection, channel)))
}

async fn one_channel(call: Call<'_>, input: Input) -> Result<Reply> {
    let wanted = input.path("channel");
    let (connection, _) = wanted.rsplit_once(" (").ok_or_else(|| missing("channel", wanted))?;
    let name = Some(connection.to_owned());
    let mut found =
        find(call, ConnectionFilter { name, with_channels: true, with_consumers: true, ..filter(&input) })
            .await?;
    found[0].channels.retain(|channel| channel_name(connection, channel) == wanted);
    let channel = found[0].channels.first().ok_or_else(|| missing("channel", wanted))?;
    Ok(with_lists(&render_channel(&found[0], channel), vec![("consumer_details", consumers(call, &found)?)])
        .into())
}

async fn list_consumers(call: Call<'_>, input: Input) -> Result<Reply> {
    let found =
        find(call, ConnectionFilter { with_channels: true, with_consumers: true, ..filter(&input) }).await?;
    Ok(consumers(call, &found)?.finish().into())
}

pub(super) fn consumers(call: Call<'_>, connections: &[ConnectionDetails]) -> Result<JsonList> {
    let mut items = JsonList::default();
    for connection in connections {
        for channel in &connection.channels {
            for consumer in &channel.consumers {
                items.try_push(&render_consumer(call, connection, channel, consumer))?;
            }
        }
    }
    Ok(items)
}

fn channel_name(connection: &str, channel: &ChannelDetails) -> String {
    format!("{connection} ({})", channel.number)
}

fn with_peer(connection: &ConnectionDetails, mut object: Value) -> Value {
    object["peer_host"] = connection.peer.map(|peer| peer.ip().to_string()).into();
    object["peer_port"] = connection.peer.map(|peer| peer.port()).into();
    object
}

fn render(connection: &ConnectionDetails) -> Value {
    let properties: Value = connection.properties.iter().cloned().collect();
    let mut object = json!({
        "name": connection.name,
        "node": connection.broker,
        "host": connection.broker,
        "port": connection.port,
        "user": connection.user,
        "vhost": connection.virtual_host,
        "type": "network",
        "protocol": "AMQP 0-9-1",
        "state": if connection.is_blocked { "blocked" } else { "running" },
        "auth_mechanism": connection.mechanism,
        "ssl": connection.tls,
        "connected_at": connection.connected_ms,
        "timeout": connection.heartbeat_secs,
        "frame_max": connection.max_frame_bytes,
        "channel_max": connection.max_channels,
        "channels": connection.channel_count,
        "client_properties": properties,
    });
    if let Some(name) = properties.get("connection_name") {
        object["user_provided_name"] = name.clone();
    }
    with_peer(connection, object)
}

fn render_channel(connection: &ConnectionDetails, channel: &ChannelDetails) -> Value {
    json!({
        "name": channel_name(&connection.name, channel),
        "number": channel.number,
        "node": connection.broker,
        "user": connection.user,
        "vhost": connection.virtual_host,
        "state": if connection.is_blocked { "flow" } else { "running" },
        "connection_details": with_peer(connection, json!({ "name": connection.name })),
        "confirm": channel.options.confirms,
        "transactional": channel.options.is_transactional,
        "prefetch_count": channel.options.prefetch,
        "global_prefetch_count": channel.options.shared_prefetch,
        "consumer_count": channel.consumer_count,
        "messages_unacknowledged": channel.unsettled,
    })
}

fn render_consumer(
    call: Call<'_>,
    connection: &ConnectionDetails,
    channel: &ChannelDetails,
    consumer: &ConsumerDetails,
) -> Value {
    let channel = json!({
        "name": channel_name(&connection.name, channel),
        "number": channel.number,
        "connection_name": connection.name,
        "node": connection.broker,
        "user": connection.user,
    });
    let mut object = json!({
        "consumer_tag": consumer.tag,
        "queue": { "name": consumer.queue, "vhost": connection.virtual_host },
        "channel_details": with_peer(connection, channel),
        "ack_required": consumer.acknowledges,
        "exclusive": consumer.is_exclusive,
        "prefetch_count": consumer.prefetch,
    });
    // Only the queue's coordinator knows which consumer is the single active one.
    let catalog = call.broker.queues().catalog();
    let single = catalog.find_setting(call.ctx, &consumer.stored_queue, queue_keys::SINGLE_ACTIVE_CONSUMER);
    if single.as_deref() != Some("true") {
        object["active"] = true.into();
        object["activity_status"] = "up".into();
    }
    object
}
