//! A mirror's limit on the bytes that one broker fetches.

use std::time::Duration;

use tokio::time::Instant;

/// The size of a fetch without a limit. At a round trip of 100 ms, it moves 80 MiB a second from each source broker.
const MAX_FETCH_BYTES: u64 = 8 << 20;
/// A limited fetch takes this part of a second's bytes, so that all partitions get their turn often.
const FETCHES_PER_SECOND: u64 = 4;

/// A response's size is known only afterwards, so each one delays the fetches that follow it.
#[derive(Debug)]
pub(super) struct Rate {
    bytes_per_second: Option<u64>,
    /// When the bytes so far are paid for.
    paid: Instant,
}

impl Rate {
    pub(super) fn new(bytes_per_second: Option<u64>, now: Instant) -> Self {
        Self { bytes_per_second, paid: now }
    }

    /// Another limit applies at once, without the delay that the old one has built up.
    pub(super) fn set(&mut self, bytes_per_second: Option<u64>, now: Instant) {
        if bytes_per_second != self.bytes_per_second {
            *self = Self::new(bytes_per_second, now);
        }
    }

    /// The earliest start of the next fetch.
    pub(super) fn next_start(&self) -> Instant {
        self.paid
    }

    /// The bytes that a fetch asks for.
    pub(super) fn fetch_bytes(&self) -> i32 {
        let bytes = self.bytes_per_second.map_or(MAX_FETCH_BYTES, |rate| rate / FETCHES_PER_SECOND);
        i32::try_from(bytes.clamp(1, MAX_FETCH_BYTES)).unwrap_or(i32::MAX)
    }

    /// Counts the response to a fetch that was sent at `sent`. The time since then counts as paid.
    pub(super) fn charge(&mut self, bytes: u64, sent: Instant) {
        if let Some(micros) = self.bytes_per_second.and_then(|rate| (bytes * 1_000_000).checked_div(rate)) {
            self.paid = self.paid.max(sent) + Duration::from_micros(micros);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_delay_the_next_fetch_and_idle_time_earns_nothing() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut rate = Rate::new(Some(4_000), start);
        assert_eq!(rate.fetch_bytes(), 1_000);
        rate.charge(1_000, at(0));
        rate.charge(8_000, at(0));
        assert_eq!(rate.next_start(), at(2_250));
        rate.charge(1_000, at(60_000));
        assert_eq!(rate.next_start(), at(60_250));

        rate.set(None, at(60_100));
        rate.charge(8 << 20, at(60_100));
        assert_eq!((rate.next_start(), rate.fetch_bytes()), (at(60_100), 8 << 20));
    }
}
