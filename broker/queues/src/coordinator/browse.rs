//! Pages through the messages of a queue without leasing them.
//!
//! The coordinator lists the messages in its index. Where a partition has more than the index holds, the page continues with
//! the records that the queue has not read yet.

use std::{ops::Range, sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::RequestContext,
    api::{ListedMessage, MessagePage, ReceivedMessage, position::Position},
    deadline::Deadline,
    error::RequestError,
    metadata::{Topic, name_of},
};
use tidemill_queue::{Grant, Listed, MessageState, Queue};
use tidemill_record::Record;
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{calls::requests::Browse, catalog::definition::Definition, headers, receipt::Receipts, records};

/// The most that one page reads of a partition's unread records.
const UNREAD_BYTES: u32 = 1 << 20;
/// The size of a message's ID, position and numbers in a response.
const MESSAGE_OVERHEAD: usize = 128;
/// A page that has messages ends after this time, because each further one may need a read from the bucket.
const READ_TIME: Duration = Duration::from_secs(5);

/// What one partition contributes to a page.
struct Part {
    id: PartitionId,
    listed: Vec<Listed>,
    /// The offsets after those messages that the queue has not read.
    unread: Range<u64>,
    /// The parts of them that a mirror's source has settled.
    settled: Vec<Range<u64>>,
}

/// The parts of a page, and the first indexed message after them. `ends` is in order. `None` if a partition is not open.
fn select(
    queue: &Queue,
    ends: &[(PartitionId, u64)],
    browse: Browse,
) -> Option<(Vec<Part>, Option<Position>)> {
    let (mut parts, mut room) = (Vec::new(), browse.max_messages as usize);
    for &(id, end) in ends {
        let from = match browse.from {
            Some(from) if id < from.partition => continue,
            Some(from) if id == from.partition => from.offset,
            _ => 0,
        };
        let partition = queue.partitions.get(&id)?;
        let mut listed = partition.list(from, room + 1);
        if let Some(offset) = listed.get(room).map(|next| next.offset) {
            listed.truncate(room);
            parts.push(Part { id, listed, unread: 0..0, settled: Vec::new() });
            return Some((parts, Some(Position { partition: id, offset })));
        }
        room -= listed.len();
        let mut unread = from.max(partition.cursor())..end;
        let settled = partition.settled_unread(unread.clone());
        if let Some(first) = settled.first().filter(|first| first.start == unread.start) {
            unread.start = first.end;
        }
        parts.push(Part { id, listed, unread, settled });
    }
    Some((parts, None))
}

/// A page that is being filled.
struct PageBuilder<'a> {
    coordinator: &'a Coordinator,
    queue: &'a Definition,
    receipts: Receipts,
    browse: Browse,
    last_read: Deadline,
    messages: Vec<ListedMessage>,
    bytes: usize,
}

impl PageBuilder<'_> {
    fn is_complete(&self) -> bool {
        self.messages.len() >= self.browse.max_messages as usize
            || (!self.messages.is_empty() && self.last_read.passed())
    }

    /// Returns false if the message does not fit.
    fn add(&mut self, (topic, id): (&Topic, PartitionId), listed: Listed, record: Record) -> bool {
        let Listed { offset, state, deliveries, first_ms, error } = listed;
        let texts = topic.name.len() + error.as_ref().map_or(0, String::len);
        self.bytes += records::size(&record) + texts + MESSAGE_OVERHEAD;
        let is_too_large = !self.messages.is_empty() && self.bytes > self.browse.max_bytes as usize;
        if is_too_large || self.messages.len() >= self.browse.max_messages as usize {
            return false;
        }
        let grant = Grant { offset, token: 0, deliveries, first_ms, repeats: 0 };
        let message = self.coordinator.received((self.queue, &self.receipts), (topic, id), grant, record);
        self.messages.push(ListedMessage {
            position: Position { partition: id, offset }.to_string(),
            state,
            error,
            message: ReceivedMessage { receipt: String::new(), ..message },
        });
        true
    }

    /// Adds the messages of one read from `unread`. Returns the offset at which the next page continues, unless that was all.
    async fn add_unread(
        &mut self,
        ctx: &RequestContext,
        (topic, id): (&Topic, PartitionId),
        unread: Range<u64>,
        settled: &[Range<u64>],
    ) -> Result<Option<u64>, RequestError> {
        let (coordinator, queue, from) = (self.coordinator, self.queue, unread.start);
        if self.is_complete() {
            return Ok(Some(from));
        }
        let read =
            Box::pin(coordinator.bodies.read_records(ctx, (topic, id), from, UNREAD_BYTES, Duration::ZERO))
                .await?;
        if read.next <= from {
            return Err(RequestError::not_ready(&format!(
                "cannot read {} at offset {from}",
                name_of(topic, id)
            )));
        }
        let recipient = headers::recipient(queue.name(), &queue.options);
        for (offset, record) in read.chunks.iter().flat_map(|chunk| chunk.records_from(from)) {
            let listed =
                Listed { offset, state: MessageState::Unread, deliveries: 0, first_ms: 0, error: None };
            let run = settled.get(settled.partition_point(|run| run.end <= offset));
            if run.is_none_or(|run| offset < run.start)
                && headers::message(&record, offset, recipient, &queue.options).is_some()
                && !self.add((topic, id), listed, record)
            {
                return Ok(Some(offset));
            }
        }
        Ok((read.next < unread.end).then_some(read.next))
    }

    fn finish(self, next: Option<Position>) -> MessagePage {
        MessagePage { messages: self.messages, next: next.as_ref().map(ToString::to_string) }
    }
}

impl Coordinator {
    /// Runs a [`Browse`] at the coordinator.
    pub(crate) async fn browse_here(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        browse: Browse,
    ) -> Result<MessagePage, RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        let (queue, mut ends) = Box::pin(self.caught_up(ctx, &activity, FAR_BEHIND)).await?;
        if ends.is_empty() {
            return Ok(MessagePage::default());
        }
        ends.sort_unstable();
        let options = queue.options.clone();
        let selected = activity.observe(ctx.deadline, move |store, name, now| {
            let state = store.queue_mut(name)?;
            state.advance(&options, now);
            select(state, &ends, browse)
        });
        let (parts, next) =
            selected.await?.ok_or_else(|| RequestError::not_ready("the queue is being opened"))?;
        let mut page = PageBuilder {
            coordinator: self,
            queue: &queue,
            receipts: Receipts::of(self.node.cluster_id(), name),
            browse,
            last_read: ctx.deadline.at_most(READ_TIME),
            messages: Vec::new(),
            bytes: 0,
        };
        for Part { id, listed, unread, settled } in parts {
            let Some(topic) = queue.topic(id.topic) else { continue };
            for message in listed {
                let position = Position { partition: id, offset: message.offset };
                if page.is_complete() {
                    return Ok(page.finish(Some(position)));
                }
                let record = Box::pin(self.bodies.body(ctx, &activity, (topic, id), position.offset)).await?;
                if record.is_some_and(|record| !page.add((topic, id), message, record)) {
                    return Ok(page.finish(Some(position)));
                }
            }
            if unread.is_empty() {
                continue;
            }
            if let Some(offset) = page.add_unread(ctx, (topic, id), unread, &settled).await? {
                return Ok(page.finish(Some(Position { partition: id, offset })));
            }
        }
        Ok(page.finish(next))
    }
}
