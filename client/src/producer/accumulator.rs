//! Where the records of one partition become batches.

mod reroute;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_record::{
    BatchBuilder, BatchError, BatchOptions, Compression, HEADER_BYTES, Limits, ProducerFields,
};
use tidemill_runtime::defaults;
use tokio::time::Instant;

pub(super) use self::reroute::{Routing, reroute};
use super::{SendRecord, delivery::BatchState, memory::Share, topic::Sticky};

/// A partition without a batch for so long takes a new producer id before its next one: the broker may have forgotten
/// the old one, and nothing of it is undecided (2.1.5).
const IDLE_IDENTITY: Duration = Duration::from_secs(defaults::PRODUCER_EXPIRY.as_secs() / 2);

/// What a batch may have is decided by the caller's limits before the append.
const LIMITS: Limits = Limits { batch: 256 << 20, inflated: 256 << 20, ..Limits::DEFAULT };

/// Only so many records of a batch look whether it is overdue. The clock is slow beside a small record, and a producer that has more within
/// its linger loses by twice as many batches what it would gain by their leaving sooner (docs/data-path.md).
const LOOKING: u32 = 64;

/// Who the batches of a partition are from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    /// Not idempotent.
    Anonymous,
    /// A producer id is being asked for; batches wait unsealed.
    Wanted,
    /// Batches are sealed with it.
    Known {
        /// Producer id.
        id: i64,
        /// Its epoch.
        epoch: i16,
    },
    /// Batches belong to the transaction of this producer id and epoch. Only the coordinator replaces them.
    Transactional {
        /// Producer id.
        id: i64,
        /// Its epoch.
        epoch: i16,
    },
}

/// A partition as `send` sees it.
#[derive(Debug)]
pub(super) struct Partition {
    /// Place among all partitions of the producer.
    pub(super) lane: usize,
    pub(super) topic: Arc<str>,
    pub(super) topic_id: u64,
    pub(super) index: u32,
    pub(super) sticky: Arc<Sticky>,
    /// The memory of its topic.
    pub(super) share: Arc<Share>,
    pub(super) acc: Mutex<Accumulator>,
}

/// Open and closed batches.
#[derive(Debug)]
pub(super) struct Accumulator {
    builder: BatchBuilder,
    open: Option<Open>,
    pub(super) identity: Identity,
    next_sequence: i32,
    compression: Compression,
    linger: Duration,
    /// Not yet taken by the driver.
    pub(super) closed: VecDeque<Closed>,
    /// The driver was told that there is something to look at.
    pub(super) announced: bool,
    last_size: usize,
    /// The size limit of the last append, which compression must not exceed either.
    max_bytes: usize,
    last_closed: Instant,
    /// Records taken so far.
    pub(super) taken: u64,
    /// The number of partitions over which the keys that come here are routed.
    pub(super) key_count: u32,
}

#[derive(Debug)]
struct Open {
    state: Arc<BatchState>,
    reserved: usize,
    born: Instant,
    due: Due,
    routing: Routing,
}

/// Whether an open batch should have been closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    No,
    /// It could not be sent yet, and grows meanwhile.
    Held,
    /// The same, and records without key have come to it since then: they have to be led on, as from any batch.
    Visited(Instant),
}

/// A batch that gets no more records.
#[derive(Debug)]
pub(super) struct Closed {
    pub(super) state: Arc<BatchState>,
    /// Bytes of the memory bound that it holds.
    pub(super) reserved: usize,
    /// When its first record came.
    pub(super) born: Instant,
    /// Records.
    pub(super) count: i32,
    pub(super) body: Body,
    pub(super) routing: Routing,
}

/// The records of a closed batch.
#[derive(Debug)]
pub(super) enum Body {
    /// Waits for a producer id.
    Raw(Box<BatchBuilder>),
    /// Final: these bytes are sent, however often (2.1.4).
    Sealed(Bytes),
    /// The codec refused it.
    Refused(BatchError),
}

