//! The history of one case, and the check that each of its messages has reached an end state.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_client::v1::{QueueCounts, QueueMessage};

use super::{
    SPARE,
    case::{BODY_BYTES, Case, Remedy, Route},
};
use crate::load::mixed::{counts, history::Violation};

/// A message, which is known by its index in the history. Retries can store it more than once.
pub(super) struct Message {
    pub(super) key: &'static str,
    pub(super) is_poison: bool,
    pub(super) sent_at: Duration,
    pub(super) is_stored: bool,
}

/// A purge, and the messages that the queue had just before it.
pub(super) struct Purge {
    pub(super) held: BTreeSet<usize>,
    pub(super) began: Duration,
    /// The last moment at which it may have taken effect.
    pub(super) until: Duration,
}

/// A request with an unknown outcome is recorded as if it had succeeded.
#[derive(Default)]
pub(super) struct History {
    pub(super) messages: Vec<Message>,
    pub(super) acknowledged: BTreeSet<usize>,
    pub(super) deleted: BTreeSet<usize>,
    pub(super) purges: Vec<Purge>,
    /// By queue and offset: the message's index, and the broker's ID of the record that was given up.
    dead_letters: BTreeMap<(String, i64), (usize, String)>,
}

impl Case {
    pub(super) fn body(&self, index: usize) -> String {
        format!("{:BODY_BYTES$}", format!("{} {index}", self.name))
    }

    /// `None` for a body that is not one of this case.
    pub(super) fn index_of(&self, body: &[u8]) -> Option<usize> {
        std::str::from_utf8(body).ok()?.strip_prefix(&self.name)?.trim().parse().ok()
    }
}

impl History {
    /// Records a message of `queue` if it is a dead letter of `case`.
    pub(super) fn add_dead_letter(&mut self, case: &Case, queue: &str, message: &QueueMessage) {
        if let Some(index) = case.index_of(&message.body) {
            self.dead_letters.insert((queue.to_owned(), message.offset), (index, message.id.clone()));
        }
    }

    /// The messages that have reached `queue` as dead letters.
    fn dead_letters_in(&self, queue: &str) -> BTreeSet<usize> {
        let letters = self.dead_letters.iter().filter(|((name, _), _)| name == queue);
        letters.map(|(_, (index, _))| *index).collect()
    }

    /// Whether a deletion or a purge can have found the message in the queue.
    fn may_be_removed(&self, index: usize) -> bool {
        let Some(message) = self.messages.get(index) else { return false };
        // A send that has failed can still be stored later.
        let may_be_new = |purge: &Purge| message.sent_at >= purge.began || !message.is_stored;
        let finds = |purge: &Purge| {
            purge.held.contains(&index) || may_be_new(purge) && message.sent_at <= purge.until
        };
        self.deleted.contains(&index) || self.purges.iter().any(finds)
    }

