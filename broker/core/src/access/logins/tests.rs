//! The clock is paused, so a duration is the sum of the limits' own pauses.

use std::{
    net::Ipv4Addr,
    sync::atomic::{AtomicUsize, Ordering},
};

use futures::future::join_all;
use tidemill_types::ErrorCode;

use super::*;

const RIGHT: u8 = 0;

fn source(address: u32) -> Source {
    (Some(Ipv4Addr::from(address).into()), UserName::new("app").unwrap())
}

#[derive(Default)]
struct Counted {
    logins: Logins,
    hashes: Arc<AtomicUsize>,
}

impl Counted {
    async fn check(&self, address: u32, password: u8) -> Result<bool, ErrorCode> {
        let hashes = self.hashes.clone();
        let verify = move || {
            hashes.fetch_add(1, Ordering::Relaxed);
            password == RIGHT
        };
        self.logins.check_password(source(address), [password; 32], verify).await.map_err(|e| e.code())
    }

    /// How long a login with the right password waits.
    async fn wait(&self, address: u32) -> Duration {
        let began = Instant::now();
        assert_eq!(self.check(address, RIGHT).await, Ok(true));
        began.elapsed()
    }

    fn hashes(&self) -> usize {
        self.hashes.load(Ordering::Relaxed)
    }
}

#[tokio::test(start_paused = true)]
async fn hundreds_of_clients_share_one_hash_and_no_pause() {
    let counted = Counted::default();
    assert_eq!(join_all((0..500).map(|i| counted.wait(i % 100))).await, [Duration::ZERO; 500]);
    assert_eq!(counted.hashes(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_wrong_password_counts_once_against_its_own_address() {
    let counted = Counted::default();
    assert_eq!(join_all((0..500).map(|_| counted.check(1, 7))).await, [Ok(false); 500]);
    assert_eq!((counted.wait(1).await, counted.hashes()), (FAILURE_INTERVAL, 2));
}

#[tokio::test(start_paused = true)]
async fn failing_addresses_share_one_rate_and_do_not_delay_another() {
    let counted = Counted::default();
    let failing = join_all((1..=255).map(|password| counted.check(u32::from(password) % 5, password)));
    let (results, wait) = tokio::join!(failing, counted.wait(9));
    assert_eq!(wait, Duration::ZERO);
    assert!((100..=110).contains(&counted.hashes()), "{}", counted.hashes());
    assert_eq!((results[0], results[254]), (Ok(false), Err(ErrorCode::Overloaded)));
    assert!(counted.wait(1).await <= FAILURE_INTERVAL);
}

#[tokio::test(start_paused = true)]
async fn a_right_proof_waits_only_for_the_failures_of_its_own_source() {
    let (logins, began) = (Logins::default(), Instant::now());
    let prove = async |(address, is_right)| {
        logins.pace_proof(source(address), is_right).await.unwrap();
        began.elapsed()
    };
    let waits = join_all([(1, false), (1, false), (1, true), (2, true)].map(prove)).await;
    assert_eq!(waits, [Duration::ZERO, MAX_WAIT, 2 * FAILURE_INTERVAL, Duration::ZERO]);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_in_the_queue_does_not_slow_the_retry() {
    let counted = Counted::default();
    let hashing = counted.logins.hashing.lock().await;
    assert_eq!(counted.check(1, RIGHT).await, Err(ErrorCode::Overloaded));
    drop(hashing);
    let _failing_sources = counted.logins.last_retry.lock().await;
    assert_eq!(counted.wait(1).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn sources_are_bounded_and_forgotten() {
    let logins = Logins::default();
    for address in (0..).take(MAX_SOURCES + 2) {
        logins.pace_proof(source(address), false).await.unwrap();
    }
    assert_eq!(logins.sources.lock().len(), MAX_SOURCES);
    tokio::time::advance(RECENT).await;
    logins.pace_proof(source(u32::MAX), true).await.unwrap();
    assert_eq!(logins.sources.lock().len(), 1);
}
