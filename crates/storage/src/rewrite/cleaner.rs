//! Decides which of a lane's segments to rewrite next: of those that miss a goal, it picks those that gain most for their cost. Pure.
//!
//! Cleaning always comes to rest. A rewritten segment gains nothing from another rewrite until something in it is deleted, except the
//! fixed part of a file if it is merged with another one. Every copy is sorted and packed, whichever goal it is made for.

use std::time::Duration;

use super::runs::Priority;
use crate::format::BLOCK;

/// What every segment takes besides its entries: a header, a footer, and the last blocks of its index and its directory.
pub(super) const FIXED_BYTES: u64 = 4 * BLOCK;
/// A rewrite must free at least this much, because estimates are only exact to a few blocks.
const LEAST_GAIN: u64 = 4 * BLOCK;
/// The goal tightens once less than one part in this many of the disk is writable, which is above 75% with the default marks.
const PRESSURE_SHARE: u64 = 5;
/// The goal just before writes stop. It costs up to nine bytes of writes for each byte freed.
const SHARE_WHEN_NEARLY_FULL: f64 = 0.9;
/// The goal while writes are refused. Above it, a copy's own padding may take what it gains.
const SHARE_WHEN_FULL: f64 = 0.98;

/// What a lane should achieve, and what it may use for that.
#[derive(Clone, Copy, Debug)]
pub(super) struct Goals {
    /// Every segment should need at least this share of its file, 0.0 to 1.0.
    pub(super) needed_share: f64,
    /// The newest segments are left alone while they waste fewer bytes.
    pub(super) newest_waste: u64,
    /// The most bytes that a copy may take.
    pub(super) room: u64,
    /// No merge exceeds this size, or a full disk could not copy the result. It stops at half, once it gains enough.
    pub(super) segment_bytes: u64,
    /// `None` while the disk has no capacity left for sorting.
    pub(super) order: Option<OrderGoal>,
}

/// Which scattered segments should be sorted. That gains reads and not space, so the other goals come first.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrderGoal {
    pub(super) least: Priority,
    /// Younger segments may be deleted before anybody replays them.
    pub(super) min_age: Duration,
    /// The copy of a larger file would take room that writes need.
    pub(super) largest_file: u64,
}

/// How a segment's ledgers are arranged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// It is sorted, or is not to be sorted now.
    Settled,
    /// Its index has not been read yet.
    Unmeasured,
    /// What sorting gains, and the time since that was measured.
    Measured(Priority, Duration),
}

impl OrderGoal {
    pub(super) fn is_missed(&self, order: Order, file: u64) -> bool {
        matches!(order, Order::Measured(priority, age) if priority >= self.least && age >= self.min_age)
            && file <= self.largest_file
    }
}

/// Whether a lane has so little space left that it cleans more than `rewrite-live-percent` asks for.
pub(super) fn is_under_pressure(writable: u64, total: u64) -> bool {
    writable < total / PRESSURE_SHARE
}

/// The value of [`Goals::needed_share`]. It rises from the `configured` one as the disk fills. With 0.0, nothing is rewritten.
#[expect(clippy::cast_precision_loss, reason = "a share of a disk")]
pub(super) fn needed_share(configured: f64, writable: u64, total: u64) -> f64 {
    if configured <= 0.0 || !is_under_pressure(writable, total) {
        return configured;
    }
    if writable == 0 {
        return SHARE_WHEN_FULL;
    }
    let pressure = 1.0 - writable as f64 / (total / PRESSURE_SHARE) as f64;
    configured + (SHARE_WHEN_NEARLY_FULL - configured).max(0.0) * pressure
}

/// How a segment uses its space, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) number: u32,
    /// What its removal frees.
    pub(super) file: u64,
    /// What its live entries would take in a copy, packed and indexed, without [`FIXED_BYTES`]. It is 0 only if there are none.
    pub(super) needed: u64,
    /// What they may take while they are copied.
    pub(super) peak: u64,
    /// It is the active segment, or has the lane's checkpoint. It cannot be touched before the lane rolls (R21).
    pub(super) is_newest: bool,
    /// It holds deleted bytes that have waited as long as the erasure time allows.
    pub(super) is_due: bool,
    /// Its metadata is damaged in a way that a copy repairs.
    pub(super) is_damaged: bool,
    pub(super) order: Order,
}

/// The next step. The numbers are those of segments.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing in them is live.
    Remove(Vec<u32>),
    /// Replace them with one segment.
    Rewrite(Vec<u32>),
    /// Roll the lane, so that this one can be cleaned.
    Release(u32),
    /// Read its index, to learn what sorting gains.
    Measure(u32),
    /// Replace it with a sorted copy, unless writes need the disk meanwhile.
    Sort(u32),
}

