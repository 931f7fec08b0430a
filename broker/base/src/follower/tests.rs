use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use futures::future::join_all;
use tidemill_runtime::SystemClock;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::*;

const ROUND_TRIP: Duration = Duration::from_millis(10);
const MINUTE: Duration = Duration::from_secs(60);

/// A table of one number.
#[derive(Default)]
struct Number {
    stored: AtomicU64,
    reads: AtomicU64,
    is_down: AtomicBool,
}

impl Table for Number {
    type Copy = u64;
    const ID: FollowedTable = FollowedTable::Users;
    const NAME: &'static str = "number";

    async fn update(&self, copy: &watch::Sender<u64>) -> Result<(), RequestError> {
        self.reads.fetch_add(1, Relaxed);
        let stored = self.stored.load(Relaxed);
        sleep(ROUND_TRIP).await;
        if self.is_down.load(Relaxed) {
            return Err(RequestError::not_ready("the quorum is down"));
        }
        copy.send_if_modified(|copy| std::mem::replace(copy, stored) != stored);
        Ok(())
    }
}

fn following(version: Option<u64>) -> (Arc<Follower<Number>>, watch::Sender<Option<u64>>) {
    let follower = Arc::new(Follower::new(Number::default()));
    let (announce, versions) = watch::channel(version);
    let running = follower.clone();
    let background = Background::new(Arc::new(SystemClock), CancellationToken::new());
    tokio::spawn(async move { running.follow(&background, versions).await });
    (follower, announce)
}

async fn reads_in_a_minute(follower: &Follower<Number>) -> u64 {
    follower.table.reads.store(0, Relaxed);
    sleep(MINUTE).await;
    follower.table.reads.load(Relaxed)
}

async fn arrives(follower: &Follower<Number>, number: u64) {
    timeout(MINUTE, follower.subscribe().wait_for(|copy| *copy == number)).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_table_is_polled_only_while_its_version_is_not_announced() {
    let (follower, announce) = following(None);
    assert!((55..=61).contains(&reads_in_a_minute(&follower).await));
    announce.send_replace(Some(7));
    assert_eq!(reads_in_a_minute(&follower).await, 1);
    assert_eq!(reads_in_a_minute(&follower).await, 0);
    announce.send_replace(None);
    assert!((55..=61).contains(&reads_in_a_minute(&follower).await));
}

#[tokio::test(start_paused = true)]
async fn every_new_version_is_read_also_if_it_goes_back_or_the_read_fails() {
    let (follower, announce) = following(Some(7));
    for version in [8, 9, 3] {
        // The first change falls into a read.
        sleep(ROUND_TRIP / 2).await;
        follower.table.stored.store(version, Relaxed);
        announce.send_replace(Some(version));
        arrives(&follower, version).await;
    }
    follower.table.is_down.store(true, Relaxed);
    follower.table.stored.store(4, Relaxed);
    announce.send_replace(Some(4));
    sleep(MINUTE).await;
    assert_eq!(*follower.cached(), 3);
    follower.table.is_down.store(false, Relaxed);
    arrives(&follower, 4).await;
}

#[tokio::test(start_paused = true)]
async fn callers_share_only_a_read_that_began_after_their_call() {
    for is_down in [false, true] {
        let follower = Follower::new(Number { is_down: is_down.into(), ..Number::default() });
        let call = async |number| {
            sleep(Duration::from_millis(number)).await;
            follower.table.stored.store(number, Relaxed);
            let result = follower.refresh(Instant::now(), Duration::ZERO).await;
            assert_eq!(result.is_err(), is_down);
            assert!(is_down || *follower.cached() >= number);
        };
        join_all((1..=8).map(call)).await;
        assert_eq!(follower.table.reads.load(Relaxed), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn spacing_limits_the_reads_and_does_not_delay_other_callers() {
    let follower = Follower::new(Number::default());
    follower.refresh(Instant::now(), MINUTE).await.unwrap();
    let start = Instant::now();
    follower.refresh(start, MINUTE).await.unwrap();
    assert_eq!(start.elapsed(), MINUTE);

    let start = Instant::now();
    let urgent = async {
        sleep(ROUND_TRIP).await;
        follower.refresh(Instant::now(), Duration::ZERO).await.unwrap();
        assert_eq!(start.elapsed(), 2 * ROUND_TRIP);
    };
    tokio::join!(follower.refresh(start, MINUTE), urgent).0.unwrap();
    assert_eq!(follower.table.reads.load(Relaxed), 3);
}
