//! One topic's history around a backup and its restores.

use std::collections::BTreeSet;

use tidemill_metadata::State;
use tidemill_partition_log::{rebuild::fixture, tier};
use tidemill_types::{
    TopicConfig, TopicId, TopicRecord,
    generation::Served,
    meta::{Command, ControlAction, TombstoneRef},
    restore::{ImportScope, RestoreCommand},
};

use super::{
    Aftermath, Rule,
    quorum::{control, declare, import, rebuild, send},
};
use crate::hash::Print;

const NAME: &str = "orders";
const TOPIC: TopicId = fixture::PARTITION.topic;
const OFFLOAD: &str = "offload.enabled";
const SHORT_MS: i64 = 60_000;
const NOW_MS: i64 = 1_800_000_000_000;
const DAY_MS: i64 = 86_400_000;

/// The settings that a user can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Wish {
    /// A retention that deletes the topic's record.
    Short,
    /// A retention that keeps it, without offloading.
    LongAndLocal,
}

/// One step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The user creates or configures the topic.
    Configure(Wish),
    /// The user deletes it.
    Delete,
    /// The user undeletes it.
    Undelete,
    /// The user releases its hold, and so accepts what the quorum has.
    Release,
    /// Its ledger is opened and gets a record.
    Write,
    /// Its purge delay passes, and the leader tries to purge it.
    Purge,
    /// The backup is taken.
    Backup,
    /// The backup is restored into a new quorum, with a clock that is so many days behind.
    Restore(u8),
}

/// What really happened, whatever the quorum remembers.
#[derive(Clone, Debug, Default, Hash)]
struct Truth {
    /// `None` if there is no topic yet, or if the user has accepted settings that keep everything.
    wish: Option<Wish>,
    is_deleted: bool,
    /// The user has done nothing with the topic since the last restore.
    is_unconfirmed: bool,
    requests: u8,
    /// The generations of the quorums that were replaced.
    former: Vec<u64>,
    issued: BTreeSet<TopicId>,
}

/// A state.
#[derive(Clone, Debug)]
pub struct History {
    quorum: State,
    backup: Option<State>,
    /// The topic as its ledger's header describes it.
    written: Option<TopicRecord>,
    served: Served,
    truth: Truth,
    /// What went wrong in the last step.
    pub(super) failure: Option<String>,
}

fn tombstone(state: &State, due: bool) -> Option<TombstoneRef> {
    let record = state.topic_control(TOPIC).filter(|record| record.tombstone.is_some())?;
    Some(TombstoneRef { topic: TOPIC, version: record.version, due })
}

fn release(state: &mut State) -> Result<(), String> {
    let command = RestoreCommand::ReleaseHolds { topics: vec![TOPIC], groups: Vec::new() };
    send(state, Command::Restore(command)).map(drop)
}

impl History {
    pub(super) fn new() -> Self {
        Self {
            quorum: State::without_backup(fixture::CLUSTER),
            backup: None,
            written: None,
            served: Served::default(),
            truth: Truth::default(),
            failure: None,
        }
    }

    fn config(&self) -> Option<&TopicConfig> {
        self.quorum.topic(TOPIC).map(|topic| &topic.config)
    }

    /// Leaves out revisions and times, which decide nothing here.
    pub(super) fn fingerprint(&self) -> u128 {
        let topic =
            |t: &TopicRecord| (t.version.0, t.config.retention_ms, t.config.is_held(), t.config.is_unknown());
        let state = |s: &State| (s.topic(TOPIC).map(topic), tombstone(s, false).is_some(), s.generation());
        let states = (state(&self.quorum), self.backup.as_ref().map(state), self.written.as_ref().map(topic));
        Print::of(&(states, &self.truth, &self.failure))
    }

    pub(super) fn events(&self, model: &Aftermath, out: &mut Vec<Event>) {
        let (truth, exists) = (&self.truth, self.config().is_some());
        // A purged topic has nothing left to lose.
        if !exists && truth.requests > 0 {
            return;
        }
        let (may_ask, is_deleted) =
            (truth.requests < model.requests, tombstone(&self.quorum, false).is_some());
        let mut add = |event, is_possible: bool| out.extend(is_possible.then_some(event));
        for wish in [Wish::Short, Wish::LongAndLocal] {
            add(Event::Configure(wish), may_ask && !is_deleted);
        }
        add(Event::Delete, may_ask && exists && !is_deleted);
        add(Event::Undelete, may_ask && is_deleted);
        add(Event::Release, may_ask && self.quorum.has_holds());
        add(Event::Write, exists && !is_deleted && self.written.is_none());
        add(Event::Purge, is_deleted);
        add(Event::Backup, self.backup.is_none());
        let may_restore = self.backup.is_some() && exists;
        add(Event::Restore(0), may_restore && truth.former.len() < model.restores);
        add(Event::Restore(1), may_restore && (1..model.restores).contains(&truth.former.len()));
    }

