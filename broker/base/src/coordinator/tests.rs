//! Which operations share an entry, and so a write.

#[path = "../../../../crates/partition-log/tests/log/bookies.rs"]
#[allow(dead_code, reason = "the tests of the partition log use the rest")]
mod bookies;
#[path = "../../../../crates/partition-log/tests/log/cluster.rs"]
#[allow(dead_code, reason = "the tests of the partition log use the rest")]
mod cluster;
#[path = "../../../../crates/partition-log/tests/log/quorum.rs"]
#[allow(dead_code, reason = "the tests of the partition log use the rest")]
mod quorum;

use std::{cell::Cell, sync::Arc, time::Duration};

use futures::{FutureExt, future::pending};
use tidemill_group::Now;
use tidemill_partition_log::{PartitionLog, StoredBatch};
use tidemill_record::Batch;
use tidemill_types::{ErrorCode, Offset};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::timeout,
};

use self::cluster::{Cluster, batch, settle};
use super::{
    handle::{Handle, Stage},
    inbox::{Entry, Inbox},
    machine::{Effects, Pieces, StateMachine},
    runner::Runner,
};
use crate::{deadline::Deadline, error::RequestError};

const NOW: Now = Now { mono: Duration::ZERO, wall_ms: 0, jump: None };
/// On the paused clock, it passes only if a request is stuck.
const STUCK: Duration = Duration::from_secs(60);

thread_local! {
    /// The ticks of this test's machine.
    static TICKS: Cell<u32> = const { Cell::new(0) };
}

/// A number of items.
struct Stock(u32);

