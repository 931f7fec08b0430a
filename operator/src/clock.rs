//! The operator's clock. It follows the API server's, because the times that it is compared with are stamped there, and because the
//! clock of the operator's own node may be wrong.

use std::time::Instant;

use k8s_openapi::jiff::{SignedDuration, Timestamp, fmt::rfc2822::DateTimeParser};
use parking_lot::Mutex;
use tidemill_runtime::defaults::CLOCK_TOLERANCE;

/// The `Date` header of the API server's latest response, and when that arrived.
static SERVER_TIME: Mutex<Option<(Timestamp, Instant)>> = Mutex::new(None);

/// Notes the `Date` header of a response. Without a valid one, the last correction holds.
pub(crate) fn note_date(header: &[u8]) {
    match DateTimeParser::new().parse_timestamp(header) {
        Ok(date) => *SERVER_TIME.lock() = Some((date, Instant::now())),
        Err(error) => tracing::debug!(%error, "cannot read the Date header of the API server"),
    }
}

/// The current time.
pub(crate) fn now() -> Timestamp {
    let server = *SERVER_TIME.lock();
    choose(Timestamp::now(), server.and_then(|(date, arrived)| date.checked_add(arrived.elapsed()).ok()))
}

/// The header has only whole seconds, so the node's clock is used while the two agree.
fn choose(node: Timestamp, server: Option<Timestamp>) -> Timestamp {
    let is_far = |difference: SignedDuration| difference.unsigned_abs() > CLOCK_TOLERANCE;
    server.filter(|server| is_far(server.duration_since(node))).unwrap_or(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_clock_is_used_only_while_the_api_server_confirms_it() {
        let server = DateTimeParser::new().parse_timestamp(b"Sat, 31 Jan 2026 12:00:00 GMT").unwrap();
        let off_by = |seconds| server + SignedDuration::from_secs(seconds);
        assert_eq!(choose(off_by(2), Some(server)), off_by(2));
        assert_eq!(choose(off_by(691_200), None), off_by(691_200));
        for seconds in [691_200, -691_200, 6] {
            assert_eq!(choose(off_by(seconds), Some(server)), server);
        }
    }
}
