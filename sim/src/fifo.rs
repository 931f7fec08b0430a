//! A FIFO topic with two subscribers: the production journal and lanes, with repeated publishes and deliveries, and takeovers.
//!
//! One queue takes every copy. The other may refuse any copy, even one that it has, and its subscription has a fallback. A former
//! coordinator continues with its messages, but cannot write to the journal. No deduplication window expires.

use std::collections::BTreeSet;

use tidemill_fifo::{Change, FifoTopic, Journal, Lanes, Message, Pending, Place};
use uuid::Uuid;

use crate::{explore::Model, hash::Print};

/// Each queue has its own partition, so one lane is enough.
const LANE: u128 = 1;

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// F1: a message is delivered before it is durable.
    EarlyDelivery,
    /// F2: a queue only recognizes the copies that it has.
    NoPositions,
    /// F3: a copy that a later one has overtaken counts as stored.
    MissedIsStored,
    /// F3: a message counts as delivered while its copy is on the way to the fallback.
    EarlyReport,
    /// F4: a refused copy is diverted although its queue may have it.
    NoWithdrawal,
    /// F4: a withdrawal does not stop a late copy.
    WithdrawalOnlyAsks,
    /// F5: a copy goes to the fallback before the journal has recorded that.
    UnrecordedDiversion,
}

/// The scope of an exploration.
#[derive(Clone, Debug)]
pub struct FifoModel {
    /// The number of different messages.
    pub messages: u8,
    /// The number of takeovers.
    pub takeovers: u8,
    /// Whether the refusing queue can change its owner while a former coordinator runs. A copy can then reach both places.
    pub moves_during_overlap: bool,
    /// The broken rule, if any.
    pub mutation: Option<Mutation>,
}

impl Default for FifoModel {
    fn default() -> Self {
        Self { messages: 2, takeovers: 1, moves_during_overlap: false, mutation: None }
    }
}

/// One step. `Deliver` has the index of a coordinator, where 0 is the current one.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// A client publishes this message, perhaps again.
    Publish(u8),
    /// The oldest change becomes durable.
    Sync,
    /// A coordinator handles the copy of its message with this index.
    Deliver(usize, usize, Move),
    /// The coordinator records that its oldest message is delivered.
    Report,
    /// Another coordinator replays the journal, and the present one continues as the former one.
    TakeOver,
    /// The former coordinator stops. Directly after a takeover, that is a crash.
    StopFormer,
    /// The refusing queue gets a new owner, which knows only the log.
    MoveQueue,
}

/// What happens to a copy.
#[derive(Clone, Copy, Debug)]
pub enum Move {
    /// It reaches the queue that takes everything.
    OfferToPlain,
    /// It reaches the other queue.
    Offer,
    /// The same, but the response is lost.
    OfferUnanswered,
    /// That queue's limit refuses it.
    Refuse,
    /// It is withdrawn from that queue.
    Withdraw,
    /// Its diversion is submitted to the journal.
    Record,
    /// It reaches the fallback.
    Divert,
}

/// Its ID is also its deduplication ID.
#[derive(Clone, Copy, Hash)]
struct Numbered(u8);

impl Message for Numbered {
    const WINDOW_MS: u64 = 1_000;

    fn id(&self) -> Uuid {
        Uuid::from_u128(self.0.into())
    }

    fn key(&self, _: &FifoTopic) -> u128 {
        self.0.into()
    }

    fn size(&self) -> usize {
        1
    }
}

/// How far the copy for the refusing queue has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Waiting,
    Refused,
    Withdrawn,
    Recording,
    Diverting,
    Done,
}

/// A message that a coordinator delivers.
#[derive(Clone, Copy, Hash)]
struct Owed {
    id: u8,
    sequence: u64,
    is_diverted: bool,
    is_in_plain: bool,
    stage: Stage,
}

impl Owed {
    fn new(id: u8, sequence: u64, is_diverted: bool) -> Self {
        Self { id, sequence, is_diverted, is_in_plain: false, stage: Stage::Waiting }
    }

    fn of(Pending { entry, diverted }: &Pending<Numbered>) -> Self {
        Self::new(entry.message.0, entry.sequence, diverted.contains(&LANE))
    }
}

