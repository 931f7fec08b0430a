//! Transactions in a partition: guards, markers and isolation, across takeover, retention and compaction.

use std::sync::{Arc, atomic::Ordering};

use tidemill_partition_log::{FetchError, OffsetSpec, PartitionLog, ProduceError};
use tidemill_record::{
    Batch, BatchBuilder, BatchOptions, Limits, ProducerFields, check, check_stored, records,
};
use tidemill_transaction::{
    Isolation::{self, ReadCommitted, ReadUncommitted},
    Marker, Producer,
};
use tidemill_types::{CleanupPolicy, Offset, TopicConfig};

use crate::{
    cluster::{Cluster, NOW_MS, batch, produce, settle, submit, tick_until},
    compaction::{Map, cluster, config, fill, map_of, passes, put, read_all},
};

/// A transaction of its own epoch.
pub(crate) struct Transaction {
    producer: Producer,
    sequence: i32,
}

impl Transaction {
    pub(crate) async fn begin(log: &PartitionLog, id: i64, epoch: i16) -> Self {
        let transaction = Self { producer: Producer { id, epoch }, sequence: 0 };
        log.grant(transaction.producer, transaction.marker(true).number).await.unwrap();
        transaction
    }

    fn marker(&self, commit: bool) -> Marker {
        Marker { producer: self.producer, number: u64::from(self.producer.epoch.unsigned_abs()) + 1, commit }
    }

    fn batch(&mut self, key: &str, value: &str, timestamp: i64) -> Batch {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        builder.append(timestamp, Some(key.as_bytes()), Some(value.as_bytes()), &[]).unwrap();
        let Producer { id, epoch } = self.producer;
        let producer = Some(ProducerFields { id, epoch, base_sequence: self.sequence });
        self.sequence += 1;
        let bytes = builder
            .finish_with(&BatchOptions { producer, transactional: true, ..BatchOptions::default() })
            .unwrap();
        Batch { header: check(&bytes, &Limits::DEFAULT).unwrap(), bytes }
    }

    pub(crate) async fn write(
        &mut self,
        log: &Arc<PartitionLog>,
        value: &str,
    ) -> Result<Offset, ProduceError> {
        log.produce(vec![self.batch(value, value, NOW_MS)]).await.map(|outcome| outcome.base_offset)
    }

    pub(crate) async fn end(&self, log: &PartitionLog, commit: bool) {
        log.write_marker(self.marker(commit)).await.unwrap();
    }
}

/// The values that a consumer gets through reads of `bytes`. It must reach the end offset of its isolation.
async fn values_by(log: &Arc<PartitionLog>, isolation: Isolation, bytes: usize) -> Vec<String> {
    let end = log.list_offset_with(OffsetSpec::Latest, isolation).await.unwrap().unwrap().offset;
    let (mut values, mut at) = (Vec::new(), log.log_start());
    loop {
        let read = log.read_with(at, bytes, isolation).await.unwrap();
        for batch in &read.batches {
            assert!(!check_stored(&batch.bytes, &Limits::DEFAULT).unwrap().attributes.is_control());
            let records = records(&batch.bytes, &Limits::DEFAULT).unwrap();
            values.extend(records.map(|r| String::from_utf8(r.unwrap().value.unwrap().to_vec()).unwrap()));
        }
        if read.next_offset == at {
            assert_eq!(at, end);
            return values;
        }
        at = read.next_offset;
    }
}

pub(crate) async fn values(log: &Arc<PartitionLog>, isolation: Isolation) -> Vec<String> {
    let values = values_by(log, isolation, 1 << 20).await;
    assert_eq!(values_by(log, isolation, 1).await, values);
    values
}

