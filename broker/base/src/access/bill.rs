//! What a request costs in bytes, and the one way in which a quota of bytes is charged.
//!
//! The same bytes are seen up to three times, at different moments and with different sizes. Each [`Measure`] has its own total,
//! and the quota is charged as the largest of them grows. So it is never charged less than the usage report counts, and no byte
//! is charged twice.
//!
//! ```text
//!                            transferred  handled  records   charged
//! a record                           110               100       110
//! the same, compressed                30      110      100       110
//! the same, to five queues           110               500       500
//! the same, refused                  110                         110
//! ```

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use super::{principal::Principal, quota::Quota};

/// A way to measure the bytes of a request, or those of its response.
#[derive(Clone, Copy, Debug)]
pub(super) enum Measure {
    /// On the client's connection. It is known first, so a request can wait before its body takes memory.
    Transferred,
    /// In the broker: a request after decompression, or what was read for a response.
    Handled,
    /// As records, which the usage report counts.
    Records,
}

/// The bytes in one direction.
#[derive(Debug, Default)]
struct Totals {
    transferred: AtomicU64,
    handled: AtomicU64,
    records: AtomicU64,
    /// The largest of the others.
    charged: AtomicU64,
}

impl Totals {
    /// Returns how much the largest total has grown.
    fn add(&self, measure: Measure, bytes: u64) -> u64 {
        let total = match measure {
            Measure::Transferred => &self.transferred,
            Measure::Handled => &self.handled,
            Measure::Records => &self.records,
        };
        let total = total.fetch_add(bytes, Relaxed).saturating_add(bytes);
        total.saturating_sub(self.charged.fetch_max(total, Relaxed))
    }
}

/// The bytes of one request, or of a stream or channel whose requests cannot be told apart. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct Bill(Arc<Directions>);

#[derive(Debug, Default)]
struct Directions {
    input: Totals,
    output: Totals,
}

impl Bill {
    /// Makes the bytes in that were charged so far cover no later record. Call it while no write is unfinished, so that a
    /// long-lived channel cannot save up for a burst.
    pub fn close_input(&self) {
        let Totals { transferred, handled, records, charged } = &self.0.input;
        let charged = charged.load(Relaxed);
        for total in [transferred, handled, records] {
            total.fetch_max(charged, Relaxed);
        }
    }
}

impl Principal {
    /// The same caller, whose bytes go on `bill`, or else on a new one.
    pub fn with_bill(&self, bill: Option<&Bill>) -> Self {
        Self(self.0.clone(), self.is_metered().then(|| bill.cloned().unwrap_or_default()))
    }

    /// Adds `amount` to the bill. Returns the part that the caller must now take from the bucket of `quota`.
    pub(super) fn due(&self, quota: Quota, measure: Measure, amount: u64) -> u64 {
        match (&self.1, quota) {
            (Some(bill), Quota::BytesIn) if amount > 0 => bill.0.input.add(measure, amount),
            (Some(bill), Quota::BytesOut) if amount > 0 => bill.0.output.add(measure, amount),
            _ => amount,
        }
    }

    /// Charges what is due for `amount`. It never waits: the debt delays the user's next requests.
    pub(super) fn charge_as(&self, quota: Quota, measure: Measure, amount: u64) {
        let Some(account) = self.metered() else { return };
        let due = self.due(quota, measure, amount);
        if due > 0 {
            account.take(quota, due);
        }
    }

    /// Charges requests, or bytes on the connection. Returns how long the client must pause to be within this quota again.
    pub fn charge(&self, quota: Quota, amount: u64) -> Duration {
        let Some(account) = self.metered() else { return Duration::ZERO };
        account.take(quota, self.due(quota, Measure::Transferred, amount))
    }

    /// Charges a message of a request, which has this size after decompression.
    pub fn charge_decoded(&self, bytes: usize) {
        self.charge_as(Quota::BytesIn, Measure::Handled, bytes as u64);
    }

    /// Charges bytes that were read for a response.
    pub fn charge_read(&self, bytes: usize) {
        self.charge_as(Quota::BytesOut, Measure::Handled, bytes as u64);
    }

    /// Charges records that were written or read. The meter that counts them for the usage report calls it.
    pub fn charge_records(&self, quota: Quota, bytes: u64) {
        self.charge_as(quota, Measure::Records, bytes);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::user::Quotas;

    use super::*;
    use crate::access::{Method, test_users::user};

    #[test]
    fn the_largest_total_is_charged_in_any_order() {
        let measures = [Measure::Transferred, Measure::Handled, Measure::Records];
        let steps: Vec<(usize, u64)> = (0..3).flat_map(|measure| [(measure, 1), (measure, 7)]).collect();
        for sequence in 0..steps.len().pow(5) {
            let (totals, mut sums, mut charged) = (Totals::default(), [0; 3], 0);
            for position in 0..5 {
                let (measure, bytes) = steps[sequence / steps.len().pow(position) % steps.len()];
                sums[measure] += bytes;
                charged += totals.add(measures[measure], bytes);
                assert_eq!(Some(charged), sums.into_iter().max());
            }
        }
    }

    #[tokio::test]
    async fn bytes_cover_only_the_records_of_their_own_bill_and_direction() {
        let (user, bill) = (user(Method::Token, Quotas::default()).await, Bill::default());
        let channel = user.with_bill(Some(&bill));
        assert_eq!(channel.due(Quota::BytesIn, Measure::Transferred, 100), 100);
        assert_eq!(user.with_bill(Some(&bill)).due(Quota::BytesIn, Measure::Records, 30), 0);
        assert_eq!(channel.with_bill(None).due(Quota::BytesIn, Measure::Records, 30), 30);
        assert_eq!(channel.due(Quota::BytesOut, Measure::Records, 30), 30);
        bill.close_input();
        assert_eq!(channel.due(Quota::BytesIn, Measure::Records, 30), 30);
    }
}
