//! The window that remembers idempotency keys where nobody has configured one. Nobody has chosen its cost either, so it never
//! refuses a write: it forgets its oldest keys instead, and a new owner reads only the end of the log.

use std::sync::Arc;

use tidemill_broker_base::{
    api::{Header, Record},
    memory::Pool,
    routing::Scoped,
};
use tidemill_broker_topics::messages::publish::fingerprint;
use tidemill_partition_log::{FetchError, PartitionLog};
use tidemill_types::{Epoch, Offset};

use super::{
    Sends,
    send::digest,
    window::{Window, parse_key, scan},
};
use crate::{
    calls::{requests::FindKeys, wire::LastField},
    headers::{self, header},
    step::step_context,
};

/// Covers the first retries of clients and of webhook senders, while the records are usually still on bookies.
pub(super) const WINDOW_MS: u64 = 3_600_000;
/// The most that is read to rebuild the window, because the first write waits for that.
const LOAD_BYTES: usize = 64 << 20;
/// The offsets that are read first. Each further step reads twice as many before them.
const FIRST_STEP: i64 = 64;
/// The epoch of a partition's first owner.
const FIRST_EPOCH: Epoch = Epoch(1);
/// The digits at the start of a key that all keys of one request share.
pub(super) const REQUEST_DIGITS: usize = 16;

/// Identifies a request by its key and its records, so that the same key with other records is a new request.
pub fn request(key: &str, mut records: Vec<Record>) -> u128 {
    records.push(Record { value: Some(key.to_owned().into()), ..Record::default() });
    fingerprint(&records)[..16].iter().fold(0, |hash, byte| (hash << 8) | u128::from(*byte))
}

/// The header by which the window recognises one `part` of a [`request`].
pub fn key(request: u128, part: &str) -> Header {
    let own = digest(6, &request.to_be_bytes(), part.as_bytes());
    header(headers::IMPLICIT_KEY, &format_args!("{:016x}{:016x}", request >> 64, own >> 64))
}

/// Reads the newest keys from the log.
pub(super) async fn load(log: &Arc<PartitionLog>, now_ms: i64, pool: Pool) -> Result<Window, FetchError> {
    let mut window = Window::forgetful(WINDOW_MS, pool);
    let (since_ms, capacity) = (now_ms.saturating_sub_unsigned(WINDOW_MS), window.capacity());
    let (mut end, mut step, mut left) = (log.high_watermark(), FIRST_STEP, LOAD_BYTES);
    let mut keys = Vec::new();
    while end > log.log_start() && left > 0 && keys.len() < capacity {
        let start = Offset(end.0.saturating_sub(step)).max(log.log_start());
        let scanned = scan(log, start..end, left, |offset, append_ms, record| {
            let key = headers::text(record, headers::IMPLICIT_KEY).and_then(|k| parse_key(k.as_bytes()));
            keys.extend(key.map(|key| (offset, append_ms, key)));
        })
        .await?;
        if scanned.oldest_ms <= since_ms {
            break;
        }
        left = left.saturating_sub(scanned.bytes);
        end = start;
        step = step.saturating_mul(2);
    }
    keys.sort_unstable();
    let newest = &keys[keys.len().saturating_sub(capacity)..];
    window.make_room(newest.len(), since_ms);
    newest.iter().for_each(|&(offset, append_ms, key)| window.insert(key, offset, append_ms));
    Ok(window)
}

impl Sends {
    /// Loads the keys that earlier owners have written. Call it before acknowledged records are freed, because this window holds
    /// none back.
    pub(super) async fn load_implicit_window(&self, log: &PartitionLog) {
        if log.epoch() <= FIRST_EPOCH {
            return;
        }
        let partition = log.id();
        let lookup =
            FindKeys { partition, window_ms: WINDOW_MS, keys: Vec::new(), is_implicit: LastField(true) };
        let ctx = step_context();
        if let Err(error) = self.calls.call_responsible(&ctx, move || Scoped((), lookup.clone())).await {
            tracing::debug!(%partition, %error, "cannot load the idempotency keys of acknowledged records");
        }
    }
}