    pub(super) fn take(&mut self, model: &Aftermath, event: Event) -> Result<(), String> {
        let wall_ms = self.quorum.wall_ms().max(NOW_MS) + 1_000;
        send(&mut self.quorum, Command::Tick { wall_ms, jump: false })?;
        match event {
            Event::Configure(wish) => {
                let retention_ms = Some(if wish == Wish::Short { SHORT_MS } else { DAY_MS });
                let mut config = TopicConfig { retention_ms, ..TopicConfig::default() };
                config.settings.set(OFFLOAD, (wish == Wish::LongAndLocal).then(|| "false".to_owned()));
                declare(&mut self.quorum, NAME, config)?;
                self.note_request(Some(wish), false);
            }
            Event::Delete => {
                let name = self.quorum.topic(TOPIC).ok_or("no topic")?.name.clone();
                let deletion = crate::queue::permit().tombstone_topic(name, None, 1);
                control(&mut self.quorum, ControlAction::TombstoneTopics(vec![deletion]))?;
                self.note_request(self.truth.wish, true);
            }
            Event::Undelete => {
                let all = Vec::from_iter(tombstone(&self.quorum, false));
                control(&mut self.quorum, ControlAction::RestoreTopics(all))?;
                // It says nothing about the settings.
                (self.truth.is_deleted, self.truth.requests) = (false, self.truth.requests + 1);
            }
            Event::Release => {
                release(&mut self.quorum)?;
                let is_short = self.config().is_some_and(|config| config.retention_ms == Some(SHORT_MS));
                self.note_request(is_short.then_some(Wish::Short), tombstone(&self.quorum, false).is_some());
            }
            Event::Write => self.written = self.quorum.topic(TOPIC).cloned(),
            Event::Purge => {
                if !model.has(Rule::PurgeWaits) && self.quorum.has_holds() {
                    release(&mut self.quorum)?;
                }
                let all = Vec::from_iter(tombstone(&self.quorum, true));
                control(&mut self.quorum, ControlAction::PurgeTopics(all))?;
                if self.config().is_none() && !self.truth.is_deleted {
                    return Err("purge: an undeleted topic is gone".to_owned());
                }
            }
            Event::Backup => self.backup = Some(self.quorum.clone()),
            Event::Restore(days) => self.restore(model, NOW_MS + DAY_MS * (2 - i64::from(days)))?,
        }
        Ok(())
    }

    fn note_request(&mut self, wish: Option<Wish>, is_deleted: bool) {
        let truth = &mut self.truth;
        (truth.wish, truth.is_deleted, truth.is_unconfirmed) = (wish, is_deleted, false);
        truth.requests += 1;
    }

    fn restore(&mut self, model: &Aftermath, now_ms: i64) -> Result<(), String> {
        let mut backup = self.backup.clone().ok_or("no backup")?;
        self.truth.former.push(self.quorum.generation());
        backup.prepare_rebuild(now_ms, Some(3));
        if model.has(Rule::RestoresAreTagged) {
            // The later restore draws the lower tag.
            backup.start_generation(100 - 10 * self.truth.former.len() as u64);
        }
        self.quorum = State::without_backup(fixture::CLUSTER);
        import(&mut self.quorum, &backup, ImportScope::Quorum)?;
        if model.has(Rule::GenerationIsRaised) {
            let raise = RestoreCommand::RaiseGeneration { served: self.served.latest() };
            send(&mut self.quorum, Command::Restore(raise))?;
        }
        self.served.add(self.quorum.generation());
        rebuild(&mut self.quorum, self.written.as_ref())?;
        self.truth.is_unconfirmed = true;
        // It gets no record, so no later rebuild learns its ID.
        let empty = declare(&mut self.quorum, "empty", TopicConfig::default())?;
        if self.truth.issued.insert(empty) {
            Ok(())
        } else {
            Err(format!("identifier: {empty:?} is issued twice"))
        }
    }

    /// What brokers and bookies would do now, and must not.
    pub(super) fn violation(&self, model: &Aftermath) -> Option<&'static str> {
        let (truth, generation) = (&self.truth, self.quorum.generation());
        if truth.former.iter().any(|former| *former >= generation) {
            return Some("generation: it does not exceed an earlier one");
        }
        let is_refused =
            |former: &u64| model.has(Rule::FormerQuorumIsRefused) && self.served.replaces(*former, false);
        if !truth.former.iter().all(is_refused) {
            return Some("one cluster: a bookie joins a former quorum");
        }
        let config = self.config()?;
        let is_held = config.is_held() && model.has(Rule::RetentionWaits);
        let expires = config.retention_ms == Some(SHORT_MS) && !is_held;
        if expires && truth.wish != Some(Wish::Short) && !truth.is_deleted {
            return Some("settings: a retention that the user has lifted deletes records");
        }
        if truth.is_unconfirmed && !(self.quorum.has_holds() && model.has(Rule::GarbageWaits)) {
            return Some("bucket: garbage is deleted before the topic is confirmed");
        }
        let uploads = tier::is_enabled(config) || !model.has(Rule::UnknownStaysLocal);
        (config.is_unknown() && uploads && truth.wish == Some(Wish::LongAndLocal))
            .then_some("upload: a topic that opted out is uploaded")
    }
}