/// The operations that have changed it.
#[derive(Default)]
struct Changes(Vec<&'static str>);

impl Effects for Changes {
    type Key = ();

    fn merge(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    fn size(&self) -> usize {
        self.0.len()
    }

    /// One record for each entry, so that the end of the log is the number of writes.
    fn encode(&self, _: i64) -> Result<Vec<Batch>, String> {
        if self.0.contains(&"invalid") {
            return Err("invalid".to_owned());
        }
        Ok(if self.0.is_empty() { Vec::new() } else { vec![batch(&["changes"], None)] })
    }

    fn touched(&self) -> impl Iterator<Item = &()> {
        self.0.iter().map(|_| &())
    }
}

impl StateMachine for Stock {
    type Effects = Changes;
    type Cursor = ();

    fn replay(&mut self, _: &StoredBatch, _: Offset) -> Result<(), String> {
        Ok(())
    }

    fn start(&mut self, _: Now) -> Changes {
        Changes::default()
    }

    async fn input_changed(&mut self) -> bool {
        pending().await
    }

    fn apply_input(&mut self, _: Now) -> Changes {
        Changes::default()
    }

    fn tick(&mut self, _: Now, _: bool) -> Changes {
        TICKS.set(TICKS.get() + 1);
        Changes::default()
    }

    fn is_idle(&self) -> bool {
        self.0 == 0
    }

    fn durable(&mut self, _: &Changes) {}

    fn snapshot_size(&self) -> Option<u64> {
        None
    }

    fn snapshot_part(&self, _: Option<&()>, _: usize) -> (Pieces<'_, Changes>, Option<()>) {
        (Box::new(std::iter::empty()), None)
    }
}

fn coordinator() -> (Handle<Stock>, Inbox<Stock, Changes>, Stock) {
    let (operations, queue) = mpsc::channel(16);
    let stage = watch::channel(Stage::Serving).1;
    (Handle { log: None, polls: operations.clone(), operations, stage }, Inbox::new(queue), Stock(0))
}

fn supply(handle: &Handle<Stock>, items: u32) {
    let supplied = handle.submit(move |stock, _| {
        stock.0 += items;
        Changes(vec!["supply"])
    });
    supplied.unwrap();
}

/// Takes an item once there is one, and returns how many are left. It gives up when the sender of `until` is dropped.
async fn take(
    handle: &Handle<Stock>,
    name: &'static str,
    until: oneshot::Receiver<()>,
) -> Result<Option<u32>, ErrorCode> {
    let operation = move |stock: &mut Stock, _: Now| {
        stock.0 -= 1;
        (Changes(vec![name]), stock.0)
    };
    let has_item = |stock: &Stock| stock.0 > 0;
    let taken = handle.apply_when(Deadline::NONE, until.map(drop).boxed(), (), has_item, operation);
    taken.await.map_err(|error| error.code())
}

/// The entry of the queued operations, before it is written.
fn next_entry(inbox: &mut Inbox<Stock, Changes>, stock: &mut Stock) -> Entry<Changes> {
    let mut entry = inbox.run_some(&mut 1, stock, || NOW).unwrap();
    inbox.resume(&mut entry, stock, || NOW);
    entry
}

fn finish(entry: Entry<Changes>, error: Option<&RequestError>) {
    for reply in entry.replies {
        reply(error.cloned());
    }
}

#[tokio::test]
async fn deferred_operations_share_the_entry_that_makes_them_ready_and_take_turns() {
    let (handle, mut inbox, mut stock) = coordinator();
    let [(_a, a), (_b, b), (_c, c)] = std::array::from_fn(|_| oneshot::channel::<()>());
    let (mut a, mut b, mut c) =
        (Box::pin(take(&handle, "a", a)), Box::pin(take(&handle, "b", b)), Box::pin(take(&handle, "c", c)));
    for waiting in [&mut a, &mut b, &mut c] {
        assert_eq!(waiting.now_or_never(), None);
    }
    assert!(next_entry(&mut inbox, &mut stock).replies.is_empty());

    supply(&handle, 2);
    let entry = next_entry(&mut inbox, &mut stock);
    assert_eq!(entry.effects.0, ["supply", "a", "b"]);
    assert_eq!((&mut a).now_or_never(), None, "the entry is not durable yet");
    finish(entry, None);
    assert_eq!((a.await, b.await), (Ok(Some(1)), Ok(Some(0))));

    supply(&handle, 1);
    finish(next_entry(&mut inbox, &mut stock), Some(&RequestError::outcome_unknown("the write failed")));
    assert_eq!(c.await, Err(ErrorCode::OutcomeUnknown));
}

#[tokio::test]
async fn a_deferred_operation_is_either_withdrawn_or_awaited() {
    let (handle, mut inbox, mut stock) = coordinator();
    let [(early_wait, early), (_dropped, dropped), (late_wait, late), (_last, last)] =
        std::array::from_fn(|_| oneshot::channel::<()>());
    let (mut early, mut dropped) =
        (Box::pin(take(&handle, "early", early)), Box::pin(take(&handle, "dropped", dropped)));
    let (mut late, mut last) = (Box::pin(take(&handle, "late", late)), Box::pin(take(&handle, "last", last)));
    for waiting in [&mut early, &mut dropped, &mut late, &mut last] {
        assert_eq!(waiting.now_or_never(), None);
    }
    assert!(next_entry(&mut inbox, &mut stock).replies.is_empty());
    drop((early_wait, dropped));
    assert_eq!(early.await, Ok(None));

    supply(&handle, 1);
    let entry = next_entry(&mut inbox, &mut stock);
    assert_eq!(entry.effects.0, ["supply", "late"]);
    drop(late_wait);
    assert_eq!((&mut late).now_or_never(), None, "its wait has ended, but it was applied");
    finish(entry, None);
    assert_eq!(late.await, Ok(Some(0)));

    drop(inbox);
    assert_eq!(last.await, Ok(None), "the coordinator has stopped without applying it");
}

/// A runner that serves on an empty log.
async fn start_runner(cluster: &Cluster) -> (Handle<Stock>, Arc<PartitionLog>) {
    let log = cluster.serve(&cluster.broker(1)).await;
    let (operations, queue) = mpsc::channel(16);
    let (polls, waiting_polls) = mpsc::channel(16);
    let (stage_tx, mut stage) = watch::channel(Stage::Loading);
    let runner = Runner::new(Stock(0), log.clone(), Inbox::new(queue), waiting_polls, cluster.clock.clone());
    tokio::spawn(runner.run(stage_tx));
    assert!(stage.wait_for(|stage| *stage == Stage::Serving).await.is_ok());
    (Handle { log: Some(log.clone()), operations, polls, stage }, log)
}

#[tokio::test(start_paused = true)]
async fn the_runner_stores_a_deferred_operation_in_the_write_that_makes_it_ready() {
    let cluster = Cluster::new();
    let (handle, log) = start_runner(&cluster).await;
    let (_wait, until) = oneshot::channel::<()>();
    let mut taken = Box::pin(take(&handle, "a", until));
    assert_eq!((&mut taken).now_or_never(), None);
    settle().await;

    supply(&handle, 1);
    assert_eq!(timeout(STUCK, taken).await, Ok(Ok(Some(0))));
    assert_eq!(log.high_watermark(), Offset(1));
}

#[tokio::test(start_paused = true)]
async fn the_runner_answers_a_poll_before_the_write_of_queued_operations() {
    let cluster = Cluster::new();
    let (handle, log) = start_runner(&cluster).await;
    cluster.hold_adds(true);
    // The runtime has one thread, so both are queued before the runner continues.
    supply(&handle, 1);
    let mut watch = handle.watch((), |stock: &Stock| Some(stock.0)).unwrap();
    assert_eq!(timeout(STUCK, watch.recv()).await, Ok(Some(0)));
    assert!(timeout(STUCK, watch.recv()).await.is_err(), "the supply is not durable yet");
    assert_eq!(log.high_watermark(), Offset(0));

    cluster.hold_adds(false);
    assert_eq!(handle.query(Deadline::NONE, |stock: &Stock| stock.0).await, Ok(1));
    assert_eq!(watch.try_recv(), Ok(1));
    assert_eq!(log.high_watermark(), Offset(1));
}

#[tokio::test(start_paused = true)]
async fn an_idle_coordinator_ticks_once_a_second_and_responds_at_once() {
    let cluster = Cluster::new();
    let (handle, _log) = start_runner(&cluster).await;
    // The rest ends at a whole second of this clock.
    let past_second = tidemill_runtime::Clock::boottime(&*cluster.clock).subsec_nanos();
    cluster.clock.advance(Duration::from_nanos((1_000_000_000 - past_second).into()));
    let ticks_in = async |ms| {
        TICKS.set(0);
        tokio::time::sleep(Duration::from_millis(ms)).await;
        TICKS.get()
    };
    assert!((9..=11).contains(&ticks_in(10_700).await));
    for _ in 0..3 {
        let deadline = Deadline::within(Duration::from_millis(50));
        assert_eq!(handle.query(deadline, |stock| stock.0).await.unwrap(), 0);
    }
    supply(&handle, 1);
    assert!((9..=11).contains(&ticks_in(1_000).await));
}

/// Queues an operation, and lets the runner apply it. Its response is the number of items before it.
async fn operate(
    handle: &Handle<Stock>,
    changes: &'static [&'static str],
) -> tokio::task::JoinHandle<Result<u32, ErrorCode>> {
    let handle = handle.clone();
    let operation = move |stock: &mut Stock, _: Now| {
        let before = stock.0;
        stock.0 += u32::from(!changes.is_empty());
        (Changes(changes.to_vec()), before)
    };
    let response =
        tokio::spawn(async move { handle.apply(Deadline::NONE, operation).await.map_err(|e| e.code()) });
    settle().await;
    response
}

#[tokio::test(start_paused = true)]
async fn sixteen_entries_are_in_flight_and_a_read_waits_for_those_before_it() {
    let cluster = Cluster::new();
    let (handle, log) = start_runner(&cluster).await;
    cluster.hold_adds(true);
    let mut writes = vec![operate(&handle, &["supply"]).await];
    let read = operate(&handle, &[]).await;
    for _ in 1..20 {
        writes.push(operate(&handle, &["supply"]).await);
    }
    assert!(!read.is_finished() && !writes.iter().any(tokio::task::JoinHandle::is_finished));

    cluster.hold_adds(false);
    assert_eq!(read.await.unwrap(), Ok(1));
    for (before, write) in (0..).zip(writes) {
        assert_eq!(write.await.unwrap(), Ok(before));
    }
    assert_eq!(log.high_watermark(), Offset(17), "the last four share an entry");
}

#[tokio::test(start_paused = true)]
async fn a_refused_entry_stops_the_coordinator_after_the_earlier_ones_and_nothing_follows_it() {
    let cluster = Cluster::new();
    let (handle, log) = start_runner(&cluster).await;
    cluster.hold_adds(true);
    let earlier = operate(&handle, &["supply"]).await;
    let refused = operate(&handle, &["invalid"]).await;
    let later = operate(&handle, &["supply"]).await;
    assert!(handle.stopped().now_or_never().is_none(), "a reload would miss the entry in flight");

    cluster.hold_adds(false);
    assert_eq!((earlier.await.unwrap(), refused.await.unwrap()), (Ok(0), Err(ErrorCode::Internal)));
    assert!(later.await.unwrap().is_err());
    assert_eq!(log.high_watermark(), Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_read_fails_with_the_entry_that_it_has_seen() {
    let cluster = Cluster::new();
    let (handle, log) = start_runner(&cluster).await;
    cluster.hold_adds(true);
    let (write, read) = (operate(&handle, &["supply"]).await, operate(&handle, &[]).await);
    log.abandon();
    assert!(write.await.unwrap().is_err() && read.await.unwrap().is_err());
}
