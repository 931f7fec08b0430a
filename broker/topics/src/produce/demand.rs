//! Finds out what a write asks of the queues that read its topic.

use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::Record,
    deadline::Deadline,
    error::RequestError,
    metadata::{Readers, Topic},
};
use tidemill_queue::{Options, Overflow};
use tidemill_record::{Batch, Limits};
use tidemill_types::GroupName;

use super::{
    Writes,
    room::{Demand, RoomPermit, Rooms},
};

/// Whether this broker has to check a write against the length limits of queues.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LengthCheck {
    /// It comes from a client.
    Needed,
    /// A broker has admitted its records, or they are dead letters, which no limit refuses.
    Done,
}

impl LengthCheck {
    /// Another broker forwards only what it has admitted.
    pub(super) fn of(ctx: &RequestContext) -> Self {
        if ctx.forwarded { Self::Done } else { Self::Needed }
    }
}

/// The queues that refuse new messages at their limits, each with an empty demand.
fn refusing(readers: &Readers) -> Vec<(Demand, &Options)> {
    let queues =
        readers.queues().filter(|(_, options)| options.enforced_overflow() == Some(Overflow::Reject));
    queues.map(|(queue, options)| (Demand::of(&queue.name, options), options)).collect()
}

/// Adds a record to the demand of each queue that takes it.
fn add(
    demands: &mut [(Demand, &Options)],
    (key, value): (Option<&[u8]>, Option<&[u8]>),
    has_header: &dyn Fn(&str, &[u8]) -> bool,
) {
    for (demand, _) in demands.iter_mut().filter(|(_, options)| options.filter.matches(key, has_header)) {
        demand.sizes.push(value.map_or(0, |value| value.len() as u64));
    }
}

fn non_empty(demands: Vec<(Demand, &Options)>) -> Vec<Demand> {
    demands.into_iter().map(|(demand, _)| demand).filter(|demand| !demand.sizes.is_empty()).collect()
}

impl Writes {
    /// What this broker knows about the room in queues with a length limit.
    pub fn rooms(&self) -> &Rooms {
        &self.rooms
    }

    /// Fails with `QUEUE_FULL` if a queue that takes one of the records is full. `except` is a queue that the caller checks
    /// itself. Keep the result until the records are written.
    pub async fn admit_records(
        &self,
        topic: &Topic,
        records: &[Record],
        except: Option<&GroupName>,
        deadline: Deadline,
    ) -> Result<Vec<RoomPermit>, RequestError> {
        let demands = self.record_demands(topic, records, except);
        if demands.is_empty() { Ok(Vec::new()) } else { self.rooms.admit_all(&demands, deadline).await }
    }

    fn record_demands(&self, topic: &Topic, records: &[Record], except: Option<&GroupName>) -> Vec<Demand> {
        let Some(readers) = self.metadata.readers(&topic.name) else { return Vec::new() };
        let mut demands = refusing(&readers);
        demands.retain(|(demand, _)| Some(&demand.queue) != except);
        for record in records {
            let has_header = |name: &str, value: &[u8]| {
                record.headers.iter().any(|h| h.key == name && h.value.as_deref() == Some(value))
            };
            add(&mut demands, (record.key.as_deref(), record.value.as_deref()), &has_header);
        }
        non_empty(demands)
    }

    pub(super) fn wake_queues(&self, readers: &Readers) {
        for (queue, options) in readers.queues().filter(|(_, options)| options.acts_on_arrival()) {
            self.rooms.wake(&queue.name, options.id);
        }
    }

    /// Wakes the topic's queues that must read a write at once, and returns what it asks of those that may refuse it.
    pub(super) fn announce(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        readers: &Readers,
        batches: &[Batch],
        check: LengthCheck,
    ) -> Vec<Demand> {
        self.wake_queues(readers);
        let mut demands = if check == LengthCheck::Needed { refusing(readers) } else { Vec::new() };
        if demands.is_empty() {
            return Vec::new();
        }
        let (limits, mut inflated) = (Limits { batch: topic.max_batch, ..Limits::DEFAULT }, 0);
        for batch in batches {
            let Ok(records) = batch.records_counted(&limits, &mut inflated) else { continue };
            for record in records.map_while(Result::ok) {
                let has_header = |name: &str, value: &[u8]| {
                    record
                        .headers
                        .iter()
                        .any(|h| h.key == name.as_bytes() && h.value.as_deref() == Some(value))
                };
                add(&mut demands, (record.key.as_deref(), record.value.as_deref()), &has_header);
            }
        }
        ctx.principal.charge_work(Work::Inflated(inflated));
        non_empty(demands)
    }
}
