//! Writes routed messages within the length limits of their queue.

use tidemill_broker_base::{
    access::RequestContext, api::Record, error::RequestError, full::queue_full, metadata::Topic,
};
use tidemill_broker_topics::produce::{Demand, LengthCheck};
use tidemill_queue::{Overflow, stable_hash};
use tidemill_types::{ErrorCode, GroupMode};

use super::Sends;
use crate::{
    calls::wire,
    catalog::definition::Definition,
    headers::{self, header},
};

impl Sends {
    /// Writes routed messages in order to `topic`, the first topic of a stored queue, and returns a result for each. Those that
    /// the queue has no room for fail with `QUEUE_FULL`; with `reject-publish-dlx` they also become dead letters. The caller has
    /// authorized the request.
    pub(super) async fn publish_within_limits(
        &self,
        ctx: &RequestContext,
        (queue, topic): (&Definition, &Topic),
        mut records: Vec<Record>,
    ) -> Result<Vec<Result<(), RequestError>>, RequestError> {
        self.writes.check_storage(topic)?;
        let _other_queues =
            self.writes.admit_records(topic, &records, Some(queue.name()), ctx.deadline).await?;
        let mut results = Vec::with_capacity(records.len());
        while !records.is_empty() {
            let count = results.len() + records.len();
            match self.publish_admitted(ctx, (queue, topic), &mut records).await {
                Ok(part) => results.extend(part),
                Err(error) => results.resize(count - records.len(), Err(error)),
            }
            if let Some(error) =
                results.iter().filter_map(|r| r.as_ref().err()).find(|e| !e.is_length_limit())
            {
                let why = format!("the message was not written, because an earlier one failed: {error}");
                results.resize(count, Err(RequestError::new(ErrorCode::NotWritten, why)));
                break;
            }
        }
        Ok(results)
    }

    /// Takes the first records from `rest`, and returns a result for each. It leaves those that consumers will make room for.
    async fn publish_admitted(
        &self,
        ctx: &RequestContext,
        (queue, topic): (&Definition, &Topic),
        rest: &mut Vec<Record>,
    ) -> Result<Vec<Result<(), RequestError>>, RequestError> {
        let mut records = std::mem::take(rest);
        let (mut admitted, mut _permit) = (vec![true; records.len()], None);
        let overflow = queue.options.enforced_overflow().filter(|overflow| *overflow != Overflow::DropHead);
        if overflow.is_some() {
            let size = |record: &Record| record.value.as_ref().map_or(0, |body| body.len() as u64);
            let mut demand = Demand {
                sizes: records.iter().map(size).collect(),
                ..Demand::of(queue.name(), &queue.options)
            };
            demand.is_delayed |= records.iter().flat_map(|r| &r.headers).any(|h| h.key == headers::DELAY);
            let (fitting, permit) = self.writes.rooms().admit_each(&demand, ctx.deadline).await?;
            *rest = records.split_off(fitting.len());
            (admitted, _permit) = (fitting, Some(permit));
        }
        let writes_all = overflow != Some(Overflow::Reject);
        let mut decisions = admitted.iter().copied();
        records.retain_mut(|record| {
            let fits = decisions.next() == Some(true);
            if !fits && writes_all {
                // A retry of the request must not be confirmed as its duplicate.
                record.headers.retain(|h| h.key != headers::IMPLICIT_KEY);
                record
                    .headers
                    .push(header(headers::REFUSED_BY, &headers::recipient(queue.name(), &queue.options)));
            }
            fits || writes_all
        });
        let mut written = match records.is_empty() {
            true => Vec::new().into_iter(),
            false => {
                let to = (topic, self.partition_for_copies(queue, topic));
                self.append_copies(&ctx.elevated(), to, records, LengthCheck::Done).await?.into_iter()
            }
        };
        let result = |fits: bool| {
            if fits || writes_all {
                written.next().ok_or_else(wire::unexpected)??;
            }
            if fits { Ok(()) } else { Err(queue_full(queue.name())) }
        };
        Ok(admitted.into_iter().map(result).collect())
    }

    /// The partition in this broker's zone that takes a queue's routed messages, unless something depends on their keys.
    ///
    /// Every AMQP message has its routing key as its key, which has only selected the queue. A broker keeps to one partition, so
    /// that a publisher's messages stay in order while the owners stay.
    fn partition_for_copies(&self, queue: &Definition, topic: &Topic) -> Option<u32> {
        if queue.is_fifo() || topic.compacted {
            return None;
        }
        let turn = stable_hash(self.node.config().name.as_bytes());
        let local = self.metadata.local_partition(topic, turn)?;
        let readers = self.metadata.readers(&topic.name)?;
        let needs_order = readers.queues().any(|(record, options)| {
            record.config.mode == GroupMode::FifoQueue || options.single_active_consumer
        });
        (!needs_order).then_some(local)
    }
}
