//! This broker's part of an erasure that is overdue. Bookies report theirs in `members`.

use std::time::Duration;

use tidemill_broker_base::api::HealthReason as Reason;
use tidemill_types::erasure::ErasureTime;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

pub(super) const OVERDUE: &str = "has kept deleted records for more than its half of the erasure time";
/// The longest that a rewrite may take before it is reported.
const MAX_GRACE: Duration = Duration::from_mins(30);

impl Diagnostics {
    pub(super) fn erasure_suspect(&self) -> Option<Finding> {
        let time = self.node.config().erasure()?;
        let is_overdue = time.is_overdue(self.node.metrics().tier.dead_bytes_age());
        is_overdue.then(|| Finding::new(Reason::ErasureOverdue, Subject::ThisBroker, OVERDUE))
    }

    pub(super) fn erasure_warning(&self) -> Option<Finding> {
        let suspect = self.lasting(vec![self.erasure_suspect()?]).pop()?;
        (suspect.lasted? >= grace(self.node.config().erasure())).then_some(suspect)
    }
}

/// A new owner takes the earliest time at which its records can have been deleted. After each restart, an erasure may therefore look
/// overdue until the rewrite that begins at once has finished.
fn grace(time: Option<ErasureTime>) -> Duration {
    ErasureTime::limit(time, MAX_GRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_time_is_overdue_and_a_rewrite_gets_a_small_part_of_it_more() {
        let of_seconds = |seconds: u64| ErasureTime::from_ms(seconds * 1_000);
        let time = of_seconds(64).unwrap();
        assert_eq!([32, 33].map(|age| time.is_overdue(Duration::from_secs(age))), [false, true]);
        assert_eq!([64, 7 * 86_400].map(|time| grace(of_seconds(time)).as_secs()), [2, 1_800]);
    }
}
