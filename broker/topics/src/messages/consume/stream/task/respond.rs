//! Builds a stream's responses from its notices and its fetched records.

use std::sync::Arc;

use bytes::Bytes;
use tidemill_broker_base::{
    api::{Delivered, PartitionAssignment, PartitionDelivery},
    error::RequestError,
};
use tidemill_types::{Offset, PartitionId};
use tokio::time::Instant;

use super::StreamTask;
use crate::messages::consume::{
    RESPONSE_BYTES,
    chunk::{Chunk, RECORD_OVERHEAD, Room, Stop, counted_size},
    stream::{Demand, assignments::Notices, resumption::encode},
};

/// The size of one delivery, unless a single record or batch is larger.
const DELIVERY_BYTES: usize = 1 << 20;

impl StreamTask {
    /// Answers the pending demand if there is anything to send.
    pub(super) fn respond(&mut self) -> Result<(), RequestError> {
        if self.demand.is_none() {
            return Ok(());
        }
        let notices = self.assignments.take_notices();
        let deliveries = self.take_deliveries()?;
        let (resume_token, confirmed) = (self.take_token()?, self.take_confirmation());
        if !deliveries.is_empty() {
            self.advanced_at = Instant::now();
        }
        let caught_up = self.take_caught_up();
        let has_news = confirmed || caught_up || !resume_token.is_empty() || self.failures.has_reports();
        if notices == Notices::default() && deliveries.is_empty() && !has_news {
            return Ok(());
        }
        let Notices { assigned, committed, revoked, lost, released, retry, loss_reasons, written } = notices;
        let response = Delivered {
            assigned: assigned.into_iter().map(|new| self.announcement(new)).collect::<Result<_, _>>()?,
            deliveries,
            committed: committed.into_iter().collect(),
            revoked,
            lost,
            failures: self.failures.take_named(&self.messages.metadata),
            resumable: false,
            resume_token,
            confirmed,
            released,
            retry: retry.into_iter().collect(),
            is_first: false,
            loss_reasons,
            written,
            caught_up,
        };
        self.sent_at = Instant::now();
        if let Some(demand) = self.demand.take() {
            // If the client is gone, the loop finds the demand channel closed next.
            drop(demand.send(response));
        }
        Ok(())
    }

    /// The front's request for a response, if one is pending.
    pub(in crate::messages::consume::stream) fn take_demand(&mut self) -> Option<Demand> {
        self.demand.take()
    }

    fn announcement(
        &mut self,
        (id, partition, offset, end): (u64, PartitionId, Offset, Option<Offset>),
    ) -> Result<PartitionAssignment, RequestError> {
        let metadata = &self.messages.metadata;
        // Only a topic that was purged a moment ago has no name, and its assignment is lost next.
        let topic = metadata.topic_name_of(partition.topic).unwrap_or_default();
        let recreated = !topic.is_empty()
            && self.topics.is_recreated(metadata, &Arc::from(topic.as_str()), partition.topic);
        let grant = match self.assignments.slot(partition) {
            Some(slot) if self.options.is_resumable => encode(&(partition, slot.epoch))?,
            _ => Bytes::new(),
        };
        let refused = self.assignments.take_refusal(partition);
        Ok(PartitionAssignment {
            id,
            topic,
            partition: partition.index,
            offset,
            end,
            recreated,
            grant,
            refused,
        })
    }

