//! A client that resumes its member on new streams while its handler runs, beside a rival that wants its partition. The brokers of its
//! earlier streams live on, and their requests arrive at any time.
//!
//! | invariant | |
//! | --- | --- |
//! | R | a running handler has no rival, unless its member has timed out or an administrator has evicted it |
//! | W | a commit that the coordinator accepts stands, and takes back no later progress |
//! | C | progress from before a reset never counts after it |

use std::{collections::BTreeSet, time::Duration};

use tidemill_group::{
    Commit, Committed, Coordinator, GroupError, Heartbeat, Hold, Join, Leave, MemberId, Now, Reset,
    ResumeKey, Rules, Subscription,
};
use tidemill_types::{PartitionId, TopicId};

use super::{
    scope::GroupScope,
    world::{NOW, group, topic},
};
use crate::{explore::Model, hash::Print};

pub(super) const P: PartitionId = PartitionId { topic: TopicId(1), index: 0 };

/// What is explored. Each number is how often something can happen in all.
#[derive(Clone, Debug)]
pub struct ResumptionModel {
    /// The client's streams.
    pub streams: u8,
    /// Calls of its handler.
    pub calls: u8,
    /// Heartbeats.
    pub beats: u8,
    /// Times that the member's hold or session runs out.
    pub timeouts: u8,
    /// Coordinators that die.
    pub fail_overs: u8,
    /// Resets that evict the members.
    pub resets: u8,
    /// Whether a stream with unfinished work has its member held. Otherwise it leaves at once.
    pub busy_members_are_held: bool,
    /// The coordinator's rules.
    pub rules: Rules,
}

