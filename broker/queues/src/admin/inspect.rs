//! Describes and lists queues of either kind, with their messages and consumers.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    api::{QueueInfo, QueueState, WorkReport, failures_to_proto},
    error::RequestError,
};
use tidemill_proto::v1;
use tidemill_queue::{GeneratedName, Options, Sharing, keys};
use tidemill_types::{GroupConfig, GroupRecord};

use super::QueueAdmin;
use crate::{
    calls::{
        requests::{Inspect, ReadWork},
        wire::Inspected,
    },
    catalog::{
        Catalog,
        definition::{Definition, topic_names},
        grants::sees_topic,
    },
};

impl Definition {
    pub(crate) fn state(
        &self,
        ctx: &RequestContext,
        catalog: &Catalog,
        inspected: &Inspected,
        created: bool,
    ) -> QueueState {
        QueueState {
            info: self.info_for(ctx, catalog),
            created,
            temporary: self.is_temporary(),
            exclusive: self.is_exclusive(),
            accounts: inspected.accounts,
            consumers: inspected.consumers,
        }
    }
}

impl QueueAdmin {
    /// The state of a queue of either kind, for monitoring. It does not count as a use of the queue.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or the coordinator or a partition did not respond in time.
    pub fn queue_state<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<QueueState, RequestError>> {
        Box::pin(async move {
            let (queue, inspected) = self.find_and_inspect(ctx, name, false).await?;
            Ok(queue.state(ctx, &self.catalog, &inspected, false))
        })
    }

    /// [`Self::declare_queue`] for a queue that must exist. It compares nothing.
    ///
    /// # Errors
    /// As [`Self::queue_state`], or `WRONG_STATE` with `QUEUE_LOCKED` if the queue is exclusive to another connection and is
    /// not one for replies.
    pub fn declare_passively<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<QueueState, RequestError>> {
        Box::pin(async move {
            let (queue, inspected) = self.find_and_inspect(ctx, name, true).await?;
            // A responder checks in this way that the requester still waits.
            if GeneratedName::parse(name).is_none_or(|generated| generated.sharing != Sharing::Reply) {
                queue.check_owner(ctx)?;
            }
            Ok(queue.state(ctx, &self.catalog, &inspected, false))
        })
    }

    /// How a queue's workers are doing. Errors can quote messages, so their texts are empty unless the caller may receive from the
    /// queue.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or the coordinator did not respond in time.
    pub fn work_report<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<v1::QueueActivity, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Describe, name)?;
            let queue = self.catalog.find_queue(ctx, name).await?;
            let mut report = self.calls.call_queue(ctx, queue.name(), ReadWork).await?;
            report.partitions.retain(|partition| sees_topic(ctx, queue.name(), &partition.topic));
            let may_read = permits(ctx, Permission::Read, Resource::Group(name))
                && topic_names(queue.name(), &queue.options)
                    .all(|topic| permits(ctx, Permission::Read, Resource::Topic(topic)))
                && queue.check_owner(ctx).is_ok();
            if !may_read {
                let of_workers = report.workers.iter_mut().filter_map(|worker| worker.failures.as_mut());
                let worst =
                    report.partitions.iter_mut().filter_map(|p| Some(&mut p.worst_message.as_mut()?.1));
                for failures in report.failures.iter_mut().chain(of_workers).chain(worst) {
                    failures.last_error.clear();
                }
            }
            Ok(activity(&queue.info_for(ctx, &self.catalog), report))
        })
    }

    async fn find_and_inspect(
        &self,
        ctx: &RequestContext,
        name: &str,
        renew: bool,
    ) -> Result<(Definition, Inspected), RequestError> {
        ctx.require_queue(Permission::Describe, name)?;
        let queue = self.catalog.find_queue(ctx, name).await?;
        self.inspect(ctx, queue, renew).await
    }

    /// Asks the coordinator, and returns the queue with the settings that it has there. `renew` counts as a use of the queue.
    pub(super) async fn inspect(
        &self,
        ctx: &RequestContext,
        mut queue: Definition,
        renew: bool,
    ) -> Result<(Definition, Inspected), RequestError> {
        let mut inspected = self.calls.call_queue(ctx, queue.name(), Inspect { renew }).await?;
        let settings = std::mem::take(&mut inspected.settings);
        if settings.parse::<u64>(keys::ID).unwrap_or(0) != queue.options.id {
            // The queue was created again. The caller's next request must not use the earlier one.
            self.metadata.refresh_metadata(ctx).await?;
            queue = self.catalog.definition(queue.name())?;
        }
        if settings != queue.record.config.settings {
            queue.options = Arc::new(Options::stored(&settings));
            let config = GroupConfig { settings, ..queue.record.config.clone() };
            let (name, version) = (queue.name().clone(), queue.record.version);
            queue.record = Arc::new(GroupRecord { name, version, config });
        }
        Ok((queue, inspected))
    }
}

fn activity(queue: &QueueInfo, r: WorkReport) -> v1::QueueActivity {
    let workers = r
        .workers
        .into_iter()
        .map(|w| v1::QueueWorker { name: w.name, failures: w.failures.map(failures_to_proto) });
    let partitions = r.partitions.into_iter().map(|p| {
        let (offset, worst) = p.worst_message.unzip();
        v1::QueuePartitionActivity {
            worst_position: offset
                .and_then(|at| queue.position_of(&p.topic, p.partition, at))
                .unwrap_or_default(),
            topic: p.topic,
            partition: p.partition,
            stalled_ms: p.stalled_ms,
            worst_message: worst.map(failures_to_proto),
            worst_offset: offset.unwrap_or(0).cast_signed(),
        }
    });
    v1::QueueActivity {
        failures: r.failures.map(failures_to_proto),
        workers: workers.collect(),
        partitions: partitions.collect(),
    }
}
