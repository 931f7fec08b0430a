//! The world and its steps. A message that is never delivered is a lost one.

use std::{collections::BTreeSet, time::Duration};

use tidemill_transaction::{
    Completion, Connection, Coordinator, Decision, Flow, Init, Marker, Now, Producer, Settings,
    TransactionError, TransactionalId, log::Record,
};
use tidemill_types::GroupName;

use super::{
    TransactionScope, invariants,
    participant::{Node, Write},
};
use crate::{explore::Model, hash::Print};

pub(super) const PRODUCER_ID: i64 = 7;
const NOW: Now = Now { mono: Duration::ZERO, wall_ms: 0 };
const MUCH_LATER: Now = Now { mono: Duration::from_hours(1), wall_ms: 0 };

/// A message on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Message {
    /// From a producer to a participant.
    Produce(Write),
    /// From a participant's owner to the coordinator, with a group's guard.
    Enrol(Write, u8, u64),
    /// The coordinator's response, with the transaction's number.
    Enrolled(Write, u8, u64, u64),
    /// A confirmed write that waits for the partition's lock.
    Append(Write, u8),
    /// From a producer to the coordinator: the tag, and whether to commit.
    End(u8, bool),
    /// From the coordinator to a participant.
    Marker(Marker, u8),
}

/// A step.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// A producer writes to a participant.
    Write(usize, u8),
    /// A producer commits or aborts.
    End(usize, bool),
    /// A message arrives.
    Deliver(Message),
    /// It arrives, and a copy stays on the network.
    DeliverTwice(Message),
    /// It arrives, and the coordinator fails before its append is durable.
    DeliverAndFail(Message),
    /// A partition makes its next entry durable.
    Sync(usize),
    /// All participants have confirmed the marker.
    Complete,
    /// The coordinator sends the marker again.
    Resend(u8),
    /// The open transaction times out.
    Timeout,
    /// A new producer initialises the transactional id.
    Restart,
    /// The coordinator is loaded from its log.
    CoordinatorFails,
    /// A participant gets a new owner.
    ParticipantFails(usize),
}

#[derive(Clone, Debug, Hash)]
struct Client {
    producer: Producer,
    /// Its transaction.
    tag: Option<u8>,
    /// One bit for each participant that it wrote to.
    wrote: u8,
    ending: bool,
}

/// The truth about a transaction.
#[derive(Clone, Debug, Hash)]
pub(super) struct Truth {
    pub(super) producer: Producer,
    client: usize,
    /// The coordinator has accepted its commit.
    pub(super) committed: bool,
}

/// A state.
#[derive(Clone, Debug, Hash)]
pub struct World {
    pub(super) id: TransactionalId,
    pub(super) coordinator: Coordinator,
    completion: Option<Completion>,
    pub(super) nodes: Vec<Node>,
    clients: Vec<Client>,
    /// By tag.
    pub(super) transactions: Vec<Truth>,
    pub(super) zombie_committed: bool,
    network: BTreeSet<Message>,
    timeouts: u8,
    coordinator_failovers: u8,
    duplicates: u8,
}

/// The model of a scope.
pub struct TransactionModel(pub TransactionScope);

impl World {
    /// Whether the transaction is its producer's last one, whose outcome the producer may have missed.
    pub(super) fn is_in_doubt(&self, tag: usize) -> bool {
        self.transactions[tag + 1..].iter().all(|later| later.client != self.transactions[tag].client)
    }

    fn init(&mut self, scope: &TransactionScope) {
        let init = Init { flow: scope.flow, ..Init::default() };
        if let Ok(producer) = self.coordinator.init(&self.id, init, Some(PRODUCER_ID), NOW) {
            self.clients.push(Client { producer, tag: None, wrote: 0, ending: false });
        }
    }

    /// The coordinator's records are durable, so it sends its markers.
    fn carry_out_effects(&mut self) {
        for completion in self.coordinator.take_effects().completions {
            self.send_markers(&completion);
            self.completion = Some(completion);
        }
    }

    fn send_markers(&mut self, completion: &Completion) {
        let enrolled =
            (0..).zip(&self.nodes).filter(|(_, node)| completion.participants.contains(&node.name));
        self.network.extend(enrolled.map(|(to, _)| Message::Marker(completion.marker, to)));
    }

    fn fail_coordinator(&mut self, scope: &TransactionScope, log: &Coordinator) {
        self.coordinator = Coordinator::new(Settings { rules: scope.rules, ..Settings::default() });
        for (id, entry) in log.entries() {
            self.coordinator.replay(Record { id: id.clone(), entry: Some(entry.clone()) });
        }
        self.coordinator.loaded(NOW);
        if scope.late_ends {
            // The producer connects again, so the connection of its latest transaction is a new one.
            let latest = self.transactions.len().saturating_sub(1);
            self.coordinator.distrust_connections_before(Connection(latest as u64));
        }
        self.completion = None;
        self.coordinator_failovers += 1;
    }