#[tokio::test(start_paused = true)]
async fn bug_23_aborted_records_are_hidden_in_the_tail_cache_on_bookies_and_at_the_next_owner() {
    for cached in [true, false] {
        let c = if cached { Cluster::new() } else { cluster(|_| {}) };
        let log = c.serve(&c.broker(1)).await;
        produce(&log, "before").await;
        let (mut kept, mut lost) =
            (Transaction::begin(&log, 7, 0).await, Transaction::begin(&log, 8, 0).await);
        lost.write(&log, "lost-1").await.unwrap();
        kept.write(&log, "kept").await.unwrap();
        produce(&log, "between").await;
        lost.write(&log, "lost-2").await.unwrap();
        kept.end(&log, true).await;
        assert_eq!(values(&log, ReadCommitted).await, ["before"], "the older transaction is open");
        assert_eq!((log.last_stable_offset(), log.high_watermark()), (Offset(1), Offset(6)));

        let waiting = tokio::spawn({
            let log = log.clone();
            async move { log.wait_for_stable(Offset(1)).await }
        });
        settle().await;
        assert!(!waiting.is_finished());
        lost.end(&log, false).await;
        waiting.await.unwrap();
        assert_eq!(values(&log, ReadCommitted).await, ["before", "kept", "between"]);
        let next = c.serve(&c.broker(2)).await;
        assert_eq!(values(&next, ReadCommitted).await, ["before", "kept", "between"]);
        assert_eq!(values(&next, ReadUncommitted).await, ["before", "lost-1", "kept", "between", "lost-2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_inside_a_batch_that_becomes_durable_meanwhile_gets_no_open_transaction() {
    let c = Cluster::new();
    let b = c.broker(1);
    let log = c.serve(&b).await;
    produce(&log, "before").await;
    Transaction::begin(&log, 7, 0).await;
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    for value in ["open-1", "open-2"] {
        builder.append(NOW_MS, None, Some(value.as_bytes()), &[]).unwrap();
    }
    let producer = Some(ProducerFields { id: 7, epoch: 0, base_sequence: 0 });
    let bytes = builder
        .finish_with(&BatchOptions { producer, transactional: true, ..BatchOptions::default() })
        .unwrap();
    c.hold_adds(true);
    let written = submit(&log, Batch { header: check(&bytes, &Limits::DEFAULT).unwrap(), bytes }).await;

    // Without a valid session, the read waits for a barrier that follows the batch.
    b.meta.valid.store(false, Ordering::SeqCst);
    let reading = tokio::spawn({
        let log = log.clone();
        async move { log.read_with(Offset(2), 1 << 20, ReadCommitted).await }
    });
    settle().await;
    assert!(!reading.is_finished());
    c.hold_adds(false);
    assert_eq!(written.await.unwrap().base_offset, Offset(1));
    let read = reading.await.unwrap().unwrap();
    assert_eq!((read.batches.len(), read.next_offset, read.high_watermark), (0, Offset(2), Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn a_write_outside_of_its_transaction_is_rejected() {
    let c = Cluster::new();
    let log = c.serve(&c.broker(1)).await;
    let mut unknown = Transaction { producer: Producer { id: 7, epoch: 0 }, sequence: 0 };
    assert_eq!(unknown.write(&log, "no guard").await, Err(ProduceError::Transactional));

    // The marker overtakes the coordinator's confirmation.
    unknown.end(&log, false).await;
    let mut late = Transaction::begin(&log, 7, 0).await;
    assert_eq!(late.write(&log, "late").await, Err(ProduceError::Transactional));

    let mut open = Transaction::begin(&log, 7, 1).await;
    open.write(&log, "a").await.unwrap();
    assert_eq!(log.produce(vec![batch(&["plain"], Some((7, 1, 1)))]).await, Err(ProduceError::Transactional));
    let mut unused = Transaction::begin(&log, 8, 0).await;
    let next = c.serve(&c.broker(2)).await;
    assert_eq!(unused.write(&next, "old guard").await, Err(ProduceError::Transactional));
    open.write(&next, "b").await.unwrap();
    open.end(&next, true).await;
    assert_eq!(open.write(&next, "after the marker").await, Err(ProduceError::Transactional));
    assert_eq!(values(&next, ReadUncommitted).await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn bug_20_a_retried_marker_succeeds_and_leaves_the_next_transaction_alone() {
    let c = Cluster::new();
    let log = c.serve(&c.broker(1)).await;
    let mut first = Transaction::begin(&log, 7, 0).await;
    first.write(&log, "a").await.unwrap();
    first.end(&log, true).await;
    Transaction::begin(&log, 7, 1).await.write(&log, "b").await.unwrap();
    first.end(&log, true).await;
    let next = c.serve(&c.broker(2)).await;
    first.end(&next, true).await;
    assert_eq!((values(&next, ReadCommitted).await, next.high_watermark()), (vec!["a".into()], Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn a_marker_counts_only_once_it_is_durable() {
    let c = Cluster::new();
    let log = c.serve(&c.broker(1)).await;
    let mut transaction = Transaction::begin(&log, 7, 0).await;
    transaction.write(&log, "a").await.unwrap();
    c.hold_adds(true);
    let attempts = [(); 2].map(|()| {
        let (log, marker) = (log.clone(), transaction.marker(true));
        tokio::spawn(async move { log.write_marker(marker).await })
    });
    settle().await;
    assert!(attempts.iter().all(|attempt| !attempt.is_finished()));
    assert_eq!(log.last_stable_offset(), Offset(0));
    assert_eq!(
        submit(&log, transaction.batch("b", "b", NOW_MS)).await.await,
        Err(ProduceError::Transactional)
    );
    c.hold_adds(false);
    for attempt in attempts {
        attempt.await.unwrap().unwrap();
    }
    assert_eq!(values(&log, ReadCommitted).await, ["a"]);
}

/// Reads at every step of a takeover either fail or are exact, and a consumer that waits through it is woken.
#[tokio::test(start_paused = true)]
async fn bug_24_a_new_owner_serves_nothing_before_it_knows_the_transactions() {
    let c = cluster(|_| {});
    let old = c.serve(&c.broker(1)).await;
    let (mut aborted, mut open) =
        (Transaction::begin(&old, 7, 0).await, Transaction::begin(&old, 8, 0).await);
    aborted.write(&old, "aborted").await.unwrap();
    aborted.end(&old, false).await;
    produce(&old, "plain").await;
    open.write(&old, "open").await.unwrap();

    let log = c.own(&c.broker(2));
    let waiting = tokio::spawn({
        let log = log.clone();
        async move { log.wait_for_stable(Offset(2)).await }
    });
    assert_eq!(log.read(Offset(0), 1 << 20).await, Err(FetchError::NotReady));
    while log.read(Offset(0), 1 << 20).await == Err(FetchError::NotReady) {
        assert!(log.last_stable_offset() <= Offset(3));
        tokio::time::sleep(std::time::Duration::from_micros(100)).await;
    }
    assert_eq!(values(&log, ReadCommitted).await, ["plain"]);
    waiting.await.unwrap();
    open.end(&log, true).await;
    assert_eq!(values(&log, ReadCommitted).await, ["plain", "open"]);
}

/// The old owner sent an abort marker to the bookies and died before it was acknowledged.
#[tokio::test(start_paused = true)]
async fn bug_27_a_new_owner_applies_what_recovery_finds_before_it_serves() {
    let c = cluster(|_| {});
    let old = c.serve(&c.broker(1)).await;
    let mut transaction = Transaction::begin(&old, 7, 0).await;
    transaction.write(&old, "aborted").await.unwrap();
    c.hold_adds(true);
    let marker = transaction.marker(false);
    let writing = tokio::spawn({
        let old = old.clone();
        async move { old.write_marker(marker).await }
    });
    settle().await;
    old.abandon();
    c.hold_adds(false);
    assert_eq!(writing.await.unwrap(), Err(ProduceError::Unknown));
    let log = c.serve(&c.broker(2)).await;
    assert!(values(&log, ReadCommitted).await.is_empty());
    log.write_marker(marker).await.unwrap();
    assert_eq!((values(&log, ReadCommitted).await.len(), log.last_stable_offset()), (0, Offset(2)));
}

/// The aborted range is still in the snapshot after compaction has removed its record and its marker.
#[tokio::test(start_paused = true)]
async fn bug_25_a_takeover_needs_nothing_that_compaction_removes() {
    let c = cluster(|_| {});
    let b = c.broker(1);
    let log = c.serve(&b).await;
    log.set_config(Arc::new(config(CleanupPolicy::Compact)));
    let mut transaction = Transaction::begin(&log, 7, 0).await;
    transaction.write(&log, "aborted").await.unwrap();
    transaction.end(&log, false).await;
    let mut map = Map::new();
    fill(&b, &log, 4, 10, &mut map).await;
    passes(&b, &log, 1).await;
    assert!(!values(&log, ReadUncommitted).await.contains(&"aborted".to_owned()));
    let next = c.serve(&c.broker(2)).await;
    let end = next.high_watermark();
    transaction.end(&next, false).await;
    assert_eq!((next.last_stable_offset(), next.high_watermark()), (end, end), "it still knows the marker");
    assert_eq!(map_of(&read_all(&next, Offset(0), 1 << 20).await.0), map);
}

#[tokio::test(start_paused = true)]
async fn a_search_by_time_finds_only_committed_records() {
    let c = Cluster::new();
    let log = c.serve(&c.broker(1)).await;
    for (epoch, timestamp, commit) in [(0, 100, Some(false)), (1, 200, Some(true)), (2, 300, None)] {
        let mut transaction = Transaction::begin(&log, 7, epoch).await;
        log.produce(vec![transaction.batch("k", "v", timestamp)]).await.unwrap();
        if let Some(commit) = commit {
            transaction.end(&log, commit).await;
        }
    }
    for (ms, isolation, offset) in [
        (50, ReadCommitted, Some(2)),
        (50, ReadUncommitted, Some(0)),
        (250, ReadCommitted, None),
        (250, ReadUncommitted, Some(4)),
    ] {
        let found = log.list_offset_with(OffsetSpec::Timestamp(ms), isolation).await.unwrap();
        assert_eq!(found.map(|found| found.offset.0), offset, "{ms} {isolation:?}");
    }
}

/// More transactions abort than the partition remembers, so the reader has to find the oldest markers in the log.
#[tokio::test(start_paused = true)]
async fn aborted_ranges_that_were_forgotten_are_found_in_the_log() {
    let c = cluster(|_| {});
    let log = c.serve(&c.broker(1)).await;
    let (mut long_lost, mut long_kept) =
        (Transaction::begin(&log, 1, 0).await, Transaction::begin(&log, 2, 0).await);
    long_lost.write(&log, "long-lost").await.unwrap();
    long_kept.write(&log, "long-kept").await.unwrap();
    let mut expected = vec!["long-kept".to_owned()];
    for epoch in 0..50 {
        // A hundred producers at once share entries.
        let each = (100..200).map(|id| {
            let log = &log;
            async move {
                let mut transaction = Transaction::begin(log, id, epoch).await;
                transaction.write(log, &format!("{id}-{epoch}")).await.unwrap();
                transaction.end(log, id == 150).await;
            }
        });
        futures::future::join_all(each).await;
        expected.push(format!("150-{epoch}"));
        if epoch == 3 {
            long_lost.end(&log, false).await;
            long_kept.end(&log, true).await;
        }
    }
    assert_eq!(values_by(&log, ReadCommitted, 4_096).await, expected);
    assert_eq!(values(&c.serve(&c.broker(2)).await, ReadCommitted).await, expected);
}

#[tokio::test(start_paused = true)]
async fn bug_28_compaction_resolves_transactions_and_stops_at_an_open_one() {
    let c = cluster(|_| {});
    let b = c.broker(1);
    let log = c.serve(&b).await;
    log.set_config(Arc::new(config(CleanupPolicy::Delete)));
    let mut map = Map::new();
    // All markers of one kind have the same key, and the aborted record is the last of its key.
    for (epoch, value, commit) in
        [(0, "old", true), (1, "lost-1", false), (2, "new", true), (3, "lost-2", false)]
    {
        let mut transaction = Transaction::begin(&log, 7, epoch).await;
        log.produce(vec![transaction.batch("k", value, NOW_MS)]).await.unwrap();
        transaction.end(&log, commit).await;
    }
    map.insert("k".into(), "new".into());
    // Its record is compacted, but its marker comes after the open transaction.
    let mut straddling = Transaction::begin(&log, 8, 0).await;
    straddling.write(&log, "lost-3").await.unwrap();
    fill(&b, &log, 3, 10, &mut map).await;
    let mut open = Transaction::begin(&log, 9, 0).await;
    let first = log.produce(vec![open.batch("k", "lost-4", NOW_MS)]).await.unwrap().base_offset;
    straddling.end(&log, false).await;
    fill(&b, &log, 3, 10, &mut map).await;
    log.set_config(Arc::new(config(CleanupPolicy::Compact)));
    passes(&b, &log, 1).await;
    let clean_to = log.describe().compaction.unwrap().clean_to;
    assert!(Offset(9) < clean_to && clean_to <= first, "{clean_to}");
    let stored = values(&log, ReadUncommitted).await;
    let of_transactions: Vec<_> = stored.iter().filter(|value| !value.starts_with('0')).collect();
    assert_eq!(of_transactions, ["new", "lost-4"]);

    let b = c.broker(2);
    let log = c.serve(&b).await;
    assert_eq!(log.last_stable_offset(), first);
    open.end(&log, false).await;
    assert_eq!(map_of(&read_all(&log, Offset(0), 1 << 20).await.0), map);
    log.set_config(Arc::new(config(CleanupPolicy::Compact)));
    let compacted = || log.describe().compaction.is_some_and(|c| c.clean_to > first && c.passes > 0);
    tick_until(&b, &log, "compaction after the abort", compacted).await;
    assert!(values(&log, ReadUncommitted).await.iter().all(|value| !value.starts_with("lost")));
    assert_eq!(map_of(&read_all(&log, Offset(0), 1).await.0), map);
}

#[tokio::test(start_paused = true)]
async fn retention_stops_at_an_open_transaction_and_keeps_its_abort() {
    let c = cluster(|_| {});
    let b = c.broker(1);
    let log = c.serve(&b).await;
    log.set_config(Arc::new(config(CleanupPolicy::Delete)));
    fill(&b, &log, 2, 10, &mut Map::new()).await;
    let mut open = Transaction::begin(&log, 7, 0).await;
    let first = open.write(&log, "lost-1").await.unwrap();
    fill(&b, &log, 3, 10, &mut Map::new()).await;
    let second = open.write(&log, "lost-2").await.unwrap();
    put(&log, "k", Some("after")).await;
    assert!(matches!(log.delete_records(second, crate::permit()).await, Err(FetchError::Unavailable(_))));
    log.set_config(Arc::new(TopicConfig { retention_bytes: Some(1), ..config(CleanupPolicy::Delete) }));
    tick_until(&b, &log, "retention", || log.log_start() > Offset(0)).await;
    assert_eq!(log.log_start(), first);

    log.set_config(Arc::new(config(CleanupPolicy::Delete)));
    open.end(&log, false).await;
    assert_eq!(log.delete_records(second, crate::permit()).await, Ok(second));
    assert_eq!(values(&c.serve(&c.broker(2)).await, ReadCommitted).await, ["after"]);
}

#[tokio::test(start_paused = true)]
async fn an_orphan_is_aborted_only_if_it_is_still_open() {
    let c = Cluster::new();
    let log = c.serve(&c.broker(1)).await;
    let mut first = Transaction::begin(&log, 7, 0).await;
    first.write(&log, "kept").await.unwrap();
    let seen = log.open_transactions()[0];
    first.end(&log, true).await;
    Transaction::begin(&log, 7, 1).await.write(&log, "orphan").await.unwrap();
    assert_eq!(log.abort_orphan(seen).await, Ok(false));
    assert_eq!(log.producers(10)[0].transaction_start, Some(Offset(2)));
    assert_eq!(log.abort_orphan(log.open_transactions()[0]).await, Ok(true));
    assert_eq!(
        (values(&log, ReadCommitted).await, log.last_stable_offset()),
        (vec!["kept".into()], Offset(4))
    );
}
