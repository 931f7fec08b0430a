//! Queues and their dead letters.

use serde_json::{Value, json};
use tidemill_broker_core::{
    api::{QueueInfo, QueueStats},
    names::group_name,
};
use tidemill_types::user::{Permission, ResourceKind};

use super::{
    Call, Reply, grants, groups, lists,
    names::{Names, known_queue},
    progress, redrive_causes, render,
};

fn row(queue: &QueueInfo, stats: Option<QueueStats>) -> Value {
    json!({
        "name": queue.name,
        "fifo": queue.fifo,
        "paused": queue.paused,
        "state": queue.state(stats),
        "topics": queue.topics.iter().map(|t| &t.name).collect::<Vec<_>>(),
        "leaseMs": queue.options.lease_ms,
        "maxDeliveries": queue.options.max_deliveries,
        "deadLetterTopic": queue.options.dead_letter_topic.as_ref().map(ToString::to_string),
        "available": stats.map(|s| s.available + s.unread),
        "inFlight": stats.map(|s| s.in_flight),
        "delayed": stats.map(|s| s.delayed),
        "oldestMs": stats.and_then(|s| s.oldest_ms),
        "acknowledged": stats.map(|s| s.acknowledged),
        "deadLettered": stats.map(|s| s.dead_lettered),
        "dropped": stats.map(|s| s.dropped),
    })
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let query = lists::query(call)?;
    let page = call.broker.statistics().queues(&call.ctx, lists::topic(call), &query).await?;
    let listed: Vec<&str> = page.rows.iter().map(|q| q.name.as_str()).collect();
    let statistics = call.broker.statistics();
    let earlier = statistics.earlier_backlogs(&call.ctx, None, &listed);
    let (earlier, (stuck, _)) =
        futures::future::try_join(earlier, statistics.stuck_applications(&call.ctx)).await?;
    // The list has just brought this broker's metadata up to date.
    let known: Vec<_> = listed.iter().filter_map(|name| known_queue(call, name)).collect();
    let reply = lists::messages(&page, |q, row| {
        row["fifo"] = json!(known.iter().any(|queue| queue.name == q.name && queue.fifo));
        row["earlierAvailable"] = json!(earlier.get(&q.name));
        row["stuck"] = json!(progress::is_stuck(&stuck, &q.name));
    })?;
    let mut names = Names::default();
    for queue in &known {
        names.add_queue(queue);
    }
    Ok(names.attach_to(reply))
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let (queue, accounts) = call.broker.queues().admin().queue_accounts(&call.ctx, call.text("name")).await?;
    let mut reply = row(&queue, Some(accounts.stats));
    let work = call.broker.queues().admin().work_report(&call.ctx, &queue.name).await?;
    reply["activity"] = render::message(&work)?;
    reply["stuck"] = json!(progress::is_listed_as_stuck(call, &queue.name).await?);
    reply["mayManage"] = json!(grants::may_manage_queue(call, &queue.name));
    reply["ownDeadLetters"] =
        json!(call.broker.queues().admin().count_own_letters(&call.ctx, &queue.name).await?);
    reply["giveUpAfterMs"] = json!(queue.options.give_up_after_ms);
    reply["dropsGivenUp"] = json!(queue.options.drops_unrouted());
    reply["overflowed"] = json!(accounts.overflowed);
    reply["maxLength"] = json!(queue.options.max_length);
    reply["maxLengthBytes"] = json!(queue.options.max_length_bytes);
    reply["deletionProtection"] = json!(queue.options.deletion_protection);
    reply["policy"] = json!(queue.policies.policy);
    reply["operatorPolicy"] = json!(queue.policies.operator_policy);
    reply["warnings"] = json!(call.broker.queues().catalog().warnings(&queue));
    reply["deadLetterExchange"] = json!(queue.options.dead_letter_exchange);
    reply["deadLettersStopped"] = json!(queue.owner.as_ref().and_then(|owner| owner.stopped.as_ref()));
    let state = call.broker.queues().admin().queue_state(&call.ctx, &queue.name).await?;
    reply["consumers"] = json!(state.consumers);
    reply["temporary"] = json!(state.temporary);
    // No manifest manages a temporary queue, and the coordinators of groups do not know it.
    if !state.temporary {
        let group = group_name(&queue.name)?;
        match call.broker.groups().group_overview(&call.ctx, &group).await {
            // The queue works without its group's coordinator, which a cluster starts only on first use. A later refresh shows the owner.
            Err(e) if e.code().retryable() => {}
            overview => reply["owner"] = json!(groups::owner(&overview?)),
        }
    }
    let mut names = Names::default();
    names.add_queue(&queue);
    if let Some(exchange) = &queue.options.dead_letter_exchange {
        names.add_exchange(call, exchange);
    }
    if let Some(topic) = &queue.options.dead_letter_topic
        && call.ctx.permits(Permission::Describe, ResourceKind::Group, topic.as_str())
    {
        let target = call.broker.queues().catalog().queue_info(&call.ctx, topic.as_str()).await;
        reply["deadLetterIsQueue"] = json!(target.is_ok());
        if let Ok(target) = &target {
            names.add_queue(target);
        }
    }
    Ok(names.attach_to(reply))
}

pub(super) async fn set_paused(call: &Call<'_>, paused: bool) -> Reply {
    let queue = call.broker.queues().admin().set_paused(&call.ctx, call.text("name"), paused).await?;
    Ok(json!({ "paused": queue.paused }))
}

pub(super) async fn purge(call: &Call<'_>) -> Reply {
    Ok(json!({ "messages": call.broker.queues().admin().purge_queue(&call.ctx, call.text("name")).await? }))
}

/// Moves at most the messages that are there now, because they may fail again and come back.
pub(super) async fn redrive(call: &Call<'_>) -> Reply {
    let described = call.broker.queues().admin().describe_queue(&call.ctx, call.text("name")).await;
    let (_, stats) =
        described.map_err(|e| call.ctx.queue_denial(Permission::Manage, call.text("name"), e))?;
    let moved = match stats.available + stats.unread + stats.delayed {
        0 => 0,
        waiting => {
            call.broker
                .queues()
                .admin()
                .redrive_queue(&call.ctx, call.text("name"), None, Some(waiting))
                .await?
        }
    };
    let remaining = call.broker.queues().admin().count_remaining(&call.ctx, call.text("name")).await;
    let mut reply = json!({ "messages": moved, "remaining": remaining });
    if remaining.is_some_and(|count| count > 0) {
        reply["causes"] = json!(Box::pin(redrive_causes::find(call, |_| true)).await);
    }
    Ok(reply)
}
