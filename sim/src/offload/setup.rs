//! The first state, and the commands that are not part of offloading.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::{
    EntryId, Epoch, LedgerId, Offset, Version,
    meta::{
        AcquireItem, Append, Assignment, CloseLedger, Command, Compaction, CompactionStep, CreateLedger,
        LinkLedger, Reply,
    },
};

use super::{Offload, Owner, Read, World};
use crate::partition::{
    Quorum,
    quorum::{PARTITION, bookie, broker},
};

/// Closed ledgers at the start. Each has one record.
pub(super) const CLOSED: i64 = 3;

pub(super) fn world(model: &Offload) -> World {
    let mut world = World {
        quorum: Quorum::new(1, model.rules),
        objects: BTreeMap::new(),
        owners: Vec::new(),
        delayed: Vec::new(),
        deleted: BTreeSet::new(),
        scan: None,
        read: if model.reads { Read::Bookies } else { Read::Done },
        uploads: 0,
        faults: model.faults,
        moves: model.moves,
        trims: model.trims,
        scans: model.scans,
    };
    world.take_over();
    let mut prev = None;
    for base in 0..=CLOSED {
        let Some(ledger) = world.create() else { break };
        let append = LinkLedger { ledger, base_offset: Offset(base) };
        world.send(Command::Append(Append { partition: PARTITION, epoch: world.epoch(), prev, append }));
        if base < CLOSED {
            world.close(ledger, 1);
        }
        prev = Some(ledger);
    }
    world
}

impl World {
    pub(super) fn epoch(&self) -> Epoch {
        self.owners.last().map_or(Epoch(0), |owner| owner.epoch)
    }

    /// A command of the current owner. `None` if it is rejected.
    pub(super) fn send(&mut self, command: Command) -> Option<Reply> {
        let request = self.quorum.request(command);
        self.quorum.apply(self.owners.last()?.session, &request).ok()
    }

    /// The old owner's session ends, but its process continues.
    pub(super) fn take_over(&mut self) {
        let n = u8::try_from(self.owners.len()).unwrap_or(u8::MAX);
        let session = self.quorum.open(n);
        let mut commands =
            vec![Command::Assign(vec![Assignment { partition: PARTITION, broker: Some(broker(n)) }])];
        if let Some(old) = self.owners.last() {
            commands.push(Command::ExpireSession { session: old.session, member: broker(n - 1) });
        }
        for command in commands {
            let done = self.quorum.lead(command);
            debug_assert!(done.is_ok(), "{done:?}");
        }
        let seen = self.epoch();
        self.owners.push(Owner { session, epoch: Epoch(seen.0 + 1), next: None });
        self.send(Command::Acquire(vec![AcquireItem { partition: PARTITION, seen }]));
    }

    fn create(&mut self) -> Option<LedgerId> {
        let create = CreateLedger {
            partition: PARTITION,
            epoch: self.epoch(),
            ensemble: vec![bookie(0)],
            ack_quorum: 1,
        };
        match self.send(Command::CreateLedger(create))? {
            Reply::Ledger(record) => Some(record.id),
            _ => None,
        }
    }

    fn close(&mut self, ledger: LedgerId, records: u64) {
        let close = CloseLedger {
            ledger,
            version: Version(1),
            last_entry: EntryId::FIRST,
            length: 1,
            records,
            fragments: Vec::new(),
            under: Vec::new(),
            limbo_counts: Vec::new(),
        };
        self.send(Command::Close { close, epoch: Some(self.epoch()) });
    }

    pub(super) fn compact(&mut self) -> Option<()> {
        let first = self.quorum.partition()?.chain.first()?.ledger;
        let records = self.quorum.ledger(first)?.records?;
        let new = self.create()?;
        self.close(new, records);
        let step = CompactionStep::Swap { old: vec![first], new: vec![new] };
        self.send(Command::Compact(Compaction { partition: PARTITION, epoch: self.epoch(), step })).map(drop)
    }
}
