//! Keeps one issuer's keys and decides when to fetch them.

use std::{sync::Arc, time::Duration};

use parking_lot::RwLock;
use tokio::{sync::Mutex, time::Instant};

use super::{keys::KeySet, quoted, source::Source, token::Token};
use crate::AuthError;

/// The time between successful fetches, and so the longest that a withdrawn key of a reachable issuer is accepted.
const REFRESH: Duration = Duration::from_secs(300);
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LONGEST_RETRY: Duration = Duration::from_secs(60);

pub(super) struct Issuer {
    source: Source,
    cooldown: Duration,
    /// The result of the last successful fetch. Reading it never waits for a fetch.
    keys: RwLock<Option<Arc<KeySet>>>,
    /// Why the latest failed fetch failed.
    error: RwLock<Option<String>>,
    /// Locked for the whole of a fetch.
    last_fetch: Arc<Mutex<Option<Fetch>>>,
}

#[derive(Clone, Copy)]
struct Fetch {
    ended: Instant,
    succeeded: bool,
}

impl Issuer {
    pub(super) fn new(source: Source, cooldown: Duration) -> Self {
        Self {
            source,
            cooldown,
            keys: RwLock::new(None),
            error: RwLock::new(None),
            last_fetch: Arc::default(),
        }
    }

    /// The keys to check `token` with. They are fetched first if the token's key or its issuer's name is not known.
    pub(super) async fn keys_for(self: &Arc<Self>, token: &Token<'_>) -> Result<Arc<KeySet>, AuthError> {
        let is_known = |keys: &Arc<KeySet>| keys.has_issuer_of(token) && keys.has_key_of(token);
        if let Some(keys) = self.cached().filter(is_known) {
            return Ok(keys);
        }
        let fetched = self.refresh(self.cooldown).await;
        let keys = self.cached().filter(|keys| fetched || is_known(keys)).ok_or_else(|| {
            // The caller is not authenticated, so addresses and file names stay in the log.
            AuthError::Unavailable(format!(
                "cannot fetch the keys to verify a token of issuer {}; the broker's log has the reason",
                quoted(token.issuer())
            ))
        })?;
        if keys.has_issuer_of(token) { Ok(keys) } else { Err(token.unknown_issuer()) }
    }

    /// Why none of its tokens can be verified, if no fetch has ever succeeded and one has failed.
    pub(super) fn without_keys(&self) -> Option<String> {
        let error = self.error.read().clone().filter(|_| self.cached().is_none())?;
        Some(format!("cannot fetch the keys of {}: {error}", self.source.url()))
    }

    pub(super) async fn keep_fresh(self: &Arc<Self>) {
        let mut retry = FIRST_RETRY;
        loop {
            if self.refresh(Duration::ZERO).await {
                retry = FIRST_RETRY;
                tokio::time::sleep(REFRESH).await;
            } else {
                tokio::time::sleep(retry).await;
                retry = (retry * 2).min(LONGEST_RETRY);
            }
        }
    }

    fn cached(&self) -> Option<Arc<KeySet>> {
        self.keys.read().clone()
    }

    /// Fetches the keys, unless a fetch is running or ended less than `max_age` ago. Returns whether that fetch succeeded.
    async fn refresh(self: &Arc<Self>, max_age: Duration) -> bool {
        let asked = Instant::now();
        let mut last = Arc::clone(&self.last_fetch).lock_owned().await;
        if let Some(fetch) = *last
            && asked < fetch.ended + max_age
        {
            return fetch.succeeded;
        }
        // The fetch has its own task. Otherwise callers that give up would cancel it and escape the rate limit.
        let issuer = Arc::clone(self);
        let task = tokio::spawn(async move {
            let succeeded = issuer.fetch().await;
            *last = Some(Fetch { ended: Instant::now(), succeeded });
            succeeded
        });
        task.await.unwrap_or(false)
    }

    async fn fetch(&self) -> bool {
        match self.source.fetch().await {
            Ok(mut keys) => {
                if let Some(old) = self.cached() {
                    keys.keep_names_of(&old, Instant::now());
                }
                if let Some(old) = self.keys.write().replace(Arc::new(keys)) {
                    old.mark_replaced();
                }
                true
            }
            Err(error) => {
                tracing::warn!(url = self.source.url(), %error, "cannot fetch the keys of a token issuer");
                *self.error.write() = Some(error);
                false
            }
        }
    }
}