#[derive(Clone, Default, Hash)]
struct Queue {
    stored: Vec<u8>,
    /// The position of the last stored copy.
    logged: Option<u64>,
    /// The position in its owner's memory, which includes withdrawals.
    reached: Option<u64>,
}

/// The journal, the coordinators and the queues.
#[derive(Clone, Default, Hash)]
pub struct World {
    /// What a replay of the log gives.
    log: Journal<Numbered>,
    journal: Journal<Numbered>,
    unsynced: Vec<Change<Numbered>>,
    /// The messages of the current coordinator, and those of the former one.
    owed: [Vec<Owed>; 2],
    plain: Queue,
    refusing: Queue,
    fallback: BTreeSet<u8>,
    takeovers: u8,
}

fn topic() -> FifoTopic {
    FifoTopic { name: String::new(), id: String::new() }
}

impl FifoModel {
    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Returns whether the queue has the copy afterwards.
    fn append(&self, queue: &mut Queue, owed: Owed, is_withdrawn: bool) -> bool {
        if queue.stored.contains(&owed.id) {
            return true;
        }
        let (mut lanes, place) =
            (Lanes::default(), Place { lane: LANE, sequence: owed.sequence, is_withdrawn });
        let is_stored = lanes.admit(place, queue.reached.filter(|_| !self.has(Mutation::NoPositions)));
        if is_stored {
            queue.stored.push(owed.id);
            queue.logged = Some(owed.sequence);
        }
        if is_stored || !self.has(Mutation::WithdrawalOnlyAsks) {
            queue.reached = lanes.into_reached().next().map(|(_, sequence)| sequence).or(queue.reached);
        }
        is_stored
    }

    fn deliver(&self, w: &mut World, mut owed: Owed, next: Move) -> Owed {
        let withdrawn =
            if self.has(Mutation::UnrecordedDiversion) { Stage::Diverting } else { Stage::Withdrawn };
        match next {
            Move::OfferToPlain => {
                self.append(&mut w.plain, owed, false);
                owed.is_in_plain = true;
            }
            Move::Offer => {
                let is_stored =
                    self.append(&mut w.refusing, owed, false) || self.has(Mutation::MissedIsStored);
                owed.stage = if is_stored { Stage::Done } else { Stage::Refused };
            }
            Move::OfferUnanswered => {
                self.append(&mut w.refusing, owed, false);
            }
            Move::Refuse => owed.stage = Stage::Refused,
            Move::Withdraw => {
                let is_stored = !self.has(Mutation::NoWithdrawal) && self.append(&mut w.refusing, owed, true);
                owed.stage = if is_stored { Stage::Done } else { withdrawn };
            }
            Move::Record => {
                w.journal.record(Change::Diverted(topic(), owed.sequence, LANE), &mut w.unsynced);
                owed.stage = Stage::Recording;
            }
            Move::Divert => {
                w.fallback.insert(owed.id);
                owed.stage = Stage::Done;
            }
        }
        owed
    }

    fn sync(&self, w: &mut World) {
        let change = w.unsynced.remove(0);
        w.log.replay(&change);
        match change {
            Change::Accepted(entry) if !self.has(Mutation::EarlyDelivery) => {
                w.journal.mark_durable(entry.sequence);
                let is_new = |pending: &&Pending<Numbered>| pending.entry.sequence >= entry.sequence;
                w.owed[0].extend(w.journal.deliverable(&topic()).filter(is_new).map(Owed::of));
            }
            Change::Diverted(_, sequence, _) => {
                if let Some(owed) = w.owed[0].iter_mut().find(|owed| owed.sequence == sequence) {
                    owed.stage = Stage::Diverting;
                }
            }
            _ => {}
        }
    }
}

impl Model for FifoModel {
    type State = World;
    type Action = Step;

    fn initial(&self) -> World {
        World::default()
    }

