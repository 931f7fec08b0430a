//! `GET /api/queues` and `GET /api/overview`.

use serde_json::{Value, json};
use tidemill_amqp_wire::{Exception, ReplyCode, Value as Field, methods::QueueDeclare};
use tidemill_broker_core::api::QueueInfo;

use super::{
    Call,
    counts::{Counted, Counts, count},
    covers,
    definitions::{queue_definition, versions},
    error::Result,
    json::JsonList,
    paging::{Page, Paging},
    route::Route,
};
use crate::{VirtualHost, arguments::declared_queue, exceptions::queue_exception};

pub(super) const ROUTES: &[Route] = &[
    Route::list("ListQueues", &["queues", "queues/{vhost}"], |call, input| {
        Box::pin(async move { Ok(list(call, input.selected().as_ref(), &input.query).await?.into()) })
    }),
    Route::get("GetQueue", &["queues/{vhost}/{name}"], |call, input| {
        Box::pin(async move { Ok(one(call, &input.vhost(), input.path("name")).await?.into()) })
    }),
    Route::list("GetOverview", &["overview"], |call, _| {
        Box::pin(async move { Ok(overview(call, call.node).await?.into()) })
    }),
];

/// A queue in RabbitMQ's terms.
struct Listed {
    stored: String,
    vhost: VirtualHost,
    method: QueueDeclare,
}

impl Listed {
    fn of(queue: QueueInfo) -> Self {
        let (vhost, method) = declared_queue(&queue);
        Self { stored: queue.name, vhost, method }
    }

    fn name(&self) -> &str {
        &self.method.queue
    }

    fn render(&self, counted: &Counted) -> Value {
        let mut queue = queue_definition(&self.vhost, &self.method);
        if let Value::Object(messages) = counted.counts.messages() {
            for (name, count) in messages {
                queue[name] = count;
            }
        }
        queue["type"] =
            self.method.arguments.get("x-queue-type").and_then(Field::as_str).unwrap_or("classic").into();
        queue["state"] = "running".into();
        queue["exclusive"] = counted.is_exclusive.into();
        queue["consumers"] = counted.counts.consumers.into();
        queue["message_stats"] = counted.counts.stats();
        queue
    }
}

/// The queues that the caller may describe, in order of virtual host and name.
async fn visible(call: Call<'_>, vhost: Option<&VirtualHost>) -> Result<Vec<Listed>> {
    let all = call.broker.queues().catalog().list_all_queues(call.ctx).await?;
    let mut queues: Vec<Listed> =
        all.into_iter().map(Listed::of).filter(|queue| covers(vhost, &queue.vhost)).collect();
    queues.sort_by(|a, b| (a.vhost.name(), a.name()).cmp(&(b.vhost.name(), b.name())));
    Ok(queues)
}

fn stored_names(queues: &[Listed]) -> Vec<&str> {
    queues.iter().map(|queue| queue.stored.as_str()).collect()
}

pub(super) async fn list(call: Call<'_>, vhost: Option<&VirtualHost>, query: &str) -> Result<String> {
    let paging = Paging::parse(query)?;
    let mut queues = visible(call, vhost).await?;
    let page = Page::select(paging.as_ref(), &mut queues, Listed::name)?;
    let (names, mut items) = (stored_names(&queues), JsonList::default());
    for counted in count(call, &names).await? {
        items.try_push(&queues[counted.index].render(&counted))?;
    }
    Ok(page.render(items))
}

pub(super) async fn one(call: Call<'_>, vhost: &VirtualHost, name: &str) -> Result<String> {
    let stored = vhost.queue(name);
    // Only the coordinator has the settings of every temporary queue.
    let found = call.broker.queues().admin().queue_state(call.ctx, &stored).await;
    let queue = Listed::of(found.map_err(|error| queue_exception(&error, vhost, name))?.info);
    let counted = count(call, &[stored.as_str()]).await?.pop();
    let deleted = || Exception::new(ReplyCode::NotFound, format!("no {}", vhost.label("queue", name)));
    Ok(queue.render(&counted.ok_or_else(deleted)?).to_string())
}

/// The totals cover what the caller may describe. `node` is the broker's name.
pub(super) async fn overview(call: Call<'_>, node: &str) -> Result<String> {
    let exchanges = call.broker.exchanges().list_exchanges(call.ctx).await?.len();
    let queues = visible(call, None).await?;
    let counted = count(call, &stored_names(&queues)).await?;
    let (mut overview, sum) = (versions(), Counts::sum(&counted));
    overview["management_version"] = overview["rabbitmq_version"].clone();
    overview["cluster_name"] = call.broker.node().cluster_id().to_string().into();
    overview["node"] = node.into();
    overview["object_totals"] =
        json!({ "queues": counted.len(), "exchanges": exchanges, "consumers": sum.consumers });
    overview["queue_totals"] = sum.messages();
    overview["message_stats"] = sum.stats();
    Ok(overview.to_string())
}
