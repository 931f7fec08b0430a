//! The backlogs and lags on one broker during the last minutes. Only changes are stored, so an idle queue takes one point.

use std::collections::{BTreeMap, VecDeque};

use tidemill_types::{GroupName, TopicId};

/// Ten minutes of sampling intervals.
pub(super) const STEPS: u64 = 120;
/// A trend looks back half a minute, which includes two updates of the lags.
pub(super) const TREND_STEPS: u64 = 7;
/// A series is removed after this many steps without a value.
const MAX_UNKNOWN_STEPS: u64 = 12;
/// Further queues and groups have no history.
const MAX_SERIES: usize = 4_096;
/// With this many points in all series, a new point replaces the oldest one of its series.
const MAX_POINTS: usize = 32_768;

/// A queue, or a group with one of its topics.
type Key = (GroupName, Option<TopicId>);
/// One value for each step, the newest first. `None` is unknown.
pub(super) type Samples = Vec<Option<u64>>;
/// The samples of a queue, or of a group in one topic.
pub(super) type Series = (Option<TopicId>, Samples);

#[derive(Default)]
pub(super) struct BacklogHistory {
    step: u64,
    /// The steps at which the value changed, the oldest first.
    series: BTreeMap<Key, VecDeque<(u64, Option<u64>)>>,
}

impl BacklogHistory {
    /// Records the values at `step`. A series that `values` lacks is unknown.
    pub(super) fn record(&mut self, step: u64, mut values: BTreeMap<Key, u64>) {
        self.step = step;
        let is_full = self.series.values().map(VecDeque::len).sum::<usize>() >= MAX_POINTS;
        self.series.retain(|key, points| {
            let value = values.remove(key);
            match points.back() {
                Some(&(since, None)) if value.is_none() => return step < since + MAX_UNKNOWN_STEPS,
                Some(&(_, last)) if last == value => {}
                _ => {
                    if is_full {
                        points.pop_front();
                    }
                    points.push_back((step, value));
                }
            }
            while points.get(1).is_some_and(|(since, _)| since + STEPS <= step) {
                points.pop_front();
            }
            points.shrink_to(2 * points.len());
            true
        });
        for (key, value) in values.into_iter().take(MAX_SERIES - self.series.len()) {
            self.series.insert(key, VecDeque::from([(step, Some(value))]));
        }
    }

    /// The series of a queue or a group, for the last `steps`.
    pub(super) fn of(&self, name: &GroupName, steps: u64) -> Vec<Series> {
        let mut all = Vec::new();
        for ((_, topic), points) in
            self.series.range((name.clone(), None)..).take_while(|((own, _), _)| own == name)
        {
            let at = |step: u64| points.iter().rfind(|(since, _)| *since <= step).map(|(_, value)| *value);
            all.push((*topic, (0..steps).map_while(|age| at(self.step.checked_sub(age)?)).collect()));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(index: usize) -> GroupName {
        GroupName::new(format!("q{index}").as_str()).unwrap()
    }

    fn queues(count: usize, value: u64) -> BTreeMap<Key, u64> {
        (0..count).map(|index| ((name(index), None), value)).collect()
    }

    #[test]
    fn a_value_lasts_until_it_changes_and_a_deleted_queue_is_forgotten() {
        let mut history = BacklogHistory::default();
        for (step, values) in [(1, queues(1, 5)), (3, queues(0, 0)), (4, queues(1, 7)), (5, queues(1, 7))] {
            history.record(step, values);
        }
        assert_eq!(history.of(&name(0), STEPS), [(None, vec![Some(7), Some(7), None, Some(5), Some(5)])]);
        assert_eq!(history.of(&name(0), 2), [(None, vec![Some(7); 2])]);
        history.record(500, queues(1, 7));
        assert_eq!(history.of(&name(0), STEPS), [(None, vec![Some(7); 120])]);
        assert_eq!(history.series[&(name(0), None)].len(), 1);
        for step in [501, 501 + MAX_UNKNOWN_STEPS] {
            history.record(step, queues(0, 0));
        }
        assert!(history.series.is_empty());
    }

    #[test]
    fn the_history_is_bounded() {
        let mut history = BacklogHistory::default();
        for step in 0..12 {
            history.record(step, queues(MAX_SERIES + 1, step));
        }
        assert_eq!(history.series.len(), MAX_SERIES);
        assert_eq!(history.series.values().map(VecDeque::len).sum::<usize>(), MAX_POINTS);
        assert_eq!(history.of(&name(0), STEPS)[0].1[..2], [Some(11), Some(10)]);
    }
}
