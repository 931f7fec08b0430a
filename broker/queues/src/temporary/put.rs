//! Adds messages to a temporary queue on the broker that holds it.

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    full::{Full, temporary_full},
};
use tidemill_queue::{GeneratedName, Now, Overflow, Queue, Sharing, Vacancy};
use tidemill_record::Record;
use tidemill_types::GroupName;

use super::TemporaryQueues;
use crate::{
    calls::requests::Put,
    catalog::definition::unknown_queue,
    headers,
    hosted::{messages, table::Hosted},
};

impl Hosted {
    /// How many of the first records fit the length limits, or go to a consumer at once.
    fn admit(&self, queue: &mut Queue, records: &[Record], now: Now) -> Result<usize, Full> {
        let options = &*self.options();
        if options.on_overflow().is_none_or(|overflow| overflow == Overflow::DropHead) {
            return Ok(records.len());
        }
        queue.dispatch(options, now);
        let mut room = Vacancy::without_consumers(options.length_limit().minus(queue.length()));
        if options.delay_ms == 0
            && records.iter().all(|record| headers::text(record, headers::DELAY).is_none())
        {
            room.consumers = queue.consumer_room(0, options, now);
        }
        let size = |record: &Record| record.value.as_ref().map_or(0, |body| body.len() as u64);
        let fitting = records.iter().take_while(|record| room.take(size(record))).count();
        if fitting < records.len() && room.consumers.expects_credit { Err(Full::Credit) } else { Ok(fitting) }
    }

    /// Adds records until one exceeds the length limits, and offers them to the consumers. Returns the offset of the first, and
    /// how many were added. With `reject-publish-dlx`, the others become dead letters. After an error it has added none.
    fn put(&self, queue: &mut Queue, mut records: Vec<Record>, now: Now) -> Result<(u64, u64), RequestError> {
        let options = self.options();
        let added = self.admit(queue, &records, now).map_err(|cause| temporary_full(self.name(), cause))?;
        if options.on_overflow() == Some(Overflow::Reject) {
            records.truncate(added);
        }
        let mut held = self.messages.lock();
        let partition = queue.partitions.get_mut(&self.partition()).filter(|_| !held.is_closed());
        let partition = partition.ok_or_else(|| unknown_queue(self.name()))?;
        let (first, mut indexed) = (held.end(), Vec::with_capacity(records.len()));
        for (i, record) in records.iter().enumerate() {
            let message = headers::message(record, first + i as u64, options.id, &options);
            indexed.extend(message.map(|mut message| {
                message.refused = i >= added;
                // A timer of its own is exact, while the queue's time to live acts up to a second late.
                message.ttl_ms = message.ttl_ms.into_iter().chain(options.ttl_ms).min();
                message
            }));
        }
        held.push(records, now.mono).map_err(|cause| temporary_full(self.name(), cause))?;
        partition.index(&indexed, now.wall_ms, held.end(), &options, now);
        drop(held);
        queue.dispatch(&options, now);
        Ok((first, added as u64))
    }
}

impl TemporaryQueues {
    /// Runs a [`Put`] on the broker that holds the queue.
    pub(crate) async fn put_here(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        put: Put,
    ) -> Result<(u64, u64), RequestError> {
        let activity = self.machines.temporary_activity(name)?;
        let hosted = activity.storage.hosted().cloned().filter(|hosted| hosted.id == put.id);
        let hosted = hosted.ok_or_else(|| unknown_queue(name))?;
        let now_ms = self.node.now_ms();
        let records: Vec<_> = put.records.into_iter().map(|record| messages::copy(record, now_ms)).collect();
        let is_reply =
            GeneratedName::parse(name.as_str()).is_some_and(|parts| parts.sharing == Sharing::Reply);
        let waiting = activity.waiting_receives.clone();
        let added = activity.update(ctx.deadline, move |store, name, now| {
            // A queue for replies keeps no backlog.
            let queue = store.queue_mut(name).filter(|queue| !is_reply || queue.consumer_count() > 0)?;
            waiting.report(queue, &hosted.options());
            Some(hosted.put(queue, records, now))
        });
        added.await?.ok_or_else(|| unknown_queue(name))?
    }
}
