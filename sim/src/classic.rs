//! Kafka's classic group protocol: the real coordinator with two clients and one partition. Clients hear late or never, retry,
//! leave and fall silent, and the coordinator fails over.
//!
//! | invariant | |
//! | --- | --- |
//! | O | the commits of two clients that both hold the partition are never both accepted |
//! | A | a member gets the assignment that the leader of its generation computed |
//! | D | the log rebuilds the coordinator's state |
//! | P | if all clients fall silent, timeouts empty the group, so no request waits for ever |

use std::time::Duration;

use tidemill_group::{
    Committed, Coordinator, Effects, GroupError, MemberId, Now, Outcome, Settings,
    classic::{Assigned, ClassicError, ClassicJoin, Identity, Protocol, SyncRequest},
    log::Record,
};
use tidemill_types::{GroupName, PartitionId, TopicId};

use crate::{explore::Model, hash::Print};

/// Both timeouts. One step of time is half of it.
const TIMEOUT_MS: u32 = 2_000;

/// The bounds of an exploration.
#[derive(Clone, Debug)]
pub struct ClassicModel {
    /// The group.
    pub group: GroupName,
    /// Number of join requests.
    pub joins: u8,
    /// Number of departures, failovers and steps of time.
    pub faults: u8,
    /// Both clients use the same instance id, like a restarted pod and its predecessor.
    pub one_instance: bool,
    /// A mutation: commits claim a current member and generation, as if neither were checked.
    pub ignore_generations: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    Joining,
    /// With the generation and, for its leader, the members.
    Joined(u64, Vec<MemberId>),
    Syncing(u64),
    /// With the generation and whether it holds the partition.
    Active(u64, bool),
}

/// The coordinator, its log and the clients.
#[derive(Clone, Debug)]
pub struct World {
    coordinator: Coordinator,
    log: Vec<Record>,
    now: Now,
    clients: [(Option<MemberId>, Stage); 2],
    joins: u8,
    faults: u8,
    broken: Option<String>,
}

/// A step, with the number of its client.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Gives its partition up and joins.
    Join(usize),
    /// Asks for its assignment.
    Sync(usize),
    /// Gets the response that it waits for, if there is one.
    Hear(usize),
    /// Sends a heartbeat.
    Beat(usize),
    /// Is removed by an administrator, and does not know it.
    Remove(usize),
    /// Time passes.
    Wait,
    /// A new coordinator replays the log.
    FailOver,
}

impl World {
    fn took<T>(&mut self, outcome: Outcome<T>) -> Result<T, GroupError> {
        self.log.extend(outcome.effects.records);
        outcome.answer
    }

    fn wait(&mut self) {
        self.now.mono += Duration::from_millis((TIMEOUT_MS / 2).into());
        let Effects { records, .. } = self.coordinator.expire_members(self.now);
        self.log.extend(records);
    }

    fn fail_over(&mut self) {
        let mut next = Coordinator::new(Settings::default());
        self.log.iter().for_each(|record| next.replay(record));
        if !next.states().eq(self.coordinator.states()) {
            self.broken = Some("D: the log differs from the state".to_owned());
        }
        next.loaded(self.now);
        self.coordinator = next;
    }
}

impl ClassicModel {
    fn who(&self, w: &World, client: usize) -> Identity {
        let member = w.clients[client].0.clone().unwrap_or_else(|| format!("m{}", w.joins).into());
        Identity { group: self.group.clone(), member, instance: self.one_instance.then(|| "pod".to_owned()) }
    }