/// A step. A number names a stream, or a request on the network.
#[derive(Clone, Copy, Debug)]
pub enum ResumptionStep {
    /// The client gives its stream up and opens the next.
    Open,
    /// A broker ends its stream.
    End(usize),
    /// A stream sends a heartbeat.
    Beat(usize),
    /// The handler is called.
    Call,
    /// The handler returns.
    Return,
    /// The client releases its revoked partition.
    Release,
    /// Another member joins, to which the partition is to move.
    Rival,
    /// The client's members are not heard in time.
    TimeOut,
    /// Another coordinator.
    FailOver,
    /// An administrator resets the group.
    Reset,
    /// A request reaches the coordinator.
    Deliver(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Request {
    Join { stream: usize, is_resumption: bool },
    Beat { stream: usize, epoch: u64, revision: u64, owns: bool },
    Commit { stream: usize, epoch: u64, number: u64, offset: i64 },
    Leave { stream: usize, epoch: u64, is_held: bool },
}

/// An assignment, as the client or a stream knows it.
#[derive(Clone, Copy, Debug)]
struct Slot {
    granted: u64,
    /// Each call has a higher offset than all earlier ones.
    processed: i64,
    is_running: bool,
    is_revoked: bool,
}

/// The broker's side of a stream.
#[derive(Clone, Debug)]
struct Stream {
    /// The member's key, from which its id is made.
    key: u64,
    /// The epoch and revision that it has heard last.
    heard: Option<(u64, u64)>,
    slot: Option<Slot>,
    commits: u64,
    has_ended: bool,
}

/// A state of the model.
#[derive(Clone, Debug)]
pub struct ResumptionState {
    coordinator: Coordinator,
    rest: Rest,
}

#[derive(Clone, Debug)]
struct Rest {
    left: ResumptionModel,
    /// The client's stream is the last.
    streams: Vec<Stream>,
    token: Option<u64>,
    slot: Option<Slot>,
    net: BTreeSet<Request>,
    calls: i64,
    calls_before_reset: i64,
    /// The client's assignment was taken away by time or by force.
    is_excused: bool,
    broken: Option<String>,
}

pub(super) fn member(key: u64) -> MemberId {
    format!("m{key}").into()
}

/// Its id sorts first, so the range assignor moves the partition to it.
fn rival() -> MemberId {
    "a".into()
}

pub(super) fn join(member: MemberId, attempt: u64, resume: Option<ResumeKey>) -> Join {
    Join {
        group: group(),
        member,
        incarnation: resume.map_or(1, ResumeKey::get),
        attempt,
        instance: None,
        client: String::new(),
        subscription: Subscription { topics: BTreeSet::from([topic()]), pattern: None },
        session_ms: None,
        rebalance_ms: None,
        zone: None,
        resume,
    }
}

impl ResumptionState {
    fn committed(&self) -> i64 {
        self.coordinator.group(&group()).and_then(|g| g.offsets.get(&P)).map_or(0, |c| c.offset)
    }

    fn deliver(&mut self, request: &Request) {
        let (Request::Join { stream: n, .. }
        | Request::Beat { stream: n, .. }
        | Request::Commit { stream: n, .. }
        | Request::Leave { stream: n, .. }) = *request;
        let (key, before) = (self.rest.streams[n].key, self.committed());
        let (group, member) = (group(), member(key));
        match *request {
            Request::Join { is_resumption, .. } => {
                let key = if is_resumption { ResumeKey::Known(key) } else { ResumeKey::New(key) };
                match self.coordinator.join(join(member, n as u64 + 1, Some(key)), NOW).answer {
                    Ok(_) => self.hear(n),
                    Err(GroupError::UnknownMember) => self.join_anew(n),
                    Err(_) => self.rest.streams[n].has_ended = true,
                }
            }
            Request::Beat { epoch, revision, owns, .. } => {
                let owned = Some(owns.then_some(P).into_iter().collect());
                let beat = Heartbeat {
                    group,
                    member,
                    epoch,
                    revision,
                    owned,
                    subscription: None,
                    report: None,
                    zone: None,
                };
                match self.coordinator.heartbeat(beat, NOW).answer {
                    Ok(_) => self.hear(n),
                    Err(_) => self.rest.streams[n].has_ended = true,
                }
            }
            Request::Commit { epoch, number, offset, .. } => {
                let offsets = vec![(P, Committed { offset, ..Committed::default() })];
                let commit = Commit { group, member: Some((member, epoch)), number, offsets };
                let is_accepted =
                    self.coordinator.commit(commit, NOW).answer.is_ok_and(|each| each[0].is_ok());
                if is_accepted && offset <= self.rest.calls_before_reset {
                    self.rest.broken = Some(format!("C: offset {offset} has undone the reset"));
                } else if is_accepted && self.committed() < offset.max(before) {
                    self.rest.broken =
                        Some(format!("W: {before}, then {offset}, has left {}", self.committed()));
                }
            }
            Request::Leave { epoch, is_held, .. } => {
                let hold = is_held.then(|| Hold { ms: 1_000, crashes: Vec::new() });
                self.coordinator.leave(&Leave { group, member, epoch, comes_back: false, hold }, NOW);
            }
        }
    }

    /// The stream's resumption was refused.
    fn join_anew(&mut self, n: usize) {
        let stream = &mut self.rest.streams[n];
        (stream.key, stream.slot) = (n as u64 + 1, None);
        self.rest.net.insert(Request::Join { stream: n, is_resumption: false });
        self.tell_client(n);
    }

    /// A stream applies its assignment.
    fn hear(&mut self, n: usize) {
        let stream = &mut self.rest.streams[n];
        let Some(a) = self.coordinator.assignment(&group(), &member(stream.key)) else { return };
        let is_first = stream.heard.replace((a.epoch, a.revision)).is_none();
        let is_in = |grants: &[(PartitionId, u64)], slot: &Slot| grants.contains(&(P, slot.granted));
        stream.slot.take_if(|slot| !is_in(&a.assigned, slot) && !is_in(&a.revoking, slot));
        if let Some(slot) = &mut stream.slot {
            slot.is_revoked |= is_in(&a.revoking, slot);
        } else if let Some((_, granted)) = a.assigned.first() {
            stream.slot =
                Some(Slot { granted: *granted, processed: 0, is_running: false, is_revoked: false });
        }
        if is_first {
            self.commit(n);
        }
        self.tell_client(n);
    }

    fn tell_client(&mut self, n: usize) {
        let (rest, stream) = (&mut self.rest, n + 1);
        if stream < rest.streams.len() || rest.streams[n].has_ended {
            return;
        }
        let (old, new) = (rest.slot, rest.streams[n].slot);
        if old.map(|slot| slot.granted) != new.map(|slot| slot.granted) {
            if old.is_some_and(|slot| slot.is_running) && !rest.is_excused {
                rest.broken = Some("R: the partition of a running handler is lost".to_owned());
            }
            rest.is_excused = false;
        }
        // The stream has seen every step of the client since it was opened.
        rest.slot = new;
        rest.token = rest.streams[n].heard.map(|_| rest.streams[n].key);
    }

    fn commit(&mut self, n: usize) {
        let stream = &mut self.rest.streams[n];
        if let (Some((epoch, _)), Some(slot), false) = (stream.heard, stream.slot, stream.has_ended)
            && slot.processed > 0
        {
            stream.commits += 1;
            self.rest.net.insert(Request::Commit {
                stream: n,
                epoch,
                number: stream.commits,
                offset: slot.processed,
            });
        }
    }

    /// The client changes its assignment, and reports that unless its stream has ended.
    fn set_slot(&mut self, slot: Option<Slot>) {
        self.rest.slot = slot;
        if let Some(stream) = self.rest.streams.last_mut().filter(|stream| !stream.has_ended) {
            stream.slot = slot;
        }
    }
}

pub(super) fn coordinator(rules: Rules, before: Option<&Coordinator>) -> Coordinator {
    let scope = GroupScope::small().with(|scope| scope.rules = rules);
    let mut next = Coordinator::new(scope.settings());
    for record in before.iter().flat_map(|old| old.snapshot(None, usize::MAX).0) {
        next.replay(&record);
    }
    next.loaded(NOW);
    next.init_topics(scope.topics());
    let config =
        tidemill_types::GroupConfig { assignor: tidemill_types::Assignor::Range, ..Default::default() };
    next.set_config(&group(), Some(config.into()), NOW);
    next
}

impl Model for ResumptionModel {
    type State = ResumptionState;
    type Action = ResumptionStep;

    fn initial(&self) -> ResumptionState {
        let rest = Rest {
            left: self.clone(),
            streams: Vec::new(),
            token: None,
            slot: None,
            net: BTreeSet::new(),
            calls: 0,
            calls_before_reset: 0,
            is_excused: false,
            broken: None,
        };
        ResumptionState { coordinator: coordinator(self.rules, None), rest }
    }

    fn actions(&self, state: &ResumptionState, out: &mut Vec<ResumptionStep>) {
        use ResumptionStep as Step;
        let Rest { left, streams, slot, net, .. } = &state.rest;
        let is_confirmed = streams.last().is_some_and(|stream| stream.heard.is_some() && !stream.has_ended);
        let is_idle =
            |is_revoked: bool| slot.is_some_and(|slot| !slot.is_running && slot.is_revoked == is_revoked);
        let steps = [
            (left.streams > 0, Step::Open),
            (left.calls > 0 && is_confirmed && is_idle(false), Step::Call),
            (slot.is_some_and(|slot| slot.is_running), Step::Return),
            (is_confirmed && is_idle(true), Step::Release),
            (slot.is_some() && state.coordinator.assignment(&group(), &rival()).is_none(), Step::Rival),
            (left.timeouts > 0 && slot.is_some(), Step::TimeOut),
            (left.fail_overs > 0 && slot.is_some(), Step::FailOver),
            (left.resets > 0 && slot.is_some(), Step::Reset),
        ];
        out.extend(steps.into_iter().filter_map(|(is_possible, step)| is_possible.then_some(step)));
        for (n, _) in
            streams.iter().enumerate().filter(|(_, stream)| stream.heard.is_some() && !stream.has_ended)
        {
            out.push(Step::End(n));
            out.extend((left.beats > 0).then_some(Step::Beat(n)));
        }
        out.extend((0..net.len()).map(Step::Deliver));
    }

    fn apply(&self, state: &ResumptionState, step: ResumptionStep) -> ResumptionState {
        let mut state = state.clone();
        let (last, rest) = (state.rest.streams.len().saturating_sub(1), &mut state.rest);
        match step {
            ResumptionStep::Open => {
                rest.left.streams -= 1;
                let n = rest.streams.len();
                let key = rest.token.unwrap_or(n as u64 + 1);
                rest.streams.push(Stream { key, heard: None, slot: rest.slot, commits: 0, has_ended: false });
                rest.net.insert(Request::Join { stream: n, is_resumption: rest.token.is_some() });
            }
            ResumptionStep::End(n) => {
                let stream = &mut rest.streams[n];
                stream.has_ended = true;
                let is_held = self.busy_members_are_held && stream.slot.is_some_and(|slot| slot.is_running);
                rest.net.extend(stream.heard.map(|(epoch, _)| Request::Leave { stream: n, epoch, is_held }));
            }
            ResumptionStep::Beat(n) => {
                rest.left.beats -= 1;
                let (heard, owns) = (rest.streams[n].heard, rest.streams[n].slot.is_some());
                rest.net.extend(heard.map(|(epoch, revision)| Request::Beat {
                    stream: n,
                    epoch,
                    revision,
                    owns,
                }));
            }
            ResumptionStep::Call => {
                (rest.left.calls, rest.calls) = (rest.left.calls - 1, rest.calls + 1);
                let slot = rest.slot.map(|slot| Slot { is_running: true, ..slot });
                state.set_slot(slot);
            }
            ResumptionStep::Return => {
                let slot = rest.slot.map(|slot| Slot { is_running: false, processed: rest.calls, ..slot });
                state.set_slot(slot);
                state.commit(last);
            }
            ResumptionStep::Release => state.set_slot(None),
            ResumptionStep::Rival => drop(state.coordinator.join(join(rival(), 1, None), NOW)),
            ResumptionStep::TimeOut => {
                (rest.left.timeouts, rest.is_excused) = (rest.left.timeouts - 1, true);
                state.coordinator.expire_members(Now { mono: Duration::from_hours(2), ..NOW });
            }
            ResumptionStep::FailOver => {
                rest.left.fail_overs -= 1;
                state.coordinator = coordinator(self.rules, Some(&state.coordinator));
            }
            ResumptionStep::Reset => {
                (rest.left.resets, rest.is_excused, rest.calls_before_reset) =
                    (rest.left.resets - 1, true, rest.calls);
                let reset =
                    Reset { group: group(), once: None, set: Vec::new(), forget: vec![P], evict: true };
                state.coordinator.reset(reset, NOW);
                // Deleting the group as well lets its epochs start again.
                state.coordinator.delete(&group());
            }
            ResumptionStep::Deliver(n) => {
                if let Some(request) = rest.net.iter().nth(n).cloned() {
                    rest.net.remove(&request);
                    state.deliver(&request);
                }
            }
        }
        state
    }

    fn fingerprint(&self, state: &ResumptionState) -> u128 {
        let held: Vec<_> = state.coordinator.held_members(&group()).collect();
        Print::of(&format!("{:?}{held:?}{:?}", state.coordinator.group(&group()), state.rest))
    }

    fn violated(&self, state: &ResumptionState) -> Option<String> {
        let is_running = state.rest.slot.is_some_and(|slot| slot.is_running) && !state.rest.is_excused;
        let has_rival =
            state.coordinator.assignment(&group(), &rival()).is_some_and(|a| !a.assigned.is_empty());
        let rivalry = (is_running && has_rival)
            .then(|| "R: the rival has the partition of a running handler".to_owned());
        state.rest.broken.clone().or(rivalry)
    }

    fn describe(&self, state: &ResumptionState, step: ResumptionStep) -> String {
        match step {
            ResumptionStep::Deliver(n) => format!("deliver {:?}", state.rest.net.iter().nth(n)),
            other => format!("{other:?}"),
        }
    }
}
