//! Moves the records of unwritten batches to the partitions that their keys have after a growth (P4 in docs/protocol/growth.md).

use std::{collections::VecDeque, num::NonZeroU32, ops::Range, sync::Arc};

use parking_lot::MutexGuard;
use tidemill_record::{BatchError, BatchHeader, Compression, HeaderRef, Record, partition_for_key, records};

use super::{Accumulator, Body, Closed, Identity, LIMITS};
use crate::producer::{SendRecord, delivery::BatchState};

/// How the records of a batch came to its partition.
#[derive(Debug, Default)]
pub(in crate::producer) struct Routing {
    /// The partition count that its frame carries, or 0.
    pub(in crate::producer) over: u32,
    /// A producer that is not idempotent may have written some of its records before the growth.
    pub(in crate::producer) in_doubt: bool,
    /// The records that have a key but name their partition, in order.
    named: Vec<Range<u32>>,
}

impl Routing {
    /// Notes record number `index` of the batch.
    #[inline]
    pub(super) fn note(&mut self, record: &SendRecord<'_>, index: u32, key_count: u32) {
        if record.key.is_none() {
            return;
        }
        if record.partition.is_none() {
            self.over = key_count;
        } else if let Some(last) = self.named.last_mut().filter(|last| last.end == index) {
            last.end += 1;
        } else {
            self.named.push(index..index + 1);
        }
    }

    fn is_named(&self, index: u32) -> bool {
        let at = self.named.partition_point(|run| run.end <= index);
        self.named.get(at).is_some_and(|run| run.contains(&index))
    }
}

/// Routes keys over all of a topic's partitions from now on, beginning with the records that are not written yet.
///
/// `unwritten` has, for each partition, the batches that were taken back from its lane. The new batches are closed, and the
/// deliveries follow their records.
pub(in crate::producer) fn reroute(
    partitions: &mut [MutexGuard<'_, Accumulator>],
    unwritten: Vec<VecDeque<Closed>>,
    key_count: NonZeroU32,
    max_bytes: usize,
) {
    let mut batches = Vec::new();
    for ((acc, mut taken), index) in partitions.iter_mut().zip(unwritten).zip(0_u32..) {
        acc.take_back(&mut taken);
        acc.key_count = key_count.get();
        batches.extend(taken.into_iter().map(|batch| (index, batch)));
    }
    // The sort is stable, and the batches of one partition are in this order already.
    batches.sort_by_key(|(_, batch)| batch.born);
    for (origin, mut batch) in batches {
        let all = match decode(&mut batch.body) {
            Ok(all) => all,
            Err(error) => {
                partitions[origin as usize].closed.push_back(Closed { body: Body::Refused(error), ..batch });
                continue;
            }
        };
        let mut places = Vec::with_capacity(all.len());
        let mut reserved = batch.reserved;
        for (record, index) in all.iter().zip(0_u32..) {
            let share = reserved / (all.len() - places.len());
            reserved -= share;
            let moving_key = record.key.as_deref().filter(|_| !batch.routing.is_named(index));
            let target = moving_key.map_or(origin, |key| partition_for_key(key, key_count));
            let moved = Moved { record, from: &batch, is_by_key: moving_key.is_some(), reserved: share };
            places.push(partitions[target as usize].append_moved(target, &moved, max_bytes));
        }
        batch.state.forward(places);
    }
    for acc in partitions {
        acc.close();
    }
}

/// A record on its way into a new batch.
struct Moved<'a> {
    record: &'a Record,
    from: &'a Closed,
    is_by_key: bool,
    /// Its part of the memory that the old batch holds, in bytes.
    reserved: usize,
}

impl Accumulator {
    /// Adds to `taken` the batches that must be built again with it, and frees the sequences of all of them.
    fn take_back(&mut self, taken: &mut VecDeque<Closed>) {
        self.close();
        let kept = if taken.is_empty() {
            self.closed.iter().take_while(|batch| batch.routing.over == 0).count()
        } else {
            0
        };
        taken.extend(self.closed.drain(kept..));
        let first = taken.iter().find_map(|batch| match &batch.body {
            Body::Sealed(bytes) => BatchHeader::parse(bytes).ok()?.producer(),
            Body::Raw(_) | Body::Refused(_) => None,
        });
        if let Identity::Known { id, epoch } | Identity::Transactional { id, epoch } = self.identity
            && let Some(first) = first
            && (first.id, first.epoch) == (id, epoch)
        {
            self.next_sequence = first.base_sequence;
        }
    }

    /// Returns the record's new batch, and its index there.
    fn append_moved(
        &mut self,
        partition: u32,
        moved: &Moved<'_>,
        max_bytes: usize,
    ) -> (Arc<BatchState>, u32) {
        let Moved { record, from, is_by_key, reserved } = *moved;
        let names: Vec<_> = record.headers.iter().map(tidemill_record::Header::key_str).collect();
        let headers: Vec<_> = names
            .iter()
            .zip(&record.headers)
            .map(|(key, header)| HeaderRef { key, value: header.value.as_deref() })
            .collect();
        let again = SendRecord {
            partition: if is_by_key { None } else { Some(partition) },
            headers: &headers,
            ..SendRecord::new(record.key.as_deref(), record.value.as_deref())
        };
        // The record was counted when it was sent, and the driver collects its batch without an announcement.
        let (taken, announced) = (self.taken, self.announced);
        let appended = self.append(partition, &again, record.timestamp, reserved, max_bytes);
        self.taken = taken;
        self.announced = announced;
        match appended {
            Ok(appended) => {
                // The append has closed the batch if it filled it.
                let open = self.open.as_mut().map(|open| (&mut open.born, &mut open.routing));
                let closed = self.closed.back_mut().map(|batch| (&mut batch.born, &mut batch.routing));
                if let Some((born, routing)) = open.or(closed) {
                    // The delivery timeout does not start again.
                    *born = from.born.min(*born);
                    routing.in_doubt |= from.routing.in_doubt;
                }
                (appended.state, appended.index)
            }
            Err(error) => {
                let state = BatchState::new(partition);
                self.closed.push_back(Closed {
                    state: state.clone(),
                    reserved,
                    born: from.born,
                    count: 1,
                    body: Body::Refused(error),
                    routing: Routing { in_doubt: from.routing.in_doubt, ..Routing::default() },
                });
                (state, 0)
            }
        }
    }
}

fn decode(body: &mut Body) -> Result<Vec<Record>, BatchError> {
    let bytes = match body {
        Body::Raw(builder) => builder.finish(Compression::None, None)?,
        Body::Sealed(bytes) => bytes.clone(),
        Body::Refused(error) => return Err(error.clone()),
    };
    records(&bytes, &LIMITS)?.collect()
}
