//! Verifies tokens against issuers on loopback.

mod claims;
mod fetching;
mod groups;
mod server;

use std::time::{Duration, SystemTime};

use super::{Verifier, VerifierConfig};
use crate::AuthError;

const AUDIENCE: &str = "tidemill";
/// A cooldown that no test outlasts.
const FOREVER: Duration = Duration::from_secs(86_400);

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn trusting(issuers: &[&str]) -> VerifierConfig {
    let oidc_issuers = issuers.iter().map(|&url| url.to_owned()).collect();
    VerifierConfig { audience: AUDIENCE.to_owned(), oidc_issuers, ..VerifierConfig::default() }
}

/// A verifier that fetches again for every unknown key.
fn eager(config: &VerifierConfig) -> Verifier {
    Verifier::with_cooldown(config, Duration::ZERO).unwrap()
}

async fn assert_rejected(verifier: &Verifier, token: &str, part: &str) {
    match verifier.verify(token).await {
        Err(AuthError::Rejected(why)) => {
            assert!(why.contains(part), "{why:?} lacks {part:?}");
            assert!(why.len() < 400 && !why.contains(char::is_control), "{why:?}");
        }
        other => panic!("{other:?} instead of a refusal with {part:?}"),
    }
}

async fn assert_unavailable(verifier: &Verifier, token: &str) {
    let result = verifier.verify(token).await;
    assert!(matches!(result, Err(AuthError::Unavailable(_))), "{result:?}");
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), wait).await.expect("the condition holds in time");
}