    fn actions(&self, w: &World, out: &mut Vec<Step>) {
        // Until a takeover, the messages differ only in their numbers.
        let is_next = |id: &u8| {
            *id == 0 || w.takeovers > 0 || w.journal.original(&topic(), &Numbered(id - 1), 0).is_some()
        };
        out.extend((0..self.messages).filter(is_next).map(Step::Publish));
        for (who, all) in w.owed.iter().enumerate() {
            // Each destination gets a coordinator's copies in order.
            let first = |stage: Stage| all.iter().position(|owed| owed.stage == stage);
            let offered = first(Stage::Waiting).filter(|index| !all[*index].is_diverted);
            let moves = [
                (Move::OfferToPlain, all.iter().position(|owed| !owed.is_in_plain)),
                (Move::Offer, offered),
                (Move::OfferUnanswered, offered),
                (Move::Refuse, first(Stage::Waiting)),
                (Move::Withdraw, first(Stage::Refused)),
                (Move::Record, first(Stage::Withdrawn).filter(|_| who == 0)),
                (Move::Divert, first(Stage::Diverting)),
            ];
            out.extend(moves.into_iter().filter_map(|(next, index)| Some(Step::Deliver(who, index?, next))));
        }
        let is_finished = |owed: &Owed| {
            let is_early = owed.stage == Stage::Diverting && self.has(Mutation::EarlyReport);
            owed.is_in_plain && (owed.stage == Stage::Done || is_early)
        };
        let has_former = !w.owed[1].is_empty();
        let possible = [
            (Step::Sync, !w.unsynced.is_empty()),
            (Step::Report, w.owed[0].first().is_some_and(is_finished)),
            (Step::TakeOver, w.takeovers < self.takeovers),
            (Step::StopFormer, has_former),
            (Step::MoveQueue, !has_former || self.moves_during_overlap),
        ];
        out.extend(possible.into_iter().filter_map(|(step, is_possible)| is_possible.then_some(step)));
    }

    fn apply(&self, state: &World, step: Step) -> World {
        let mut w = state.clone();
        match step {
            Step::Publish(id) => {
                let receipt = w.journal.accept(&topic(), Numbered(id), w.takeovers.into(), &mut w.unsynced);
                if self.has(Mutation::EarlyDelivery) && w.unsynced.len() > state.unsynced.len() {
                    w.owed[0].push(Owed::new(id, receipt.sequence, false));
                }
            }
            Step::Sync => self.sync(&mut w),
            Step::Deliver(who, index, next) => {
                let owed = self.deliver(&mut w, state.owed[who][index], next);
                w.owed[who][index] = owed;
            }
            Step::Report => {
                let sequence = w.owed[0].remove(0).sequence;
                w.journal.record(Change::Delivered(topic(), sequence), &mut w.unsynced);
            }
            Step::TakeOver => {
                w.takeovers += 1;
                w.unsynced.clear();
                w.journal = w.log.clone();
                let repeated = w.journal.deliverable(&topic()).map(Owed::of).collect();
                w.owed[1] = std::mem::replace(&mut w.owed[0], repeated);
            }
            Step::StopFormer => w.owed[1].clear(),
            Step::MoveQueue => w.refusing.reached = w.refusing.logged,
        }
        // A former coordinator cannot continue from these stages. Merging them saves states.
        for owed in
            w.owed[1].iter_mut().filter(|owed| matches!(owed.stage, Stage::Withdrawn | Stage::Recording))
        {
            owed.stage = Stage::Done;
        }
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        Print::of(w)
    }

    fn violated(&self, w: &World) -> Option<String> {
        let (plain, refusing) = (&w.plain.stored, &w.refusing.stored);
        let sequence = |id: &u8| w.log.original(&topic(), &Numbered(*id), 0).map(|receipt| receipt.sequence);
        // A publish is acknowledged once the log has the delivery of its original.
        let is_acknowledged = |id: &u8| sequence(id).is_some_and(|at| w.log.has_delivered(&topic(), at));
        let is_missing =
            |id: u8| !plain.contains(&id) || !(refusing.contains(&id) || w.fallback.contains(&id));
        let why = if [plain, refusing].iter().any(|stored| !stored.iter().filter_map(sequence).is_sorted()) {
            "order: a queue's messages are not in the order of the journal"
        } else if (0..self.messages).filter(is_acknowledged).any(is_missing) {
            "loss: a subscription lacks an acknowledged message"
        } else if w.fallback.iter().any(|id| refusing.contains(id)) {
            "duplicate: a queue and its fallback have the same message"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    fn describe(&self, _: &World, step: Step) -> String {
        format!("{step:?}")
    }
}
