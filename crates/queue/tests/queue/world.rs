//! One queue on one partition, with its stored records.

use std::time::Duration;

use tidemill_queue::{
    Action, Grant, GrantRequest, Message, Now, Options, PartitionQueue, Record, SettleError, Store,
};
use tidemill_types::{GroupName, PartitionId, TopicId};

pub(crate) const PARTITION: PartitionId = PartitionId { topic: TopicId(7), index: 0 };
pub(crate) const LEASE_MS: u64 = 30_000;
pub(crate) const RELEASE: Action = Action::Release { delay_ms: None, error: None, not_started: false };

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) name: GroupName,
    pub(crate) store: Store,
    pub(crate) options: Options,
    pub(crate) now: Now,
    pub(crate) log: Vec<Vec<u8>>,
    pub(crate) end: u64,
    pub(crate) attempt: u64,
}

pub(crate) fn offsets(grants: &[Grant]) -> Vec<u64> {
    grants.iter().map(|grant| grant.offset).collect()
}

pub(crate) fn in_group(group: u64) -> Message {
    Message { group, ..Message::default() }
}

impl World {
    pub(crate) fn new(fifo: bool, settings: &[(&str, &str)]) -> Self {
        let options = Options::parse(&settings.iter().copied().collect()).unwrap();
        let (name, now) =
            (GroupName::new("q").unwrap(), Now { mono: Duration::ZERO, wall_ms: 1, jump: None });
        let mut world =
            Self { name, store: Store::default(), options, now, log: Vec::new(), end: 0, attempt: 0 };
        world.store.open(&world.name, PARTITION, fifo, (0, 3), now);
        world.commit();
        world
    }

    pub(crate) fn queue(&mut self) -> &mut PartitionQueue {
        self.store.partition_mut(&self.name, PARTITION).unwrap()
    }

    /// Runs an operation, and stores its events.
    pub(crate) fn run<T>(&mut self, operation: impl FnOnce(&mut PartitionQueue, &Options, Now) -> T) -> T {
        let value =
            operation(self.store.partition_mut(&self.name, PARTITION).unwrap(), &self.options, self.now);
        self.commit();
        value
    }

    pub(crate) fn next_visit_ms(&self) -> Option<u128> {
        self.store.queue(&self.name).unwrap().next_visit(&self.options, self.now).map(|wait| wait.as_millis())
    }

    pub(crate) fn commit(&mut self) {
        for record in self.store.drain(&self.name) {
            self.append(&record);
        }
    }

    fn append(&mut self, record: &Record) {
        let bytes = record.encode().unwrap();
        assert!(bytes.len() <= record.size());
        self.log.push(bytes);
    }

    /// Appends one batch.
    pub(crate) fn send(&mut self, messages: &[Message]) {
        let messages: Vec<_> =
            messages.iter().zip(self.end..).map(|(m, offset)| Message { offset, ..*m }).collect();
        self.end += messages.len() as u64;
        let end = self.end;
        self.run(|queue, options, now| queue.index(&messages, now.wall_ms, end, options, now));
    }

    pub(crate) fn send_plain(&mut self, count: usize) {
        self.send(&vec![Message::default(); count]);
    }

    pub(crate) fn receive(&mut self, max: usize) -> Vec<Grant> {
        self.attempt += 1;
        self.receive_again(max)
    }

    /// Repeats the latest attempt.
    pub(crate) fn receive_again(&mut self, max: usize) -> Vec<Grant> {
        let request = GrantRequest { max, lease_ms: LEASE_MS, attempt: self.attempt, spread_groups: false };
        let grants = self.store.queue_mut(&self.name).unwrap().receive(request, &self.options, self.now);
        self.commit();
        grants.into_iter().map(|(_, grant)| grant).collect()
    }

    pub(crate) fn settle(&mut self, grant: Grant, action: Action) -> Result<(), SettleError> {
        self.run(|queue, options, now| queue.settle((grant.offset, grant.token), action, false, options, now))
    }

    pub(crate) fn settle_leniently(&mut self, grant: Grant, action: Action) -> Result<(), SettleError> {
        self.run(|queue, options, now| queue.settle((grant.offset, grant.token), action, true, options, now))
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        self.now.mono += Duration::from_millis(ms);
        self.now.wall_ms += ms.cast_signed();
        self.run(PartitionQueue::advance);
    }

    /// Appends a snapshot, and returns its position in the log.
    pub(crate) fn snapshot(&mut self) -> usize {
        let at = self.log.len();
        for record in self.store.snapshot(None, usize::MAX).0 {
            self.append(&record);
        }
        at
    }

    /// Another coordinator takes over.
    pub(crate) fn fail_over(&mut self) {
        self.store = Store::default();
        for bytes in &self.log {
            self.store.replay(Record::decode(bytes).unwrap());
        }
        self.store.start(self.now);
        self.pass(0);
    }
}
