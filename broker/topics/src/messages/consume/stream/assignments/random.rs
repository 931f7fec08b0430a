//! A client, a coordinator and commits in random order, with every message delayed.

use std::collections::VecDeque;

use tidemill_broker_base::api::{PartitionAction, PartitionUpdate};

use super::{
    tests::{SIZE, WAIT, WINDOW, deliver, partition, update},
    *,
};

const PARTITIONS: usize = 6;
/// The most records in one delivery.
const DELIVERY: usize = 4;

/// An assignment as the client sees it.
#[derive(Default)]
struct Local {
    index: usize,
    queue: VecDeque<i64>,
    rewinds: u64,
    is_held: bool,
    is_revoked: bool,
}

/// The assignment, its rewinds, and the offsets of the records.
type Delivery = (u64, u64, std::ops::Range<i64>);

struct World {
    a: Assignments,
    now: Instant,
    assigned: Vec<Grant>,
    revoking: Vec<Grant>,
    epoch: u64,
    durable: [i64; PARTITIONS],
    committing: Vec<Uncommitted>,
    responses: VecDeque<(Notices, Vec<Delivery>)>,
    updates: VecDeque<PartitionUpdate>,
    client: BTreeMap<u64, Local>,
    /// The offset after the last record that the handler has seen.
    handled: [i64; PARTITIONS],
    moves: usize,
}

impl World {
    fn new() -> Self {
        Self {
            a: Assignments::new(WINDOW, Some(WAIT)),
            now: Instant::now(),
            assigned: Vec::new(),
            revoking: Vec::new(),
            epoch: 0,
            durable: [0; PARTITIONS],
            committing: Vec::new(),
            responses: VecDeque::new(),
            updates: VecDeque::new(),
            client: BTreeMap::new(),
            handled: [0; PARTITIONS],
            moves: 0,
        }
    }

    /// Grants, revokes or moves one partition.
    fn rebalance(&mut self, index: usize) {
        let id = partition(u32::try_from(index).unwrap());
        if let Some(at) = self.assigned.iter().position(|grant| grant.0 == id) {
            self.revoking.push(self.assigned.remove(at));
        } else if !self.a.held().contains(&id) {
            assert_eq!(self.durable[index], self.handled[index], "it moves with uncommitted progress");
            self.revoking.retain(|grant| grant.0 != id);
            (self.epoch, self.moves) = (self.epoch + 1, self.moves + 1);
            self.assigned.push((id, self.epoch));
        }
        self.a.assign(&self.assigned, &self.revoking, self.now);
    }

    fn respond(&mut self, choice: usize) {
        for grant in self.a.unstarted() {
            self.a.start(grant, Offset(self.durable[grant.0.index as usize]), None);
        }
        let (notices, mut deliveries) = (self.a.take_notices(), Vec::new());
        let slots: Vec<_> = self.a.slots().map(|(id, slot)| (id, slot.id, slot.rewinds, slot.next)).collect();
        for (id, assignment, rewinds, next) in slots {
            if self.a.room(id, next).is_some_and(|room| room > 0) {
                let count = i64::try_from(1 + choice % DELIVERY).unwrap();
                deliver(&mut self.a, id, count);
                deliveries.push((assignment, rewinds, next.0..next.0 + count));
            }
        }
        self.responses.push_back((notices, deliveries));
    }

    fn receive(&mut self) {
        let Some((notices, deliveries)) = self.responses.pop_front() else { return };
        for (assignment, id, offset, _) in notices.assigned {
            let index = id.index as usize;
            assert!(self.client.values().all(|local| local.index != index), "it is assigned twice");
            assert_eq!(offset.0, self.handled[index]);
            self.client.insert(assignment, Local { index, ..Local::default() });
        }
        for (assignment, rewinds, offsets) in deliveries {
            let local = self.client.get_mut(&assignment).unwrap();
            assert!(!local.is_revoked);
            if rewinds == local.rewinds {
                local.queue.extend(offsets);
            }
        }
        for assignment in notices.revoked {
            self.client.get_mut(&assignment).unwrap().is_revoked = true;
        }
        assert!(notices.lost.is_empty());
    }

    /// The client works on one assignment. With `rewind`, it pauses or backs off instead.
    fn work(&mut self, choice: usize, rewind: Option<PartitionAction>) {
        let Some(assignment) = self.client.keys().nth(choice % PARTITIONS).copied() else { return };
        let local = self.client.get_mut(&assignment).unwrap();
        let index = local.index;
        let action = if local.is_revoked {
            self.client.remove(&assignment);
            Some(PartitionAction::Release)
        } else if rewind.is_some() {
            (local.queue, local.rewinds, local.is_held) = (VecDeque::new(), local.rewinds + 1, true);
            rewind
        } else if let Some(offset) = local.queue.pop_front() {
            assert_eq!(offset, self.handled[index], "a record is lost or repeated");
            self.handled[index] += 1;
            None
        } else {
            std::mem::take(&mut local.is_held).then_some(PartitionAction::Resume)
        };
        self.updates.push_back(update(assignment, self.handled[index], action));
    }

    fn apply(&mut self) {
        if let Some(update) = self.updates.pop_front() {
            self.a.update(0, &update, self.now, 1).unwrap();
        }
    }

    /// Ends the running commit, and starts the next.
    fn commit(&mut self, outcome: CommitOutcome) {
        for commit in std::mem::take(&mut self.committing) {
            if outcome == CommitOutcome::Durable {
                self.durable[commit.partition.index as usize] = commit.offset.0;
            }
            self.a.committed(commit, outcome, self.now);
        }
        self.committing = self.a.take_commit(self.now);
    }

    fn step(&mut self, kind: u8, choice: usize) {
        self.now += Duration::from_millis(20);
        match kind {
            0..6 => self.rebalance(choice % PARTITIONS),
            6..9 => self.work(choice, Some(PartitionAction::Pause)),
            9..12 => self.work(choice, Some(PartitionAction::BackOff)),
            12..16 => self.commit(CommitOutcome::Failed),
            16..30 => self.commit(CommitOutcome::Durable),
            30..50 => self.respond(choice),
            50..80 => self.receive(),
            80..150 => self.work(choice, None),
            _ => self.apply(),
        }
        let overshoot = DELIVERY * SIZE;
        assert_eq!(self.a.bytes, self.a.slots().map(|(_, slot)| slot.bytes()).sum::<usize>());
        assert!(self.a.bytes < WINDOW + overshoot);
        assert!(self.client.values().all(|local| local.queue.len() * SIZE < WINDOW / 4 + overshoot));
    }
}

#[test]
fn no_record_is_lost_or_repeated_and_the_window_holds() {
    for seed in 0..40_u16 {
        let mut world = World::new();
        for step in 0..4_000_u16 {
            let random = tidemill_record::murmur2([seed, step].map(u16::to_be_bytes).as_flattened());
            let [kind, choice, ..] = random.to_be_bytes();
            world.step(kind, choice.into());
        }
        let handled: i64 = world.handled.iter().sum();
        assert!(handled > 50 && world.moves > PARTITIONS, "seed {seed}: {handled} and {}", world.moves);
        // Without further requests, everything that was reported becomes durable.
        while !world.updates.is_empty() {
            world.apply();
        }
        for _ in 0..3 {
            world.now += COMMIT_RETRY;
            world.commit(CommitOutcome::Durable);
        }
        assert_eq!(world.durable, world.handled, "seed {seed}");
    }
}
