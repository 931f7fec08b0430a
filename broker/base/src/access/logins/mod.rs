//! Limits the rate of failed logins with chosen passwords, and the CPU time that they take.
//!
//! - A source, which is a user at an address, has a budget of wrong guesses. Once that is spent, its attempts wait whether or not
//!   they have the right password, because a quick success would let a client guess without waiting for its failures.
//! - A SCRAM proof does not show that a wrong password is repeated. Frequent failures are therefore refused late, which keeps
//!   clients with an outdated password within the budget.
//! - Results are remembered. A right password is hashed once, and a repeated wrong one takes neither CPU time nor a guess.
//! - One password is hashed at a time. Sources that have failed recently share a small part of that time.

mod guesses;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_runtime::work;
use tidemill_types::user::{MAX_USERS, UserName};
use tokio::{
    sync::Mutex as FairMutex,
    time::{Instant, sleep, sleep_until, timeout},
};

use self::guesses::{CREDIT, Guesses};
use crate::error::RequestError;

/// Time between two hashes for all sources that have failed recently. Wrong proofs that are closer together are frequent.
const FAILURE_INTERVAL: Duration = Duration::from_millis(50);
/// How long a failure counts as recent.
const RECENT: Duration = Duration::from_secs(60);
/// When a client learns of its failure. It slows clients that retry in a loop, and hides whether a password was hashed.
pub(super) const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The longest wait for a result. It is half of the time that a connection has to authenticate.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Sources that are told apart. Further ones share one budget.
const MAX_SOURCES: usize = 4_096;

/// A client's address, and the user that it claims to be.
pub(super) type Source = (Option<IpAddr>, UserName);
/// Identifies a password together with the keys that it is compared with.
type Fingerprint = [u8; 32];

/// The recent attempts of one source.
#[derive(Default)]
struct History {
    guesses: Guesses,
    /// The last wrong SCRAM proof.
    wrong_proof: Mutex<Option<Instant>>,
    /// The last hash that did not succeed. It is locked while the source waits for a hash. A login that only timed out in the
    /// queue keeps its priority when it is retried.
    wasted_hash: FairMutex<Option<Instant>>,
}

impl History {
    fn has_failed_recently(&mut self) -> bool {
        !self.guesses.debt().is_zero()
            || is_recent(*self.wrong_proof.get_mut())
            || is_recent(*self.wasted_hash.get_mut())
    }
}

#[derive(Default)]
struct Fingerprints(Mutex<HashSet<Fingerprint>>);

impl Fingerprints {
    fn contains(&self, fingerprint: &Fingerprint) -> bool {
        self.0.lock().contains(fingerprint)
    }

    fn insert(&self, fingerprint: Fingerprint) {
        let mut all = self.0.lock();
        if all.len() > MAX_USERS {
            all.clear();
        }
        all.insert(fingerprint);
    }
}

/// The recent logins of one broker.
#[derive(Default)]
pub(super) struct Logins {
    sources: Mutex<HashMap<Source, Arc<History>>>,
    other_sources: Arc<History>,
    right: Fingerprints,
    wrong: Fingerprints,
    /// Held while a password is hashed.
    hashing: Arc<FairMutex<()>>,
    /// When a source that had failed recently last queued for a hash.
    last_retry: FairMutex<Option<Instant>>,
}

fn is_recent(failure: Option<Instant>) -> bool {
    failure.is_some_and(|at| at.elapsed() < RECENT)
}

async fn pause_after(last: Option<Instant>) {
    if let Some(at) = last.filter(|at| at.elapsed() < FAILURE_INTERVAL) {
        sleep_until(at + FAILURE_INTERVAL).await;
    }
}

fn busy() -> RequestError {
    RequestError::overloaded("too many logins are waiting or have failed")
}

impl Logins {
    /// The result of `verify`, a slow hash, or the one that it had earlier for `fingerprint`.
    pub(super) async fn check_password(
        &self,
        source: Source,
        fingerprint: Fingerprint,
        verify: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<bool, RequestError> {
        if self.wrong.contains(&fingerprint) {
            return Ok(false);
        }
        let history = self.history(source);
        let check = async {
            let turn = history.guesses.turn().await;
            if let Some(is_right) = self.known(&fingerprint) {
                return Ok(is_right);
            }
            // An attempt that is abandoned keeps what it has been charged so far.
            history.guesses.charge();
            drop(turn);
            let mut wasted = history.wasted_hash.lock().await;
            if let Some(is_right) = self.known(&fingerprint) {
                history.guesses.refund();
                return Ok(is_right);
            }
            let earlier = *wasted;
            let is_right = self.hash(fingerprint, &mut wasted, verify).await?;
            if is_right {
                history.guesses.refund();
                *wasted = earlier;
            }
            Ok(is_right)
        };
        timeout(MAX_WAIT, check).await.map_err(|_| busy())?
    }

    /// Waits until the client may learn whether its SCRAM proof was right.
    pub(super) async fn pace_proof(&self, source: Source, is_right: bool) -> Result<(), RequestError> {
        let history = self.history(source);
        let turn = timeout(MAX_WAIT, history.guesses.turn()).await.map_err(|_| busy())?;
        if is_right {
            return Ok(());
        }
        history.guesses.charge();
        drop(turn);
        let previous = history.wrong_proof.lock().replace(Instant::now());
        if previous.is_some_and(|at| at.elapsed() < FAILURE_INTERVAL) {
            sleep(CREDIT).await;
        }
        Ok(())
    }

    async fn hash(
        &self,
        fingerprint: Fingerprint,
        wasted: &mut Option<Instant>,
        verify: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<bool, RequestError> {
        // It is held until the end, so that at most one such hash is ahead of any other.
        let mut retry = if is_recent(*wasted) { Some(self.last_retry.lock().await) } else { None };
        if let Some(last) = retry.as_deref_mut().filter(|_| self.known(&fingerprint).is_none()) {
            pause_after(*last).await;
            *last = Some(Instant::now());
        }
        let hashing = self.hashing.clone().lock_owned().await;
        if let Some(is_right) = self.known(&fingerprint) {
            return Ok(is_right);
        }
        *wasted = Some(Instant::now());
        // The work keeps the lock, because it continues if the client disconnects.
        let (is_right, _hashing) = work::blocking(move || (verify(), hashing))
            .await
            .map_err(|error| RequestError::not_ready(&format!("it cannot verify the password: {error}")))?;
        if is_right { &self.right } else { &self.wrong }.insert(fingerprint);
        Ok(is_right)
    }

    fn known(&self, fingerprint: &Fingerprint) -> Option<bool> {
        let is_right = self.right.contains(fingerprint);
        (is_right || self.wrong.contains(fingerprint)).then_some(is_right)
    }

    fn history(&self, source: Source) -> Arc<History> {
        let mut sources = self.sources.lock();
        if sources.len() >= MAX_SOURCES && !sources.contains_key(&source) {
            sources.retain(|_, history| Arc::get_mut(history).is_none_or(History::has_failed_recently));
            if sources.len() >= MAX_SOURCES {
                return self.other_sources.clone();
            }
        }
        sources.entry(source).or_default().clone()
    }
}
