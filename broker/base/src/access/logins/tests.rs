//! The clock is paused, so a duration is the sum of the limits' own pauses.

use std::{
    net::Ipv4Addr,
    sync::atomic::{AtomicUsize, Ordering},
};

use futures::{FutureExt, future::join_all};
use tidemill_types::ErrorCode;
use tokio::task::unconstrained;

use super::{guesses::GUESS_COST, *};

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
    assert_eq!((counted.wait(1).await, counted.hashes()), (Duration::ZERO, 2));
    assert_eq!(counted.logins.history(source(1)).guesses.debt(), GUESS_COST);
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

/// How often the right password has to wait while `clients` retry a wrong one as soon as they are refused.
async fn delayed_logins(clients: usize, uses_scram: bool) -> usize {
    let counted = Counted::default();
    counted.wait(1).await;
    let retry = async || {
        loop {
            let began = Instant::now();
            if uses_scram {
                _ = counted.logins.pace_proof(source(1), false).await;
            } else {
                _ = counted.check(1, 7).await;
            }
            sleep_until(began + REFUSAL_DELAY).await;
        }
    };
    let log_in = async {
        let mut delayed = 0;
        for _ in 0..100 {
            sleep(Duration::from_millis(333)).await;
            let proof = counted.logins.pace_proof(source(1), true).now_or_never();
            let plain = counted.check(1, RIGHT).now_or_never();
            delayed += usize::from(!matches!((proof, plain), (Some(Ok(())), Some(Ok(true)))));
        }
        delayed
    };
    tokio::select! {
        _ = join_all((0..clients).map(|_| retry())) => unreachable!(),
        delayed = unconstrained(log_in) => delayed,
    }
}

#[tokio::test(start_paused = true)]
async fn clients_with_an_outdated_password_delay_no_right_login() {
    for (clients, uses_scram) in [(150, true), (450, true), (1_000, false)] {
        assert_eq!(delayed_logins(clients, uses_scram).await, 0, "{clients} clients");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_wait_for_refusals_gets_only_its_budget() {
    let burst = usize::try_from(CREDIT.as_millis() / GUESS_COST.as_millis()).unwrap();
    for uses_scram in [true, false] {
        let counted = Counted::default();
        counted.wait(1).await;
        let _no_hashing = counted.logins.hashing.lock().await;
        // A client learns that a guess is wrong if the right password would have been accepted at once in its place.
        let guess_until_limited = || {
            let is_answered = || counted.logins.pace_proof(source(1), true).now_or_never().is_some();
            let mut guesses = 0;
            while guesses < 10_000 && is_answered() {
                guesses += 1;
                if uses_scram {
                    _ = counted.logins.pace_proof(source(1), false).now_or_never();
                } else {
                    _ = counted.check(1, 7).now_or_never();
                }
            }
            guesses
        };
        assert_eq!(unconstrained(async { guess_until_limited() }).await, burst + 1);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(unconstrained(async { guess_until_limited() }).await, 100);
        assert!(counted.check(1, RIGHT).now_or_never().is_none(), "a quick success would answer a guess");
        assert_eq!(counted.wait(2).await, Duration::ZERO);
    }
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
