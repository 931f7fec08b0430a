//! Rations the headroom of full disks among writes that free space only later, such as dead letters and compaction.
//!
//! Bookies report their spare headroom with a delay, and several brokers use it at once. Each report therefore allows a broker
//! only a small share, so that together they approach the limit without passing it by much.

/// One report allows one part in this many of the spare bytes.
const SHARE: u64 = 16;

/// The response to a request for spare headroom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spare {
    /// The write may use the headroom.
    Granted,
    /// Ask again after the next report.
    Later,
    /// There is none for this write until space is freed.
    UsedUp,
}

/// What this broker may still write into the spare headroom.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    /// The latest report, and the largest since the disks became full.
    spare: Option<u64>,
    largest: u64,
    /// The bytes that were granted and that no report has paid for yet.
    used: u64,
}

impl Allowance {
    pub(crate) fn report(&mut self, spare: u64) {
        self.used = self.used.saturating_sub(spare.div_ceil(SHARE));
        (self.spare, self.largest) = (Some(spare), self.largest.max(spare));
    }

    /// A write that is not urgent leaves half of the spare headroom to those that are.
    pub(crate) fn take(&mut self, bytes: u64, is_urgent: bool) -> Spare {
        let Some(spare) = self.spare else { return Spare::Later };
        let kept = if is_urgent { 0 } else { self.largest / 2 };
        if bytes > spare.saturating_sub(kept) {
            return Spare::UsedUp;
        }
        if self.used >= spare.div_ceil(SHARE) {
            return Spare::Later;
        }
        self.used += bytes;
        Spare::Granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_delays_the_next_for_several_reports() {
        let mut allowance = Allowance::default();
        assert_eq!(allowance.take(1, true), Spare::Later);
        allowance.report(1_600);
        assert_eq!(allowance.take(1_601, true), Spare::UsedUp);
        assert_eq!(allowance.take(250, true), Spare::Granted);
        let next = [(); 2].map(|()| {
            allowance.report(1_600);
            allowance.take(1, true)
        });
        assert_eq!(next, [Spare::Later, Spare::Granted]);
    }

    #[test]
    fn only_urgent_writes_use_the_second_half() {
        let mut allowance = Allowance::default();
        allowance.report(1_600);
        allowance.report(800);
        assert_eq!([false, true].map(|urgent| allowance.take(1, urgent)), [Spare::UsedUp, Spare::Granted]);
        allowance.report(0);
        assert_eq!(allowance.take(1, true), Spare::UsedUp);
    }
}