/// What an append did.
pub(super) struct Appended {
    pub(super) state: Arc<BatchState>,
    pub(super) index: u32,
    /// The driver has to look.
    pub(super) announce: bool,
    /// A batch was closed, so that records without key go elsewhere.
    pub(super) closed: bool,
}

fn builder() -> BatchBuilder {
    BatchBuilder::new(LIMITS)
}

impl Accumulator {
    pub(super) fn new(identity: Identity, compression: Compression, linger: Duration) -> Self {
        Self {
            builder: builder(),
            open: None,
            identity,
            next_sequence: 0,
            compression,
            linger,
            closed: VecDeque::new(),
            announced: false,
            last_size: 0,
            max_bytes: 0,
            last_closed: Instant::now(),
            taken: 0,
            key_count: 0,
        }
    }

    /// Adds a record for which `reserved` bytes were taken; batches stay within `max_bytes`.
    #[inline]
    pub(super) fn append(
        &mut self,
        partition: u32,
        record: &SendRecord<'_>,
        timestamp: i64,
        reserved: usize,
        max_bytes: usize,
    ) -> Result<Appended, BatchError> {
        self.max_bytes = max_bytes;
        let mut closed = false;
        if self.open.is_some() {
            let more = self.builder.record_size(timestamp, record.key, record.value, record.headers);
            if self.builder.size().saturating_add(more) > max_bytes {
                self.close();
                closed = true;
            }
        }
        if self.builder.is_empty() && self.last_size > 0 {
            // A byte too few would double the buffer and copy it.
            self.builder.reserve((self.last_size + self.last_size / 8).min(max_bytes));
        }
        let index = self.builder.append(timestamp, record.key, record.value, record.headers);
        let index = match index {
            Ok(i) => i.unsigned_abs(),
            Err(e) => {
                // A batch that was closed on the way is announced by the driver's linger timer at the latest.
                return Err(e);
            }
        };
        self.taken += 1;
        let opened = self.open.is_none();
        let open = self.open.get_or_insert_with(|| Open {
            state: BatchState::new(partition),
            reserved: 0,
            born: Instant::now(),
            due: Due::No,
            routing: Routing::default(),
        });
        open.reserved += reserved;
        open.routing.note(record, index, self.key_count);
        let visited = open.due == Due::Held && record.key.is_none();
        if visited {
            open.due = Due::Visited(Instant::now());
        }
        // The driver's timer counts whole milliseconds and is up to two late; a record that finds its batch overdue tells it sooner.
        let overdue = !opened && index < LOOKING && open.due == Due::No && open.born.elapsed() >= self.linger;
        let state = open.state.clone();
        // No further record of a usual size fits: no need to wait for it.
        if self.builder.size() + HEADER_BYTES >= max_bytes {
            self.close();
            closed = true;
        }
        let announce =
            (opened || closed || visited || overdue) && !std::mem::replace(&mut self.announced, true);
        Ok(Appended { state, index, announce, closed })
    }

    /// When the open batch was begun.
    pub(super) fn open_since(&self) -> Option<Instant> {
        self.open.as_ref().map(|o| o.born)
    }

    /// From when the linger time counts; `None` when no time is waited for.
    pub(super) fn lingers_since(&self) -> Option<Instant> {
        self.open.as_ref().and_then(|o| match o.due {
            Due::No => Some(o.born),
            Due::Held => None,
            Due::Visited(at) => Some(at),
        })
    }

    /// The open batch is due, but stays open until [`Self::close_held`] or until it is full.
    pub(super) fn hold(&mut self) {
        if let Some(open) = &mut self.open {
            open.due = Due::Held;
        }
    }

    /// When the open batch was begun, if it is held.
    pub(super) fn held_since(&self) -> Option<Instant> {
        self.open.as_ref().filter(|o| o.due != Due::No).map(|o| o.born)
    }

    /// Answers whether there was such a batch.
    pub(super) fn close_held(&mut self) -> bool {
        let held = self.held_since().is_some();
        if held {
            self.close();
        }
        held
    }

