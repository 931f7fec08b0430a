//! Two runs append one partition to a model of Kafka, while they are killed, requests are lost or late, and both sides compact.

use std::{
    cell::{Cell, RefCell},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use futures::FutureExt;
use tidemill_record::{BatchHeader, Compression, Record, records};
use tidemill_types::{Offset, Version, mirror::revert::RevertCursor};

use super::{
    append::{Foreign, Goal, Sides, append},
    batch::oversize,
    cursor::{self, Cuts, Tail, TailBatch},
};
use crate::tools::{
    reader::{Item, LIMITS},
    run::{Result, unavailable},
};

const PROMOTED: Offset = Offset(100);
const END: Offset = Offset(160);
/// About four records.
const LIMIT: usize = 125;

/// Its value and its timestamp are its local offset.
fn item(offset: i64, key: u64) -> Item {
    let (key, value) = (Some(key.to_string().into()), Some(offset.to_string().into()));
    let record = Record { offset_delta: 0, timestamp: offset, key, value, headers: Vec::new() };
    Item { offset: Offset(offset), record, compression: Compression::None }
}

#[derive(Default)]
struct World {
    random: Cell<u64>,
    local: RefCell<Vec<Item>>,
    cursor: RefCell<Option<RevertCursor>>,
    /// Every batch that the source has accepted.
    source: RefCell<Vec<(BatchHeader, Vec<Record>)>>,
    /// Requests that the source has not seen yet.
    late: RefCell<Vec<Bytes>>,
    producers: Cell<i64>,
    /// The source has forgotten the batches before this index.
    remembered: Cell<usize>,
}

impl World {
    fn new(seed: u64) -> Self {
        let world = Self { random: seed.into(), ..Self::default() };
        // The gaps stand for markers and aborted records.
        let offsets = (PROMOTED.0..END.0).filter(|_| world.below(4) > 0);
        world.local.replace(offsets.map(|offset| item(offset, world.below(12))).collect());
        world
    }

    fn below(&self, limit: u64) -> u64 {
        self.random.set(self.random.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        (self.random.get() >> 33) % limit
    }

    /// Lets something else happen, and sometimes fails.
    async fn network(&self) -> Result<()> {
        let mut has_waited = false;
        std::future::poll_fn(|_| {
            if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        if self.below(15) == 0 { Err(unavailable("lost")) } else { Ok(()) }
    }

    fn source_end(&self) -> Offset {
        self.source.borrow().last().map_or(PROMOTED, |(header, _)| header.next_offset())
    }

    /// Applies Kafka's rules for an idempotent producer.
    fn produce(&self, batch: &Bytes) -> Result<Option<Offset>> {
        assert!(batch.len() <= LIMIT);
        let all = records(batch, &LIMITS).unwrap();
        let new = BatchHeader { base_offset: self.source_end(), ..*all.header() };
        let mut source = self.source.borrow_mut();
        let known = source[self.remembered.get()..].iter().rev().map(|(header, _)| *header);
        let recent: Vec<_> = known.filter(|header| header.producer_id == new.producer_id).take(5).collect();
        if let Some(same) =
            recent.iter().find(|old| (old.base_sequence, old.count) == (new.base_sequence, new.count))
        {
            return Ok(Some(same.base_offset));
        }
        match recent.first() {
            None if new.base_sequence != 0 => return Ok(None),
            Some(last) if last.base_sequence + last.count != new.base_sequence => {
                return Err(unavailable("out of order"));
            }
            _ => source.push((new, all.map(Result::unwrap).collect())),
        }
        Ok(Some(new.base_offset))
    }

    fn deliver_late(&self) {
        // Nobody waits for the response.
        drop(self.late.borrow_mut().pop().map(|batch| self.produce(&batch)));
    }

    fn compact_here(&self) {
        let all = self.local.borrow().clone();
        let is_replaced =
            |old: &Item| all.iter().any(|new| new.offset > old.offset && new.record.key == old.record.key);
        self.local.borrow_mut().retain(|item| !is_replaced(item) || self.below(3) > 0);
    }

    fn appended(&self) -> Vec<Offset> {
        self.source.borrow().iter().flat_map(|(_, all)| all).map(|record| Offset(record.timestamp)).collect()
    }

    async fn run(&self, cuts: &Cuts, end: Offset) -> Result<RevertCursor, Foreign> {
        loop {
            match append(&mut Broker(self, None), &Goal { end, cuts, limit: LIMIT }).await {
                Ok(result) => return result,
                Err(error) => assert!(error.code().retryable(), "{error}"),
            }
        }
    }

    fn run_with_faults(&self, cuts: &Cuts, end: Offset) -> Result<RevertCursor, Foreign> {
        let start = || self.run(cuts, end).boxed_local();
        let mut runs = [start(), start()];
        for _ in 0..100_000 {
            let run = &mut runs[usize::from(self.below(3) == 0)];
            match self.below(60) {
                0 => self.compact_here(),
                1..=2 => *run = start(),
                3..=6 => self.deliver_late(),
                _ => {
                    if let Poll::Ready(result) = run.poll_unpin(&mut Context::from_waker(Waker::noop())) {
                        return result;
                    }
                }
            }
        }
        panic!("no run finishes");
    }
}

struct Broker<'a>(&'a World, Option<Item>);

impl Sides for Broker<'_> {
    async fn load(&self) -> Result<RevertCursor> {
        self.0.network().await?;
        Ok(self.0.cursor.borrow().clone().unwrap_or_else(|| cursor::initial(PROMOTED)))
    }

    async fn store(&self, cursor: &RevertCursor) -> Result<bool> {
        let is_current = self.load().await?.version == cursor.version;
        if is_current {
            self.0
                .cursor
                .replace(Some(RevertCursor { version: Version(cursor.version.0 + 1), ..cursor.clone() }));
        }
        self.0.network().await.map(|()| is_current)
    }

    async fn read(&mut self, from: Offset) -> Result<Option<&Item>> {
        if self.0.below(4) == 0 {
            self.0.network().await?;
        }
        self.1 = self.0.local.borrow().iter().find(|item| item.offset >= from).cloned();
        Ok(self.1.as_ref())
    }

    async fn tail(&self, from: Offset) -> Result<Tail> {
        self.0.network().await?;
        let end = self.0.source_end();
        self.0.network().await?;
        let (source, is_compacted) = (self.0.source.borrow(), self.0.below(2) == 0);
        let is_kept = |old: &&Record| {
            let mut all = source.iter().flat_map(|(_, all)| all);
            !is_compacted || !all.any(|new| new.key == old.key && new.timestamp > old.timestamp)
        };
        let batch =
            source.iter().filter(|(header, _)| header.next_offset() > from).find_map(|(header, all)| {
                let fingerprint = Some(cursor::fingerprint(all.iter().rfind(is_kept)?));
                Some(TailBatch { producer: header.producer_id, next: header.next_offset(), fingerprint })
            });
        Ok(Tail { end, batch })
    }

    async fn new_producer(&self) -> Result<(i64, i16)> {
        self.0.network().await?;
        Ok((self.0.producers.replace(self.0.producers.get() + 1), 0))
    }

    async fn send(&mut self, batch: Bytes) -> Result<Option<Offset>> {
        self.0.network().await?;
        if self.0.below(4) == 0 {
            self.0.late.borrow_mut().push(batch);
            return Err(unavailable("timed out"));
        }
        let result = self.0.produce(&batch);
        self.0.network().await.and(result)
    }
}

fn check_complete(world: &World, seed: u64) {
    while !world.late.borrow().is_empty() {
        world.deliver_late();
    }
    let appended = world.appended();
    assert!(appended.is_sorted_by(|a, b| a < b), "seed {seed} repeats a record: {appended:?}");
    assert!(
        world.local.borrow().iter().all(|item| appended.contains(&item.offset)),
        "seed {seed} loses a record"
    );
}

#[test]
fn interrupted_runs_append_each_record_once_and_find_the_exact_positions() {
    for seed in 0..1_000 {
        let world = World::new(seed);
        let cuts: Cuts = (95..=END.0).filter(|_| world.below(10) == 0).map(Offset).collect();
        let cursor = world.run_with_faults(&cuts, END).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        check_complete(&world, seed);
        for cut in cuts {
            let read = i64::try_from(world.appended().partition_point(|offset| *offset < cut)).unwrap();
            assert_eq!(
                cursor::translate(&cursor, PROMOTED, cut),
                (cut, Offset(cut.min(PROMOTED).0 + read)),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_revert_continues_after_the_source_has_forgotten_its_producer() {
    for seed in 0..100 {
        let world = World::new(seed);
        world.run_with_faults(&Cuts::new(), Offset(130)).unwrap();
        world.late.take();
        world.remembered.set(world.source.borrow().len());
        world.run_with_faults(&Cuts::new(), END).unwrap();
        check_complete(&world, seed);
    }
}

#[test]
fn a_batch_of_another_producer_is_not_taken_for_an_attempt_with_the_same_records() {
    let (world, cuts) = (World::new(1), Cuts::new());
    let mut run = world.run(&cuts, END).boxed_local();
    while world.appended().is_empty() {
        assert!(run.poll_unpin(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    world.source.borrow_mut()[0].0.producer_id = 999;
    world.late.take();
    assert!(world.run_with_faults(&cuts, END).is_err());
    assert_eq!(world.source.borrow().len(), 1);
}

#[test]
fn a_record_is_too_large_only_if_its_own_compression_does_not_help() {
    let mut large = item(0, 0);
    large.record.value = Some(vec![0; 5_000].into());
    assert_eq!(oversize(&large, 1_000).unwrap(), Some(5_071));
    assert_eq!(oversize(&Item { compression: Compression::Gzip, ..large }, 1_000).unwrap(), None);
}