/// The goal that a segment misses. The most urgent is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Miss {
    /// It is rewritten whatever that gains.
    Integrity,
    Space,
    /// It is rewritten whatever that gains, but may wait until the disk has room.
    Erasure,
}

impl Usage {
    fn gain(&self) -> u64 {
        self.file.saturating_sub(self.needed)
    }

    /// The bytes to write for each byte of the file. The lower it is, the more a rewrite gains for its cost.
    #[expect(clippy::cast_precision_loss, reason = "a share of a file")]
    fn share(&self) -> f64 {
        self.needed as f64 / self.file.max(1) as f64
    }

    fn miss(&self, goals: &Goals) -> Option<Miss> {
        if self.is_damaged && !self.is_newest {
            return Some(Miss::Integrity);
        }
        let is_wasteful = self.needed == 0 || self.share() < goals.needed_share;
        let is_spared = self.is_newest && self.gain() < goals.newest_waste.max(FIXED_BYTES + LEAST_GAIN);
        if is_wasteful && !is_spared { Some(Miss::Space) } else { self.is_due.then_some(Miss::Erasure) }
    }
}

/// Returns `None` if the goals are met, or if nothing that fits gains anything.
pub(super) fn next_step(segments: &[Usage], goals: &Goals) -> Option<Step> {
    reclaim(segments, goals).or_else(|| sort(segments, &goals.order?))
}

/// The newest come first: they are read most, and retention deletes them last.
fn sort(segments: &[Usage], goal: &OrderGoal) -> Option<Step> {
    let is_wanted = |s: &&Usage| s.order == Order::Unmeasured || goal.is_missed(s.order, s.file);
    let next = segments.iter().filter(|s| !s.is_newest).filter(is_wanted).max_by_key(|s| s.number)?;
    Some(if next.order == Order::Unmeasured { Step::Measure(next.number) } else { Step::Sort(next.number) })
}

fn reclaim(segments: &[Usage], goals: &Goals) -> Option<Step> {
    let dead: Vec<u32> =
        segments.iter().filter(|s| s.needed == 0 && !s.is_newest).map(|s| s.number).collect();
    if !dead.is_empty() {
        return Some(Step::Remove(dead));
    }
    let fitting = segments.iter().filter(|s| s.needed == 0 || s.peak + FIXED_BYTES <= goals.room);
    let mut ranked: Vec<(Miss, &Usage)> = fitting.filter_map(|s| Some((s.miss(goals)?, s))).collect();
    ranked.sort_by(|(a, x), (b, y)| a.cmp(b).then(x.share().total_cmp(&y.share())));
    // A short segment may gain too little alone and leave no room for the next one, which then goes without it.
    ranked.iter().enumerate().find_map(|(index, &(miss, first))| match miss {
        _ if first.is_newest => Some(Step::Release(first.number)),
        Miss::Integrity => Some(Step::Rewrite(vec![first.number])),
        Miss::Space | Miss::Erasure => {
            merge(ranked[index..].iter().map(|(_, s)| *s).filter(|s| !s.is_newest), goals)
        }
    })
}

