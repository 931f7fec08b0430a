//! Adds messages to a temporary queue on the broker that holds it.

use tidemill_queue::{GeneratedName, Length, Now, Overflow, Queue, Sharing};
use tidemill_types::GroupName;

use super::TemporaryQueues;
use crate::{
    access::RequestContext,
    error::RequestError,
    queues::{
        calls::requests::Put,
        catalog::definition::unknown_queue,
        headers,
        hosted::{messages, table::Hosted},
    },
};

impl Hosted {
    /// Adds records until one does not fit the memory or the length limits, and offers them to the consumers. Returns the offset
    /// of the first, and how many were added. With `reject-publish-dlx`, those beyond the limits become dead letters.
    fn put(&self, queue: &mut Queue, records: Vec<tidemill_record::Record>, now: Now) -> Option<(u64, u64)> {
        let overflow = self.options.on_overflow().filter(|overflow| *overflow != Overflow::DropHead);
        if overflow.is_some() {
            queue.advance(&self.options, now);
        }
        let (mut length, mut added) = (queue.length(), 0);
        let partition = queue.partitions.get_mut(&self.partition())?;
        let mut held = self.messages.lock();
        let (first, mut indexed) = (held.end(), Vec::with_capacity(records.len()));
        for record in records {
            length = length.plus(Length::of_one(record.value.as_ref().map_or(0, |body| body.len() as u64)));
            let refused = overflow.is_some() && !length.fits(self.options.length_limit());
            let message = headers::message(&record, held.end(), self.options.id, &self.options);
            if (refused && overflow == Some(Overflow::Reject)) || !held.push(record) {
                break;
            }
            added += u64::from(!refused);
            indexed.extend(message.map(|mut message| {
                message.refused = refused;
                // A timer of its own is exact, while the queue's time to live acts up to a second late.
                message.ttl_ms = message.ttl_ms.into_iter().chain(self.options.ttl_ms).min();
                message
            }));
        }
        partition.index(&indexed, now.wall_ms, held.end(), &self.options, now);
        drop(held);
        queue.dispatch(&self.options, now);
        Some((first, added))
    }
}

impl TemporaryQueues {
    /// Runs a [`Put`] on the broker that holds the queue.
    pub(in crate::queues) async fn put_here(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        put: Put,
    ) -> Result<(u64, u64), RequestError> {
        let activity = self.machines.temporary_activity(name)?;
        let hosted = activity.hosted.clone().filter(|hosted| hosted.options.id == put.id);
        let hosted = hosted.ok_or_else(|| unknown_queue(name))?;
        let now_ms = self.node.clock().realtime_ms();
        let records: Vec<_> = put.records.into_iter().map(|record| messages::copy(record, now_ms)).collect();
        let is_reply =
            GeneratedName::parse(name.as_str()).is_some_and(|parts| parts.sharing == Sharing::Reply);
        let added = activity.update(ctx.deadline, move |store, name, now| {
            // A queue for replies keeps no backlog.
            let queue = store.queue_mut(name).filter(|queue| !is_reply || queue.consumer_count() > 0)?;
            let added = hosted.put(queue, records, now)?;
            let is_closed = hosted.messages.lock().is_closed();
            (!is_closed).then_some(added)
        });
        added.await?.ok_or_else(|| unknown_queue(name))
    }
}