    /// Closes the open batch, if there is one.
    pub(super) fn close(&mut self) {
        let Some(open) = self.open.take() else { return };
        let now = Instant::now();
        let forgotten = now.duration_since(self.last_closed) > IDLE_IDENTITY;
        if forgotten && self.next_sequence != 0 && matches!(self.identity, Identity::Known { .. }) {
            self.identity = Identity::Wanted;
        }
        self.last_closed = now;
        self.last_size = self.builder.size();
        let count = self.builder.count();
        let body = if self.identity == Identity::Wanted {
            Body::Raw(Box::new(std::mem::replace(&mut self.builder, builder())))
        } else {
            let sealed = seal(
                &mut self.builder,
                self.identity,
                &mut self.next_sequence,
                self.compression,
                self.max_bytes,
            );
            if matches!(sealed, Body::Refused(_)) {
                self.builder.clear();
            }
            sealed
        };
        self.closed.push_back(Closed {
            state: open.state,
            reserved: open.reserved,
            born: open.born,
            count,
            body,
            routing: open.routing,
        });
    }

    /// Starts the sequences of the next transaction.
    pub(super) fn restart(&mut self, identity: Identity) {
        self.identity = identity;
        self.next_sequence = 0;
    }

    /// A new producer id: sequences begin at 0, and the batches that waited for it are sealed, in order.
    pub(super) fn adopt<'a>(&mut self, id: i64, epoch: i16, waiting: impl Iterator<Item = &'a mut Closed>) {
        self.identity = Identity::Known { id, epoch };
        self.next_sequence = 0;
        for batch in waiting {
            if let Body::Raw(b) = &mut batch.body {
                batch.body =
                    seal(b, self.identity, &mut self.next_sequence, self.compression, self.max_bytes);
            }
        }
    }
}

/// Fixes the bytes and takes the sequences, which never change again.
fn seal(
    builder: &mut BatchBuilder,
    identity: Identity,
    next_sequence: &mut i32,
    compression: Compression,
    max_bytes: usize,
) -> Body {
    let last = builder.count() - 1;
    let producer = match identity {
        Identity::Known { id, epoch } | Identity::Transactional { id, epoch } => {
            Some(ProducerFields { id, epoch, base_sequence: *next_sequence })
        }
        Identity::Anonymous | Identity::Wanted => None,
    };
    let transactional = matches!(identity, Identity::Transactional { .. });
    let options = BatchOptions { compression, producer, transactional, ..BatchOptions::default() };
    match builder.finish_with_limit(max_bytes, &options) {
        Ok(bytes) => {
            if let Some(p) = producer {
                *next_sequence = p.next_sequence(last);
            }
            Body::Sealed(bytes)
        }
        Err(e) => Body::Refused(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends so many records and closes the batch; how often memory is asked for.
    fn allocations(acc: &mut Accumulator, records: u32) -> u64 {
        let counted = allocation_counter::measure(|| {
            for _ in 0..records {
                let value = [7; 100];
                let record = SendRecord::new(None, Some(&value));
                acc.append(0, &record, 1, 148, 1 << 20).unwrap();
            }
            acc.close();
        });
        acc.closed.clear();
        counted.count_total
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_tells_of_an_overdue_batch() {
        let linger = Duration::from_millis(1);
        let mut acc = Accumulator::new(Identity::Anonymous, Compression::None, linger);
        let mut announces = || {
            acc.announced = false;
            acc.append(0, &SendRecord::new(None, None), 1, 48, 1 << 20).unwrap().announce
        };
        assert!(announces(), "a new batch");
        assert!(!announces());
        tokio::time::advance(linger).await;
        assert!(announces());
    }

    /// The same on every machine, however busy: what keeps `send` cheap.
    #[test]
    fn a_record_costs_no_allocation() {
        let mut acc =
            Accumulator::new(Identity::Known { id: 1, epoch: 0 }, Compression::None, Duration::ZERO);
        // Grows what is used again: a batch is given the size of the one before it.
        allocations(&mut acc, 5_000);
        allocations(&mut acc, 5_000);
        let (many, few) = (allocations(&mut acc, 5_000), allocations(&mut acc, 10));
        assert_eq!(many, few);
        assert!(many <= 6, "{many} allocations per batch");
    }
}