/// Takes the first of `ranked`, and those others that fit beside it.
fn merge<'a>(ranked: impl Iterator<Item = &'a Usage>, goals: &Goals) -> Option<Step> {
    let (mut numbers, mut needed, mut peak, mut gain) = (Vec::new(), 0, FIXED_BYTES, 0);
    let is_worthwhile = |gain: u64| gain >= FIXED_BYTES + LEAST_GAIN;
    let mut erases = false;
    for segment in ranked {
        let limit = if is_worthwhile(gain) { goals.segment_bytes / 2 } else { goals.segment_bytes };
        let is_wanted = numbers.is_empty() || needed + segment.needed <= limit;
        if is_wanted && peak + segment.peak <= goals.room {
            numbers.push(segment.number);
            erases |= segment.is_due;
            (needed, peak, gain) = (needed + segment.needed, peak + segment.peak, gain + segment.gain());
        }
    }
    (erases || is_worthwhile(gain)).then_some(Step::Rewrite(numbers))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const GOALS: Goals = Goals {
        needed_share: 0.5,
        newest_waste: 8 * MIB,
        room: u64::MAX,
        segment_bytes: 100 * MIB,
        order: None,
    };

    /// Files of 100 MiB, of which so many are needed.
    fn segments(needed: &[u64]) -> Vec<Usage> {
        let usage = |(number, mib): (u32, &u64)| Usage {
            number,
            file: 100 * MIB,
            needed: mib * MIB,
            peak: mib * MIB,
            is_newest: false,
            is_due: false,
            is_damaged: false,
            order: Order::Settled,
        };
        (0..).zip(needed).map(usage).collect()
    }

    #[test]
    fn the_goal_rises_steadily_from_the_configured_one() {
        let percents = |configured| {
            [900, 200, 100, 50, 1, 0]
                .map(|writable| (needed_share(configured, writable, 1_000) * 100.0).round())
        };
        assert_eq!(percents(0.5), [50.0, 50.0, 70.0, 80.0, 90.0, 98.0]);
        assert_eq!(percents(0.9), [90.0, 90.0, 90.0, 90.0, 90.0, 98.0]);
        assert_eq!(percents(0.0), [0.0; 6]);
    }

    #[test]
    fn dead_segments_go_first_then_damaged_ones_then_the_cheapest() {
        assert_eq!(next_step(&segments(&[10, 0, 90, 0]), &GOALS), Some(Step::Remove(vec![1, 3])));
        let mut all = segments(&[45, 30, 100, 10]);
        assert_eq!(next_step(&all, &GOALS), Some(Step::Rewrite(vec![3, 1])));
        all[2].is_damaged = true;
        assert_eq!(next_step(&all, &GOALS), Some(Step::Rewrite(vec![2])));
        assert_eq!(next_step(&segments(&[50, 100]), &GOALS), None);
    }

    #[test]
    fn sorting_comes_after_space_and_starts_with_the_newest_that_is_worth_it() {
        let hour = Duration::from_secs(3600);
        let order = OrderGoal { least: Priority::Normal, min_age: hour, largest_file: 100 * MIB };
        let next = |all: &[Usage], order| next_step(all, &Goals { order: Some(order), ..GOALS });
        let mut all = segments(&[10, 100, 100, 100, 100]);
        all[1].order = Order::Measured(Priority::Urgent, hour);
        all[2].order = Order::Measured(Priority::Normal, hour);
        all[3].order = Order::Measured(Priority::Urgent, hour / 2);
        all[4].order = Order::Unmeasured;
        assert_eq!(next(&all, order), Some(Step::Rewrite(vec![0])));
        assert_eq!(next(&all[1..], order), Some(Step::Measure(4)));
        assert_eq!(next(&all[1..4], order), Some(Step::Sort(2)));
        assert_eq!(next(&all[1..4], OrderGoal { least: Priority::Urgent, ..order }), Some(Step::Sort(1)));
        assert_eq!(next(&all[1..4], OrderGoal { largest_file: 99 * MIB, ..order }), None);
        assert_eq!(next_step(&all[1..], &GOALS), None);
    }

    #[test]
    fn a_copy_must_fit_and_must_gain_something() {
        let goals = Goals { needed_share: 0.98, room: 80 * MIB + FIXED_BYTES, ..GOALS };
        assert_eq!(next_step(&segments(&[81, 99]), &goals), None);
        let mut all = segments(&[0, 80]);
        all[0] = Usage { file: FIXED_BYTES + BLOCK, needed: BLOCK, peak: BLOCK, ..all[0] };
        assert_eq!(next_step(&all[..1], &goals), None);
        assert_eq!(next_step(&all, &goals), Some(Step::Rewrite(vec![1])));
        assert_eq!(
            next_step(&[all[0], Usage { number: 1, ..all[0] }], &goals),
            Some(Step::Rewrite(vec![0, 1]))
        );
    }

    #[test]
    fn small_gains_are_not_collected_into_an_oversized_segment() {
        let usage = |s: &Usage| Usage { file: s.needed + FIXED_BYTES, ..*s };
        let all: Vec<_> = segments(&[60, 60]).iter().map(usage).collect();
        assert_eq!(next_step(&all, &Goals { needed_share: 1.0, ..GOALS }), None);
    }

    #[test]
    fn r21_the_newest_segments_are_only_ever_released() {
        for needed in [0, 10] {
            let mut all = segments(&[needed, 20]);
            (all[0].is_newest, all[0].is_damaged) = (true, true);
            assert_eq!(next_step(&all, &GOALS), Some(Step::Release(0)));
            assert_eq!(
                next_step(&all, &Goals { newest_waste: u64::MAX, ..GOALS }),
                Some(Step::Rewrite(vec![1]))
            );
        }
        let mut all = segments(&[10, 20]);
        all[1].is_newest = true;
        assert_eq!(next_step(&all, &GOALS), Some(Step::Rewrite(vec![0])));
    }
}
