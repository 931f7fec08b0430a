//! Quotas. A response tells the client how long to pause, and its next request is not read before that time.
//!
//! The usage belongs to the user, so ignoring the pause or opening more connections gains nothing. A request waits before its
//! body is read and a response never waits, so neither holds memory.

use std::time::Duration;

use tidemill_broker_core::{Principal, Quota};
use tidemill_kafka_wire::ApiKey;

/// The longest pause that a client is told, and after which its quota is read again.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// A request up to this size never waits for a byte quota, unless it writes or reads records.
const SMALL_REQUEST: usize = 64 << 10;

fn reads_records(api: ApiKey) -> bool {
    matches!(api, ApiKey::Fetch | ApiKey::ShareFetch)
}

/// Waits until the user is within `quota`, but no longer than `limit`.
async fn pause(principal: &Principal, quota: Quota, mut limit: Duration) {
    while !limit.is_zero() {
        let pause = principal.charge(quota, 0).min(limit).min(MAX_PAUSE);
        if pause.is_zero() {
            return;
        }
        principal.pause(quota, pause).await;
        limit -= pause;
    }
}

/// Waits until a request of `bytes` may be read, and charges it.
pub(crate) async fn admit(principal: &Principal, api: ApiKey, bytes: usize) {
    // A request waits only for those that came before it, so a user's connections take turns.
    let turn = principal.charge(Quota::Requests, 0);
    principal.charge(Quota::Requests, 1);
    pause(principal, Quota::Requests, turn).await;
    if reads_records(api) {
        // If that is not enough, the response has no records.
        pause(principal, Quota::BytesOut, MAX_PAUSE).await;
    }
    if api == ApiKey::Produce || bytes > SMALL_REQUEST {
        pause(principal, Quota::BytesIn, Duration::MAX).await;
    }
    principal.charge(Quota::BytesIn, bytes as u64);
}

/// How many bytes of records a response may have: none while the user is over its quota, and else those of one second.
pub(crate) fn record_bytes(principal: &Principal) -> Option<i32> {
    let bytes = principal.rate(Quota::BytesOut).and_then(|rate| rate.try_into().ok()).unwrap_or(i32::MAX);
    principal.charge(Quota::BytesOut, 0).is_zero().then_some(bytes)
}

/// Charges a response of `bytes`, and returns its `throttle_time_ms`.
pub(crate) fn charge_response(principal: &Principal, api: ApiKey, bytes: usize) -> i32 {
    let out = principal.charge(Quota::BytesOut, bytes as u64);
    let of_bytes = match api {
        ApiKey::Produce => principal.charge(Quota::BytesIn, 0),
        _ if reads_records(api) => out,
        _ => Duration::ZERO,
    };
    let pause = of_bytes.max(principal.charge(Quota::Requests, 0)).min(MAX_PAUSE);
    pause.as_micros().div_ceil(1_000).try_into().unwrap_or(i32::MAX)
}
