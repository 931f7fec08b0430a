//! Quotas for the work that a request causes beyond its own size and that of its response.
//!
//! Its amount is known only afterwards, so it delays the user's next requests.

use super::{bill::Measure, principal::Principal, quota::Quota};

/// Items that count as one request.
const ITEMS_PER_REQUEST: usize = 100;
/// Lookups that count as one request.
const LOOKUPS_PER_REQUEST: f64 = 10.0;

/// Work that the broker has done for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Partitions, names or other items that were handled one by one. Each full hundred counts as a request.
    Items(usize),
    /// Searches by time in a partition, or round trips to the metadata quorum. Ten count as a request.
    Lookups(usize),
    /// Bytes that were read or decompressed, but not sent. They count as bytes out.
    Read(usize),
    /// Bytes that were decompressed from a request. They count as bytes in.
    Inflated(usize),
}

impl Principal {
    /// Charges `work` to the user's quotas. It never waits.
    pub fn charge_work(&self, work: Work) {
        match work {
            Work::Items(items) => self.charge_requests((items / ITEMS_PER_REQUEST) as f64),
            Work::Lookups(lookups) => self.charge_requests(lookups as f64 / LOOKUPS_PER_REQUEST),
            Work::Read(bytes) => self.charge_extra(Quota::BytesOut, bytes),
            Work::Inflated(bytes) => self.charge_extra(Quota::BytesIn, bytes),
        }
    }

    fn charge_requests(&self, requests: f64) {
        if let Some(account) = self.metered().filter(|_| requests > 0.0) {
            account.with_bucket(Quota::Requests, |bucket, _| bucket.used += requests);
        }
    }

    /// The bytes come on top of the request's own size, by whichever measure that is larger.
    fn charge_extra(&self, quota: Quota, bytes: usize) {
        for measure in [Measure::Transferred, Measure::Handled] {
            self.charge_as(quota, measure, bytes as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::user::Quotas;

    use super::*;
    use crate::access::{Method, test_users::user};

    #[tokio::test(start_paused = true)]
    async fn work_is_charged_to_the_quota_of_its_kind() {
        let quotas = Quotas {
            requests_per_second: 1,
            bytes_in_per_second: 1,
            bytes_out_per_second: 1,
            ..Quotas::default()
        };
        for (work, requests_in_out) in [
            (Work::Items(99), [0.0, 0.0, 0.0]),
            (Work::Items(10_050), [100.0, 0.0, 0.0]),
            (Work::Lookups(5), [0.5, 0.0, 0.0]),
            (Work::Inflated(7), [0.0, 7.0, 0.0]),
            (Work::Read(9), [0.0, 0.0, 9.0]),
        ] {
            let user = user(Method::Token, quotas).await;
            user.charge_work(work);
            let used = |quota| user.metered().unwrap().with_bucket(quota, |bucket, _| bucket.used).unwrap();
            assert_eq!(
                [Quota::Requests, Quota::BytesIn, Quota::BytesOut].map(used),
                requests_in_out,
                "{work:?}"
            );
        }
    }
}
