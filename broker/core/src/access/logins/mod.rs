//! Limits the rate of failed logins with chosen passwords, and the CPU time that they take.
//!
//! - The attempts of one source, a user at an address, take turns. A failure delays the next turn, whether or not that one has
//!   the right password, because a quick success would let a client guess without waiting for its failures.
//! - Results are remembered. A right password is hashed once, and a repeated wrong one takes neither CPU time nor a turn.
//! - One password is hashed at a time. Sources that have failed recently share a small part of that time.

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
    time::{Instant, sleep_until, timeout},
};

use crate::error::RequestError;

/// Time between two failures of a source, and between two hashes for all sources that have failed recently.
const FAILURE_INTERVAL: Duration = Duration::from_millis(50);
/// How long a failure counts as recent.
const RECENT: Duration = Duration::from_secs(60);
/// When a client learns of its failure. It slows clients that retry in a loop, and hides whether a password was hashed.
pub(super) const REFUSAL_DELAY: Duration = Duration::from_secs(1);
/// The longest wait for a result. It is half of the time that a connection has to authenticate.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Sources that are told apart. Further ones share their turns.
const MAX_SOURCES: usize = 4_096;

/// A client's address, and the user that it claims to be.
pub(super) type Source = (Option<IpAddr>, UserName);
/// Identifies a password together with the keys that it is compared with.
type Fingerprint = [u8; 32];
/// The queue of a source.
type Turns = Arc<FairMutex<History>>;

#[derive(Clone, Copy, Default)]
struct History {
    /// The last turn that did not succeed.
    missed: Option<Instant>,
    /// The last hash that did not succeed. A login that only timed out in the queue keeps its priority when it is retried.
    wasted_hash: Option<Instant>,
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
    sources: Mutex<HashMap<Source, Turns>>,
    other_sources: Turns,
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
        let turns = self.turns(source);
        let check = async {
            let mut history = turns.lock().await;
            if self.wrong.contains(&fingerprint) {
                return Ok(false);
            }
            pause_after(history.missed).await;
            if self.right.contains(&fingerprint) {
                return Ok(true);
            }
            // An attempt that is abandoned keeps what it has been charged so far.
            let earlier = *history;
            history.missed = Some(Instant::now());
            let is_right = self.hash(fingerprint, &mut history.wasted_hash, verify).await?;
            if is_right {
                *history = earlier;
            }
            Ok(is_right)
        };
        timeout(MAX_WAIT, check).await.map_err(|_| busy())?
    }

    /// Waits until the client may learn whether its SCRAM proof was right.
    pub(super) async fn pace_proof(&self, source: Source, is_right: bool) -> Result<(), RequestError> {
        let (began, turns) = (Instant::now(), self.turns(source));
        let mut history = timeout(MAX_WAIT, turns.lock()).await.map_err(|_| busy())?;
        let is_at_limit = history.missed.is_some_and(|at| at.elapsed() < FAILURE_INTERVAL);
        pause_after(history.missed).await;
        if !is_right {
            history.missed = Some(Instant::now());
            drop(history);
            // A proof does not show that a wrong password is repeated. Slowing such clients leaves turns for the others.
            if is_at_limit {
                sleep_until(began + MAX_WAIT).await;
            }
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

    fn turns(&self, source: Source) -> Turns {
        let mut sources = self.sources.lock();
        if sources.len() >= MAX_SOURCES && !sources.contains_key(&source) {
            sources
                .retain(|_, turns| Arc::get_mut(turns).is_none_or(|idle| is_recent(idle.get_mut().missed)));
            if sources.len() >= MAX_SOURCES {
                return self.other_sources.clone();
            }
        }
        sources.entry(source).or_default().clone()
    }
}