    fn write(&mut self, scope: &TransactionScope, client: usize, to: u8) {
        let producer = self.clients[client].producer;
        let name = self.nodes[usize::from(to)].name.clone();
        if scope.flow == Flow::Explicit && self.coordinator.add(&self.id, producer, &[name], NOW).is_err() {
            return;
        }
        let c = &mut self.clients[client];
        let tag = *c.tag.get_or_insert_with(|| {
            self.transactions.push(Truth { producer, client, committed: false });
            u8::try_from(self.transactions.len() - 1).unwrap_or(u8::MAX)
        });
        c.wrote |= 1 << to;
        if scope.late_ends {
            self.coordinator.note_connection(&self.id, Connection(tag.into()));
        }
        self.network.insert(Message::Produce(Write { tag, producer, to }));
    }

    fn deliver(&mut self, scope: &TransactionScope, message: Message) {
        let next = match message {
            Message::Produce(write) => {
                let node = &mut self.nodes[usize::from(write.to)];
                let guard = if scope.group_guard_comes_first { node.guard(write) } else { 0 };
                (!node.try_append(write)).then_some(Message::Enrol(write, node.owner, guard))
            }
            Message::Enrol(write, owner, guard) => {
                let name = self.nodes[usize::from(write.to)].name.clone();
                match self.coordinator.enrol(&self.id, write.producer, name, NOW) {
                    Ok(number) => Some(Message::Enrolled(write, owner, guard, number)),
                    Err(TransactionError::Completing) => Some(message),
                    Err(_) => None,
                }
            }
            Message::Enrolled(write, owner, guard, number) => {
                let node = &mut self.nodes[usize::from(write.to)];
                let guard = if scope.group_guard_comes_first { guard } else { node.guard(write) };
                (node.owner == owner && node.confirmed(write, number, guard))
                    .then_some(Message::Append(write, owner))
            }
            Message::Append(write, owner) => {
                let node = &mut self.nodes[usize::from(write.to)];
                if node.owner == owner {
                    node.try_append(write);
                }
                None
            }
            Message::End(tag, commit) => self.end(scope, tag, commit),
            Message::Marker(marker, to) => {
                self.nodes[usize::from(to)].marker(marker);
                None
            }
        };
        self.network.extend(next);
    }

    /// Returns the producer's next request.
    fn end(&mut self, scope: &TransactionScope, tag: u8, commit: bool) -> Option<Message> {
        let truth = &mut self.transactions[usize::from(tag)];
        let decision = if commit { Decision::Commit } else { Decision::Abort };
        let checked = self.coordinator.check_connection(&self.id, truth.producer, Connection(tag.into()));
        let result =
            checked.and_then(|()| self.coordinator.end(&self.id, truth.producer, decision, None, NOW));
        if commit && result.is_ok() && !truth.committed {
            truth.committed = true;
            self.zombie_committed |= truth.client + 1 < self.clients.len();
        }
        let client = &mut self.clients[truth.client];
        match result {
            Err(TransactionError::Completing) => return Some(Message::End(tag, commit)),
            _ if client.tag != Some(tag) => {}
            Err(TransactionError::Aborted(_)) if commit => return Some(Message::End(tag, false)),
            Err(_) => {}
            Ok(producer) => {
                *client = Client { producer, tag: None, wrote: 0, ending: false };
                self.network.retain(|m| match m {
                    Message::Marker(..) => true,
                    Message::End(..) => scope.late_requests || scope.late_ends,
                    _ => scope.late_requests,
                });
            }
        }
        None
    }

    /// Whether every write of the client's transaction is acknowledged.
    fn acknowledged(&self, client: &Client) -> bool {
        let mut wrote = self.nodes.iter().enumerate().filter(|(to, _)| client.wrote & (1 << to) != 0);
        wrote.all(|(_, node)| node.fates().any(|(tag, _)| Some(tag) == client.tag))
    }
}

impl Model for TransactionModel {
    type State = World;
    type Action = Step;