    /// The client's next stage.
    fn request(&self, w: &mut World, client: usize, step: Step) -> Result<Stage, GroupError> {
        let (who, stage, now) = (self.who(w, client), w.clients[client].1.clone(), w.now);
        match (step, stage) {
            (Step::Join(_), _) => {
                let is_new = w.clients[client].0.replace(who.member.clone()).is_none();
                w.joins += 1;
                let join = ClassicJoin {
                    who,
                    is_new,
                    confirm_id: false,
                    client: String::new(),
                    host: String::new(),
                    session_ms: TIMEOUT_MS,
                    rebalance_ms: TIMEOUT_MS,
                    protocol_type: "consumer".to_owned(),
                    protocols: vec![Protocol { name: "last".to_owned(), metadata: Vec::new() }],
                    topics: [].into(),
                };
                let outcome = w.coordinator.classic_join(join, now);
                w.took(outcome).map(|_| Stage::Joining)
            }
            (Step::Hear(_), Stage::Joining) => {
                w.coordinator.joined(&who).map_or(Ok(Stage::Joining), |joined| {
                    joined.map(|j| {
                        Stage::Joined(j.generation, j.members.into_iter().map(|(id, ..)| id).collect())
                    })
                })
            }
            (Step::Sync(_), Stage::Joined(generation, members)) => {
                let assign = |id: &MemberId| {
                    let bytes =
                        [&generation.to_be_bytes()[..], &[u8::from(members.last() == Some(id))]].concat();
                    (id.clone(), Assigned { bytes, ..Assigned::default() })
                };
                let assignments = members.iter().map(assign).collect();
                let sync = SyncRequest { who, generation, protocol_type: None, protocol: None, assignments };
                let outcome = w.coordinator.classic_sync(sync, now);
                w.took(outcome).map(|()| Stage::Syncing(generation))
            }
            (Step::Hear(_), Stage::Syncing(generation)) => {
                let Some(synced) = w.coordinator.synced(&who, generation) else {
                    return Ok(Stage::Syncing(generation));
                };
                let assignment = synced?.assignment;
                if !assignment.starts_with(&generation.to_be_bytes()) {
                    w.broken = Some(format!("A: generation {generation} has the assignment {assignment:?}"));
                }
                Ok(Stage::Active(generation, assignment.last() == Some(&1)))
            }
            (Step::Beat(_), stage @ Stage::Active(generation, _)) => {
                let outcome = w.coordinator.classic_heartbeat(&who, generation, now);
                match w.took(outcome) {
                    // A client keeps its partition until it joins again.
                    Ok(()) | Err(GroupError::Classic(ClassicError::RebalanceInProgress)) => Ok(stage),
                    Err(e) => Err(e),
                }
            }
            (_, stage) => Ok(stage),
        }
    }

    fn can_commit(&self, w: &World, client: usize) -> bool {
        let Stage::Active(generation, true) = w.clients[client].1 else { return false };
        let mut who = self.who(w, client);
        let group = w.coordinator.group(&self.group).filter(|_| self.ignore_generations);
        if let Some(member) = group.and_then(|g| g.members.keys().next()) {
            who.member = member.clone();
        }
        let offsets = vec![(PartitionId { topic: TopicId(1), index: 0 }, Committed::default())];
        let generation = group.map_or(generation, |g| g.epoch);
        let results = w.coordinator.clone().classic_commit(who, generation, offsets, w.now).answer;
        results.is_ok_and(|results| results.iter().all(Result::is_ok))
    }
}

impl Model for ClassicModel {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        World {
            coordinator: Coordinator::new(Settings::default()),
            log: Vec::new(),
            now: Now::default(),
            clients: [(None, Stage::Idle), (None, Stage::Idle)],
            joins: 0,
            faults: 0,
            broken: None,
        }
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        let may_fail = w.faults < self.faults && w.joins > 0;
        for (client, (id, stage)) in w.clients.iter().enumerate() {
            out.extend((w.joins < self.joins).then_some(Step::Join(client)));
            out.extend((may_fail && id.is_some()).then_some(Step::Remove(client)));
            out.extend(match stage {
                Stage::Idle => None,
                Stage::Joining | Stage::Syncing(_) => Some(Step::Hear(client)),
                Stage::Joined(..) => Some(Step::Sync(client)),
                Stage::Active(..) => Some(Step::Beat(client)),
            });
        }
        if may_fail {
            out.extend([Step::Wait, Step::FailOver]);
        }
    }

    fn apply(&self, w: &World, step: Step) -> World {
        let mut w = w.clone();
        w.faults += u8::from(matches!(step, Step::Remove(_) | Step::Wait | Step::FailOver));
        match step {
            Step::Wait => w.wait(),
            Step::FailOver => w.fail_over(),
            Step::Remove(client) => {
                let outcome = w.coordinator.classic_leave(self.who(&w, client), w.now);
                w.log.extend(outcome.effects.records);
            }
            Step::Join(client) | Step::Sync(client) | Step::Hear(client) | Step::Beat(client) => {
                match self.request(&mut w, client, step) {
                    Ok(stage) => w.clients[client].1 = stage,
                    Err(GroupError::Classic(ClassicError::RebalanceInProgress)) => {
                        w.clients[client].1 = Stage::Idle;
                    }
                    Err(_) => w.clients[client] = (None, Stage::Idle),
                }
            }
        }
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        let World { coordinator, now, clients, joins, faults, broken, log: _ } = w;
        Print::of(&format!(
            "{:?}{now:?}{clients:?}{joins} {faults}{broken:?}",
            coordinator.describe(&self.group)
        ))
    }

    fn violated(&self, w: &World) -> Option<String> {
        if self.can_commit(w, 0) && self.can_commit(w, 1) {
            return Some("O: both clients can commit the partition".to_owned());
        }
        let mut silent = World { log: Vec::new(), ..w.clone() };
        (0..8).for_each(|_| silent.wait());
        if silent.coordinator.group(&self.group).is_some_and(|g| !g.members.is_empty()) {
            return Some("P: a silent member is never removed".to_owned());
        }
        w.broken.clone()
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