    /// Serves the partitions that hold the least first. It keeps fetched records only for partitions that have room of their own.
    fn take_deliveries(&mut self) -> Result<Vec<PartitionDelivery>, RequestError> {
        let mut waiting = std::mem::take(&mut self.undelivered);
        waiting.sort_by_cached_key(|u| {
            self.assignments.slot(u.chunk.id).map(|slot| (slot.bytes(), slot.served))
        });
        let (count, mut left) = (waiting.len(), RESPONSE_BYTES);
        let mut deliveries = self.assignments.take_skips(Instant::now());
        for mut next in waiting {
            let id = next.chunk.id;
            let Some((room, slot)) =
                self.assignments.room(id, next.chunk.next).zip(self.assignments.slot(id))
            else {
                self.assignments.set_behind(id, true);
                continue;
            };
            let isolated = self.assignments.is_isolating();
            if (isolated && next.chunk.stored_bytes() > 0) || self.marks.holds(id, slot.next) {
                // It is fetched again as records, or once the marks are passed.
                self.assignments.set_behind(id, true);
                continue;
            }
            let bytes = room.min(left).min(DELIVERY_BYTES);
            if bytes == 0 {
                self.undelivered.push(next);
                continue;
            }
            let (assignment, rewinds, is_idle) = (slot.id, slot.rewinds, slot.next == slot.processed);
            let dead_letter = slot.set_aside.map(|(offset, _)| offset).filter(|offset| *offset > slot.next);
            if let Some(end) = slot.end.or(dead_letter).into_iter().chain(self.marks.limit(id)).min() {
                next.chunk.stop_at(end);
            }
            let records = if isolated { 1 } else { usize::MAX };
            let mut room = Room { records, bytes, is_empty: deliveries.is_empty() };
            let (delivery, items, stop) = take(&mut next.chunk, &mut room);
            if delivery.next_offset > delivery.offset {
                let record = delivery.records.first().map(|(offset, _)| *offset);
                if isolated {
                    self.assignments.isolate(id, record, Instant::now());
                }
                self.assignments.deliver(id, delivery.next_offset, &items);
                // The first item can exceed the room.
                let used = (bytes - room.bytes).max(items.iter().map(|(_, size)| size).sum::<usize>());
                left = left.saturating_sub(RECORD_OVERHEAD + used);
                let meter = next.chunk.meter(&self.messages.metadata, &self.ctx);
                meter.count_batches(&delivery.batches);
                meter.count_records(delivery.records.iter().map(|(_, record)| record));
                deliveries.push(PartitionDelivery { assignment, rewinds, isolated, ..delivery });
                self.sent.push(next.charge.clone());
            }
            match stop {
                Stop::ChunkEmpty => {}
                Stop::ResponseFull => self.undelivered.push(next),
                // The stream fails only once the records before the batch are processed, so that they are committed.
                Stop::Unreadable(error) if is_idle && deliveries.is_empty() => return Err(error),
                Stop::Unreadable(_) => {
                    self.failed.insert(id);
                }
            }
        }
        self.needs_plan |= self.undelivered.len() < count;
        Ok(deliveries)
    }
}

/// What a delivery occupies of the window: bytes that are free once everything before their offset is processed.
type Items = Vec<(Offset, usize)>;

/// The next delivery of a chunk, without the fields of its assignment.
fn take(chunk: &mut Chunk, room: &mut Room) -> (PartitionDelivery, Items, Stop) {
    let mut delivery = PartitionDelivery { offset: chunk.next, ..PartitionDelivery::default() };
    let mut items = Items::new();
    let stop = if chunk.stored_bytes() > 0 {
        let (gap, batches, stop) = chunk.take_stored(room);
        items.extend(batches.iter().map(|(batch, end)| (*end, batch.bytes.len())));
        delivery.gap = gap;
        delivery.batches = batches.into_iter().map(|(batch, _)| batch).collect();
        stop
    } else {
        let (part, _, stop) = chunk.take(room);
        items
            .extend(part.records.iter().map(|(offset, record)| (Offset(offset.0 + 1), counted_size(record))));
        delivery.gap = part.gap;
        delivery.records = part.records;
        stop
    };
    delivery.next_offset = chunk.next;
    let taken = chunk.redriven.partition_point(|record| record.position < chunk.next);
    delivery.redriven = chunk.redriven.drain(..taken).filter(|r| r.position >= delivery.offset).collect();
    if items.is_empty() {
        // The client has to keep even an empty delivery until its turn comes.
        items.push((chunk.next, RECORD_OVERHEAD));
    }
    (delivery, items, stop)
}