    #[expect(clippy::expect_used, reason = "the names are valid")]
    fn initial(&self) -> World {
        let scope = &self.0;
        let partitions = (0..scope.partitions).map(|index| Node::partition(index, scope.rules));
        let group = scope.group.then(|| Node::group(GroupName::new("g").expect("a valid name")));
        let mut world = World {
            id: TransactionalId::new("t").expect("a valid id"),
            coordinator: Coordinator::new(Settings { rules: scope.rules, ..Settings::default() }),
            completion: None,
            nodes: partitions.chain(group).collect(),
            clients: Vec::new(),
            transactions: Vec::new(),
            zombie_committed: false,
            network: BTreeSet::new(),
            timeouts: 0,
            coordinator_failovers: 0,
            duplicates: 0,
        };
        world.init(scope);
        world.carry_out_effects();
        world
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        let scope = &self.0;
        for (index, client) in w.clients.iter().enumerate().filter(|(_, client)| !client.ending) {
            if client.tag.is_some() || w.transactions.len() < scope.transactions.into() {
                let unwritten = (0..).zip(&w.nodes).filter(|(to, _)| client.wrote & (1 << to) == 0);
                out.extend(unwritten.map(|(to, _)| Step::Write(index, to)));
            }
            if client.tag.is_some() {
                out.push(Step::End(index, false));
                out.extend(w.acknowledged(client).then_some(Step::End(index, true)));
            }
        }
        let coordinator_may_fail = w.coordinator_failovers < scope.coordinator_failovers;
        for &message in &w.network {
            out.push(Step::Deliver(message));
            if w.duplicates < scope.duplicates
                && !matches!(message, Message::Enrolled(..) | Message::Append(..))
            {
                out.push(Step::DeliverTwice(message));
            }
            if coordinator_may_fail && matches!(message, Message::End(..)) {
                out.push(Step::DeliverAndFail(message));
            }
        }
        out.extend(
            w.nodes
                .iter()
                .enumerate()
                .filter(|(_, node)| !node.is_synced())
                .map(|(index, _)| Step::Sync(index)),
        );
        if let Some(c) = &w.completion {
            let waiting = (0..)
                .zip(&w.nodes)
                .filter(|(_, n)| c.participants.contains(&n.name) && !n.has_marker(c.marker));
            let waiting: Vec<(u8, &Node)> = waiting.collect();
            out.extend(waiting.is_empty().then_some(Step::Complete));
            out.extend(waiting.iter().filter(|(_, node)| node.is_synced()).map(|(to, _)| Step::Resend(*to)));
        }
        let open = w.coordinator.entry(&w.id).is_ok_and(tidemill_transaction::Entry::is_open);
        out.extend((open && w.timeouts < scope.timeouts).then_some(Step::Timeout));
        out.extend((w.clients.len() <= scope.restarts.into()).then_some(Step::Restart));
        out.extend(coordinator_may_fail.then_some(Step::CoordinatorFails));
        if w.nodes.iter().map(|node| node.owner).sum::<u8>() < scope.participant_failovers {
            out.extend((0..w.nodes.len()).map(Step::ParticipantFails));
        }
    }

    fn apply(&self, before: &World, step: Step) -> World {
        let (scope, mut w) = (&self.0, before.clone());
        match step {
            Step::Write(client, to) => w.write(scope, client, to),
            Step::End(client, commit) => {
                w.clients[client].ending = true;
                w.network.extend(w.clients[client].tag.map(|tag| Message::End(tag, commit)));
            }
            Step::Deliver(message) => {
                w.network.remove(&message);
                w.deliver(scope, message);
            }
            Step::DeliverTwice(message) => {
                w.duplicates += 1;
                w.deliver(scope, message);
            }
            Step::DeliverAndFail(message) => {
                let mut lost = w.clone();
                lost.deliver(scope, message);
                for completion in lost.coordinator.take_effects().completions {
                    if !scope.markers_wait_for_the_log {
                        w.send_markers(&completion);
                    }
                }
                w.fail_coordinator(scope, &before.coordinator);
            }
            Step::Sync(node) => w.nodes[node].sync(),
            Step::Complete => {
                if let Some(completion) = w.completion.take() {
                    w.coordinator.complete(&w.id, completion.marker.number, NOW);
                }
            }
            Step::Resend(to) => {
                w.network.extend(w.completion.as_ref().map(|c| Message::Marker(c.marker, to)));
            }
            Step::Timeout => {
                w.timeouts += 1;
                w.coordinator.abort_overdue(MUCH_LATER);
            }
            Step::Restart => w.init(scope),
            Step::CoordinatorFails => w.fail_coordinator(scope, &before.coordinator),
            Step::ParticipantFails(node) => w.nodes[node].fail_over(scope),
        }
        w.carry_out_effects();
        for node in w.nodes.iter_mut().filter(|_| !scope.slow_writes) {
            while !node.is_synced() {
                node.sync();
            }
        }
        w
    }

    fn fingerprint(&self, world: &World) -> u128 {
        Print::of(world)
    }

    fn violated(&self, world: &World) -> Option<String> {
        invariants::violated(&self.0, world)
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
