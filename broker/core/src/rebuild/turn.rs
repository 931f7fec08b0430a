//! Which broker runs the rebuild and reports its progress. The quorum stores one report, which also serves as the claim.

use tidemill_types::rebuild::{NO_BOOKIE_DATA, RebuildProgress};

pub(super) const READING: &str = "reading the bookies";
pub(super) const WAITING: &str = "waiting for bookies";
pub(super) const STORING: &str = "storing the result";
/// How the activity of a broker that lacks the bucket begins.
pub(super) const NEEDS_BUCKET: &str = "waiting for the bucket";

/// How far the broker of a report has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Its last attempt failed, for example because it cannot reach a bookie.
    Failed,
    /// It has read the bookies, and needs manual intervention.
    Blocked,
    /// No other broker could do better.
    Working,
}

impl Stage {
    fn of(activity: &str) -> Self {
        if [READING, WAITING, STORING].contains(&activity) {
            Self::Working
        } else if activity == NO_BOOKIE_DATA || activity.starts_with(NEEDS_BUCKET) {
            Self::Blocked
        } else {
            Self::Failed
        }
    }
}

/// This broker among the live ones.
pub(super) struct Turn {
    pub(super) me: String,
    /// The names of the other live brokers.
    pub(super) others: Vec<String>,
    /// Whether it has the lowest ID, and so begins a rebuild that no live broker runs.
    pub(super) is_first: bool,
}

impl Turn {
    /// The stage of another live broker, if the report is that broker's.
    fn other(&self, stored: &RebuildProgress) -> Option<Stage> {
        let is_other = stored.broker != self.me && self.others.contains(&stored.broker);
        is_other.then(|| Stage::of(&stored.activity))
    }

    /// All brokers try while the one that reported last makes no progress.
    pub(super) fn may_try(&self, stored: &RebuildProgress) -> bool {
        let is_mine = self.is_first || stored.broker == self.me;
        self.other(stored).map_or(is_mine, |stage| stage != Stage::Working)
    }

    /// Whether the report is that of another live broker.
    pub(super) fn is_helping(&self, stored: &RebuildProgress) -> bool {
        self.other(stored).is_some()
    }

    /// Only a broker that has come further replaces another one's report, so brokers that fail alike do not take turns.
    pub(super) fn may_report(&self, stored: &RebuildProgress, activity: &str) -> bool {
        self.other(stored).is_none_or(|stage| Stage::of(activity) > stage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CUT_OFF: &str = "cannot list the ledgers of a bookie";

    fn turn(me: &str, other: &str) -> Turn {
        Turn { me: me.to_owned(), others: vec![other.to_owned()], is_first: me < other }
    }

    fn report(broker: &str, activity: &str) -> RebuildProgress {
        RebuildProgress {
            broker: broker.to_owned(),
            activity: activity.to_owned(),
            ..RebuildProgress::default()
        }
    }

    #[test]
    fn the_first_broker_begins_and_any_other_continues_when_it_fails() {
        let who_tries = |stored| (turn("a", "b").may_try(&stored), turn("b", "a").may_try(&stored));
        assert_eq!(who_tries(report("", "")), (true, false));
        assert_eq!(who_tries(report("gone", READING)), (true, false));
        assert_eq!(who_tries(report("a", READING)), (true, false));
        assert_eq!(who_tries(report("a", CUT_OFF)), (true, true));
        assert_eq!(who_tries(report("a", NEEDS_BUCKET)), (true, true));
        assert_eq!(who_tries(report("b", WAITING)), (false, true));
    }

    #[test]
    fn only_a_broker_that_has_come_further_replaces_a_report() {
        let replaces = |stored, activity| turn("a", "b").may_report(&report("b", stored), activity);
        assert!(replaces(CUT_OFF, NO_BOOKIE_DATA) && replaces(NEEDS_BUCKET, STORING));
        assert!(!replaces(CUT_OFF, "another error") && !replaces(NO_BOOKIE_DATA, CUT_OFF));
        assert!(!replaces(WAITING, CUT_OFF) && !replaces(STORING, STORING));
        assert!(turn("b", "a").may_report(&report("b", WAITING), CUT_OFF));
    }
}