    /// `counts` are those of the empty queue.
    pub(super) fn check(&self, case: &Case, counts: &QueueCounts) -> Vec<(Violation, String)> {
        let (in_spare, in_target) = (self.dead_letters_in(SPARE), self.dead_letters_in(&case.target()));
        let (mut violations, mut removed) = (Vec::new(), 0);
        let purged_until = self.purges.iter().map(|purge| purge.until).max();
        for (index, message) in self.messages.iter().enumerate().filter(|(_, message)| message.is_stored) {
            if [&self.acknowledged, &in_spare, &in_target].iter().any(|ended| ended.contains(&index)) {
                continue;
            }
            if self.deleted.contains(&index) || purged_until >= Some(message.sent_at) {
                removed += 1;
            } else {
                violations.push((Violation::Lost, format!("message {index} has no end state")));
            }
        }
        let keeps_target = matches!(case.remedy, Remedy::FixTarget | Remedy::DrainTarget);
        if case.route == Route::SecondDestination && keeps_target && in_spare != in_target {
            let detail = format!("one destination has {in_spare:?}, and the other {in_target:?}");
            violations.push((Violation::Lost, detail));
        }
        // Only the first destination of an exchange gets a dead letter exactly once.
        let has_one_destination = case.route != Route::SecondDestination && case.remedy != Remedy::Rebind;
        let ids: BTreeSet<&String> = self.dead_letters.values().map(|(_, id)| id).collect();
        if has_one_destination && ids.len() < self.dead_letters.len() {
            violations.push((Violation::Duplicated, format!("the dead letters are {:?}", self.dead_letters)));
        }
        // On full disks, a purge truncates the queue's topic.
        let truncated = if purged_until.is_some() { counts.dropped_deleted } else { 0 };
        let may_remove = purged_until.is_some() || !self.deleted.is_empty();
        let arrived = ids.len() as u64;
        // A message that is removed while its batch is on its way can arrive, but counts as purged. No other one does.
        let spared = self.dead_letters.values().filter(|(index, _)| !self.may_be_removed(*index));
        let spared = spared.map(|(_, id)| id).collect::<BTreeSet<_>>().len() as u64;
        let arrived_as_purged =
            if has_one_destination { arrived.saturating_sub(counts.dead_lettered) } else { 0 };
        let mut rules = counts::sums(counts);
        rules.extend([
            ("nothing is dropped", counts.dropped == truncated),
            ("only a request purges", counts.purged == 0 || may_remove),
            ("every removed message is counted", counts.purged + truncated >= removed + arrived_as_purged),
            ("every counted dead letter has arrived", truncated > 0 || counts.dead_lettered <= arrived),
            ("every dead letter is counted", !has_one_destination || counts.dead_lettered >= spared),
        ]);
        violations.extend(counts::broken(&case.name, counts, &rules));
        violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn case(route: Route) -> Case {
        Case { route, remedy: Remedy::FixTarget, ..Case::of(1).remove(0) }
    }

    /// One message, which was sent at second 5 and has arrived as a dead letter in these queues.
    fn history(case: &Case, queues: &[&str]) -> History {
        let message = Message { key: "a", is_poison: true, sent_at: Duration::from_secs(5), is_stored: true };
        let mut history = History { messages: vec![message], ..History::default() };
        for queue in queues {
            let letter = QueueMessage { body: case.body(0).into(), ..Default::default() };
            history.add_dead_letter(case, queue, &letter);
        }
        history
    }

    fn violations(history: &History, case: &Case, counts: QueueCounts) -> Vec<Violation> {
        let found = history.check(case, &QueueCounts { accepted: 1, ..counts });
        found.into_iter().map(|(violation, _)| violation).collect()
    }

    #[test]
    fn a_dead_letter_arrives_once_and_in_every_destination() {
        let counts = QueueCounts { dead_lettered: 1, ..Default::default() };
        let target = case(Route::Topic).target();
        for (route, queues, expected) in [
            (Route::Topic, vec![], vec![Violation::Lost, Violation::Miscounted]),
            (Route::Topic, vec![target.as_str()], vec![]),
            (Route::Topic, vec![target.as_str(), SPARE], vec![Violation::Duplicated]),
            (Route::SecondDestination, vec![SPARE], vec![Violation::Lost]),
            (Route::SecondDestination, vec![target.as_str(), SPARE], vec![]),
        ] {
            let case = case(route);
            assert_eq!(violations(&history(&case, &queues), &case, counts), expected, "{route:?} {queues:?}");
        }
    }

    #[test]
    fn a_purge_ends_only_the_messages_that_were_sent_before_it() {
        let (case, counts) = (case(Route::Topic), QueueCounts { purged: 1, ..Default::default() });
        for (second, expected) in [(4, vec![Violation::Lost]), (6, vec![])] {
            let history = History { purges: vec![purge(second, &[])], ..history(&case, &[]) };
            assert_eq!(violations(&history, &case, counts), expected);
        }
    }

    #[test]
    fn a_dead_letter_counts_as_purged_only_if_it_was_in_the_queue_at_the_purge() {
        let (case, counts) = (case(Route::Topic), QueueCounts { purged: 1, ..Default::default() });
        for (held, expected) in [(&[][..], vec![Violation::Miscounted]), (&[0], vec![])] {
            let history = History { purges: vec![purge(6, held)], ..history(&case, &[&case.target()]) };
            assert_eq!(violations(&history, &case, counts), expected);
        }
    }

    #[test]
    fn a_purged_message_that_never_moved_does_not_cover_for_an_uncounted_dead_letter() {
        let case = case(Route::Topic);
        let mut history = History { purges: vec![purge(6, &[0, 1])], ..history(&case, &[&case.target()]) };
        history.messages.push(Message { is_poison: false, ..history.messages[0] });
        let counts = QueueCounts { accepted: 2, ..Default::default() };
        assert_eq!(history.check(&case, &QueueCounts { purged: 2, ..counts }), []);
        assert_eq!(history.check(&case, &QueueCounts { purged: 1, dead_lettered: 1, ..counts }), []);
        assert_eq!(history.check(&case, &QueueCounts { purged: 1, acknowledged: 1, ..counts }).len(), 1);
    }

    fn purge(second: u64, held: &[usize]) -> Purge {
        let at = Duration::from_secs(second);
        Purge { held: held.iter().copied().collect(), began: at, until: at }
    }
}
