//! Shares one token among the connections to a cluster, and renews it.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::{sync::Mutex, time::Instant};

/// After a failed request, the issuer is not asked again for this long.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// A rejected token is replaced once it is this old. The next may be rejected too, and issuers limit or bill their tokens.
const REJECTED_AGE: Duration = Duration::from_secs(30);
/// A token is never assumed to last longer.
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3_600);

/// A bearer token.
pub struct Token {
    pub(super) text: String,
    pub(super) lifetime: Duration,
}

/// Renews a token after half of its lifetime. If that fails, the old one is used for as long as it is valid.
#[derive(Default)]
pub struct TokenCache(Mutex<State>);

#[derive(Default)]
struct State {
    held: Option<Held>,
    /// The last request's error, and when to retry.
    failure: Option<(String, Instant)>,
}

struct Held {
    text: String,
    requested: Instant,
    renews: Instant,
    expires: Instant,
}

impl TokenCache {
    /// The current token. `request` runs only if a new one is needed, and never for two callers at once.
    ///
    /// # Errors
    /// That of the last request, if no valid token is left.
    pub fn get<'a>(
        &'a self,
        request: BoxFuture<'a, Result<Token, String>>,
    ) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(async move {
            let mut state = self.0.lock().await;
            let now = Instant::now();
            if let Some(held) = state.held.as_ref().filter(|held| now < held.renews) {
                return Ok(held.text.clone());
            }
            let why = match &state.failure {
                Some((why, retry)) if now < *retry => why.clone(),
                _ => match request.await {
                    Ok(token) => return Ok(state.store(token, now)),
                    Err(why) => state.fail(why),
                },
            };
            state
                .held
                .as_ref()
                .filter(|held| Instant::now() < held.expires)
                .map(|held| held.text.clone())
                .ok_or(why)
        })
    }

    /// Notes that a server has rejected `token`, so that it is renewed early.
    pub async fn reject(&self, token: &str) {
        if let Some(held) = self.0.lock().await.held.as_mut().filter(|held| held.text == token) {
            held.renews = held.renews.min(held.requested + REJECTED_AGE);
        }
    }
}

impl State {
    fn store(&mut self, Token { text, lifetime }: Token, requested: Instant) -> String {
        let lifetime = lifetime.min(MAX_LIFETIME);
        let (renews, expires) = (requested + lifetime / 2, requested + lifetime);
        *self = Self { held: Some(Held { text: text.clone(), requested, renews, expires }), failure: None };
        text
    }

    fn fail(&mut self, why: String) -> String {
        if self.held.is_some() && self.failure.is_none() {
            tracing::warn!(error = %why, "cannot renew a token; using the current one until it expires");
        }
        self.failure = Some((why.clone(), Instant::now() + RETRY_INTERVAL));
        why
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Advances the paused clock, and asks for a token. The issuer would respond with `issued`, which lasts 100 seconds.
    async fn after(cache: &TokenCache, seconds: u64, issued: Result<&str, &str>) -> String {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        let request = async move {
            tokio::task::yield_now().await;
            Ok(Token { text: issued?.to_owned(), lifetime: Duration::from_secs(100) })
        };
        cache.get(Box::pin(request)).await.unwrap_or_else(|why| format!("error: {why}"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_shared_renewed_and_outlasts_its_issuer() {
        let cache = TokenCache::default();
        let (first, second) = tokio::join!(after(&cache, 0, Ok("a")), after(&cache, 0, Ok("other")));
        assert_eq!(first, second);
        assert_eq!(after(&cache, 49, Ok("b")).await, first);
        assert_eq!(after(&cache, 1, Ok("b")).await, "b");
        assert_eq!(after(&cache, 60, Err("down")).await, "b");
        assert_eq!(after(&cache, 40, Err("down")).await, "error: down");
        assert_eq!(after(&cache, 1, Ok("c")).await, "error: down");
        assert_eq!(after(&cache, 1, Ok("c")).await, "c");
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_token_is_renewed_early_but_not_at_every_attempt() {
        let cache = TokenCache::default();
        after(&cache, 0, Ok("a")).await;
        cache.reject("a").await;
        assert_eq!(after(&cache, 29, Ok("b")).await, "a");
        assert_eq!(after(&cache, 1, Ok("b")).await, "b");
        cache.reject("a").await;
        assert_eq!(after(&cache, 40, Ok("c")).await, "b");
    }
}
