//! What follows a restore (H1 to H6 in `docs/protocol/rules.md`), with the production state machine, planner and bookie rules.
//!
//! A user configures, deletes and undeletes one topic, before and after a backup. That backup is restored up to twice, with a
//! right or a wrong clock. The model remembers what the user really asked for, and compares the quorum with it in every state.
//!
//! | invariant | holds if |
//! | --- | --- |
//! | settings | retention deletes only if the user's latest settings say so |
//! | purge | a topic is purged only if the user's latest request deleted it |
//! | bucket | garbage is deleted only once the user has confirmed the topic |
//! | upload | a topic with unknown settings is not uploaded against the user's wish |
//! | identifier | no topic ID is issued twice |
//! | generation | each restore's generation exceeds all earlier ones |
//! | one cluster | a bookie refuses every former quorum that returns |

mod history;
mod quorum;

pub use self::history::{Event, History, Wish};
use crate::explore::Model;

/// A rule that can be turned off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// H1: brokers apply no retention to a held topic.
    RetentionWaits,
    /// H2: the tombstones of a backup are held.
    PurgeWaits,
    /// H2: nothing is deleted from the bucket during a hold.
    GarbageWaits,
    /// H3: a topic with unknown settings is not uploaded.
    UnknownStaysLocal,
    /// H4: each restore has a tag of its own.
    RestoresAreTagged,
    /// H5: a bookie raises the generation above those that it has served.
    GenerationIsRaised,
    /// H6: a bookie refuses a quorum that was replaced.
    FormerQuorumIsRefused,
}

/// The model: which rule is off, and what may happen how often.
#[derive(Clone, Copy, Debug)]
pub struct Aftermath {
    /// The rule that is off.
    pub without: Option<Rule>,
    /// The user's requests, including the one that creates the topic.
    pub requests: u8,
    /// Restores of the one backup.
    pub restores: usize,
}

impl Aftermath {
    fn has(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }
}

impl Model for Aftermath {
    type State = History;
    type Action = Event;

    fn initial(&self) -> History {
        History::new()
    }

    fn actions(&self, history: &History, out: &mut Vec<Event>) {
        history.events(self, out);
    }

    fn apply(&self, history: &History, event: Event) -> History {
        let mut next = history.clone();
        next.failure = next.take(self, event).err();
        next
    }

    fn fingerprint(&self, history: &History) -> u128 {
        history.fingerprint()
    }

    fn violated(&self, history: &History) -> Option<String> {
        history.failure.clone().or_else(|| history.violation(self).map(str::to_owned))
    }

    fn describe(&self, _: &History, event: Event) -> String {
        format!("{event:?}")
    }
}
