//! The state of one partition of the journal: the messages that are not delivered yet, and the recent deduplication IDs.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use crate::{Change, Entry, FifoReceipt, FifoTopic, ID_BYTES, Message, Original};

/// Where a snapshot continues.
#[derive(Debug)]
pub enum Cursor {
    /// After this deduplication key.
    AfterKey(u128),
    /// After the topic's message with this sequence.
    AfterEntry(FifoTopic, u64),
}

/// A message that is not delivered yet.
#[derive(Clone, Debug, Hash)]
pub struct Pending<M> {
    /// The message with its place.
    pub entry: Arc<Entry<M>>,
    /// F5: the lanes whose copies go to a fallback, even if the destination would take them now.
    pub diverted: BTreeSet<u128>,
}

impl<M: Message> Pending<M> {
    fn size(&self) -> usize {
        self.entry.message.size() + ID_BYTES * self.diverted.len()
    }

    /// The changes that restore it.
    fn changes(&self) -> Vec<Change<M>> {
        let Entry { topic, sequence, .. } = &*self.entry;
        let diverted = self.diverted.iter().map(|lane| Change::Diverted(topic.clone(), *sequence, *lane));
        std::iter::once(Change::Accepted(self.entry.clone())).chain(diverted).collect()
    }
}

/// The FIFO topics of one coordinator.
#[derive(Clone, Debug, Hash)]
pub struct Journal<M> {
    /// The greatest sequence so far.
    last: u64,
    /// The greatest sequence that is durable.
    durable: u64,
    originals: BTreeMap<u128, Original>,
    /// By topic and sequence.
    pending: BTreeMap<(FifoTopic, u64), Pending<M>>,
    /// Their size, for each topic that has some.
    backlogs: BTreeMap<FifoTopic, usize>,
    pending_bytes: usize,
}

impl<M> Default for Journal<M> {
    fn default() -> Self {
        Self {
            last: 0,
            durable: 0,
            originals: BTreeMap::new(),
            pending: BTreeMap::new(),
            backlogs: BTreeMap::new(),
            pending_bytes: 0,
        }
    }
}

impl<M: Message> Journal<M> {
    /// Applies a stored change. It may have been applied before, because a snapshot repeats what the log before it has.
    pub fn replay(&mut self, change: &Change<M>) {
        self.apply(change);
        self.durable = self.last;
    }

    /// Applies a new change, and adds it to those that the caller must store.
    pub fn record(&mut self, change: Change<M>, changes: &mut Vec<Change<M>>) {
        self.apply(&change);
        changes.push(change);
    }

    /// Notes that the messages up to this sequence are stored.
    pub fn mark_durable(&mut self, sequence: u64) {
        self.durable = self.durable.max(sequence);
    }

    fn apply(&mut self, change: &Change<M>) {
        match change {
            Change::Accepted(entry) => {
                let Entry { topic, sequence, accepted_ms, message } = &**entry;
                let receipt = FifoReceipt { id: message.id(), sequence: *sequence };
                self.remember(message.key(topic), Original { receipt, accepted_ms: *accepted_ms });
                let key = (topic.clone(), *sequence);
                if self.pending.contains_key(&key) {
                    return;
                }
                self.grow(topic, message.size());
                self.pending.insert(key, Pending { entry: entry.clone(), diverted: BTreeSet::new() });
            }
            Change::Diverted(topic, sequence, lane) => {
                let pending = self.pending.get_mut(&(topic.clone(), *sequence));
                if pending.is_some_and(|pending| pending.diverted.insert(*lane)) {
                    self.grow(topic, ID_BYTES);
                }
            }
            Change::Delivered(topic, through) => {
                let sizes = self.pending(topic).map(|pending| (pending.entry.sequence, pending.size()));
                let delivered: Vec<_> = sizes.take_while(|(sequence, _)| sequence <= through).collect();
                let mut left = self.backlogs.remove(topic).unwrap_or(0);
                for (sequence, bytes) in delivered {
                    self.pending.remove(&(topic.clone(), sequence));
                    left -= bytes;
                    self.pending_bytes -= bytes;
                }
                if left > 0 {
                    self.backlogs.insert(topic.clone(), left);
                }
            }
            Change::Remembered(key, original) => self.remember(*key, *original),
            Change::Reached(sequence) => self.last = self.last.max(*sequence),
        }
    }

    fn grow(&mut self, topic: &FifoTopic, bytes: usize) {
        *self.backlogs.entry(topic.clone()).or_default() += bytes;
        self.pending_bytes += bytes;
    }

    fn remember(&mut self, key: u128, original: Original) {
        self.last = self.last.max(original.receipt.sequence);
        let known = self.originals.entry(key).or_insert(original);
        if known.receipt.sequence < original.receipt.sequence {
            *known = original;
        }
    }

    fn is_recent(original: &Original, now_ms: i64) -> bool {
        original.accepted_ms > now_ms.saturating_sub_unsigned(M::WINDOW_MS)
    }

    /// The receipt of the message that this one is a duplicate of.
    #[must_use]
    pub fn original(&self, topic: &FifoTopic, message: &M, now_ms: i64) -> Option<FifoReceipt> {
        let original = self.originals.get(&message.key(topic))?;
        Self::is_recent(original, now_ms).then_some(original.receipt)
    }

    /// Gives a message the next place in its topic, unless it is a duplicate.
    pub fn accept(
        &mut self,
        topic: &FifoTopic,
        message: M,
        now_ms: i64,
        changes: &mut Vec<Change<M>>,
    ) -> FifoReceipt {
        if let Some(receipt) = self.original(topic, &message, now_ms) {
            return receipt;
        }
        // The time in nanoseconds continues the numbers from before the journal, and from before a restore, which empties it.
        let sequence = (self.last + 1).max(u64::try_from(now_ms).unwrap_or(0).saturating_mul(1_000_000));
        let receipt = FifoReceipt { id: message.id(), sequence };
        let entry = Entry { topic: topic.clone(), sequence, accepted_ms: now_ms, message };
        self.record(Change::Accepted(Arc::new(entry)), changes);
        receipt
    }

    fn pending<'a>(&'a self, topic: &FifoTopic) -> impl Iterator<Item = &'a Pending<M>> + use<'a, M> {
        self.pending.range((topic.clone(), 0)..=(topic.clone(), u64::MAX)).map(|(_, pending)| pending)
    }

    /// F1: the messages of a topic that are durable and not delivered yet, in order.
    pub fn deliverable<'a>(&'a self, topic: &FifoTopic) -> impl Iterator<Item = &'a Pending<M>> + use<'a, M> {
        self.pending(topic).take_while(move |pending| pending.entry.sequence <= self.durable)
    }

    /// Whether the topic's messages up to this sequence are delivered.
    #[must_use]
    pub fn has_delivered(&self, topic: &FifoTopic, sequence: u64) -> bool {
        self.pending(topic).next().is_none_or(|first| first.entry.sequence > sequence)
    }

    /// The bytes of pending messages, for each topic that has some.
    #[must_use]
    pub fn backlogs(&self) -> &BTreeMap<FifoTopic, usize> {
        &self.backlogs
    }

    /// The bytes of all pending messages.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// The bytes of all deduplication IDs.
    #[must_use]
    pub fn id_bytes(&self) -> usize {
        ID_BYTES * self.originals.len()
    }

    /// Frees the deduplication IDs whose window has ended.
    pub fn forget_old_ids(&mut self, now_ms: i64) {
        self.originals.retain(|_, original| Self::is_recent(original, now_ms));
    }

    /// About `max_bytes` of the state after `after`, and where to continue unless that was the end.
    #[must_use]
    pub fn snapshot_part(
        &self,
        after: Option<&Cursor>,
        max_bytes: usize,
    ) -> (Vec<Change<M>>, Option<Cursor>) {
        let (first_key, first_entry) = match after {
            None => (Bound::Unbounded, Bound::Unbounded),
            Some(Cursor::AfterKey(key)) => (Bound::Excluded(*key), Bound::Unbounded),
            Some(Cursor::AfterEntry(topic, sequence)) => {
                (Bound::Excluded(u128::MAX), Bound::Excluded((topic.clone(), *sequence)))
            }
        };
        let originals = self.originals.range((first_key, Bound::Unbounded));
        let originals = originals
            .map(|(key, original)| (vec![Change::Remembered(*key, *original)], Cursor::AfterKey(*key)));
        let entries = self.pending.range((first_entry, Bound::Unbounded));
        let entries = entries.map(|((topic, sequence), pending)| {
            (pending.changes(), Cursor::AfterEntry(topic.clone(), *sequence))
        });
        let (mut part, mut bytes) = (vec![Change::Reached(self.last)], 0);
        for (changes, cursor) in originals.chain(entries) {
            bytes += changes.iter().map(Change::<M>::size).sum::<usize>();
            part.extend(changes);
            if bytes >= max_bytes {
                return (part, Some(cursor));
            }
        }
        (part, None)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// An ID and a deduplication ID.
    struct Sample(u128, u8);

    impl Message for Sample {
        const WINDOW_MS: u64 = 300_000;

        fn id(&self) -> Uuid {
            Uuid::from_u128(self.0)
        }

        fn key(&self, topic: &FifoTopic) -> u128 {
            u16::from_be_bytes([topic.name.as_bytes()[0], self.1]).into()
        }

        fn size(&self) -> usize {
            1_000
        }
    }

    fn topic(name: &str) -> FifoTopic {
        FifoTopic { name: name.to_owned(), id: "i".to_owned() }
    }

    fn ids<'a>(pending: impl Iterator<Item = &'a Pending<Sample>>) -> Vec<u128> {
        pending.map(|pending| pending.entry.message.0).collect()
    }

    fn load(changes: &[Change<Sample>]) -> Journal<Sample> {
        let mut journal = Journal::default();
        for change in changes {
            journal.replay(change);
        }
        journal
    }

    #[test]
    fn a_duplicate_gets_the_receipt_of_its_original_for_five_minutes() {
        let (mut journal, mut log) = (load(&[]), Vec::new());
        let first = journal.accept(&topic("t"), Sample(1, 0), 1_000, &mut log);
        assert_eq!(journal.accept(&topic("t"), Sample(2, 0), 300_999, &mut log), first);
        journal.accept(&topic("u"), Sample(3, 0), 1_000, &mut log);
        journal.accept(&topic("t"), Sample(4, 0), 301_000, &mut log);
        assert_eq!(["t", "u"].map(|name| ids(journal.pending(&topic(name)))), [vec![1, 4], vec![3]]);
        journal.forget_old_ids(301_000);
        assert_eq!(journal.id_bytes(), ID_BYTES);
    }

    #[test]
    fn f1_only_durable_messages_are_delivered() {
        let (mut journal, mut log) = (load(&[]), Vec::new());
        let first = journal.accept(&topic("t"), Sample(1, 1), 0, &mut log);
        journal.accept(&topic("t"), Sample(2, 2), 0, &mut log);
        assert!(ids(journal.deliverable(&topic("t"))).is_empty());
        journal.mark_durable(first.sequence);
        assert_eq!(ids(journal.deliverable(&topic("t"))), [1]);
        assert_eq!(ids(load(&log).deliverable(&topic("t"))), [1, 2]);
    }

    #[test]
    fn sequences_increase_even_if_the_clock_goes_back_and_everything_is_forgotten() {
        let (mut journal, mut log) = (load(&[]), Vec::new());
        let first = journal.accept(&topic("t"), Sample(1, 0), 9_000, &mut log).sequence;
        journal.record(Change::Diverted(topic("t"), first, 7), &mut log);
        assert!(!journal.has_delivered(&topic("t"), first));
        journal.record(Change::Delivered(topic("t"), first), &mut log);
        journal.forget_old_ids(i64::MAX);
        assert_eq!((journal.pending_bytes(), journal.backlogs().len()), (0, 0));
        let mut loaded = load(&journal.snapshot_part(None, 1).0);
        assert_eq!(loaded.accept(&topic("t"), Sample(2, 0), 1_000, &mut log).sequence, first + 1);
    }

    #[test]
    fn a_snapshot_between_other_changes_gives_the_same_state_with_or_without_the_log_before_it() {
        let (mut journal, mut log) = (load(&[]), Vec::new());
        for id in 1..=4_u8 {
            journal.accept(&topic("t"), Sample(id.into(), id), 0, &mut log);
        }
        journal.record(Change::Diverted(topic("t"), 3, 7), &mut log);
        let (start, mut cursor, mut parts) = (log.len(), None, 0);
        loop {
            let (part, next) = journal.snapshot_part(cursor.as_ref(), 1);
            log.extend(part);
            parts += 1;
            if parts == 5 {
                journal.record(Change::Delivered(topic("t"), 2), &mut log);
                journal.record(Change::Diverted(topic("t"), 4, 8), &mut log);
                journal.accept(&topic("a"), Sample(5, 5), 0, &mut log);
            }
            cursor = next;
            if cursor.is_none() {
                break;
            }
        }
        for from in [0, start] {
            let loaded = load(&log[from..]);
            assert_eq!(["t", "a"].map(|name| ids(loaded.deliverable(&topic(name)))), [vec![3, 4], vec![5]]);
            let diverted: Vec<_> = loaded.deliverable(&topic("t")).map(|p| p.diverted.clone()).collect();
            assert_eq!(diverted, [BTreeSet::from([7]), BTreeSet::from([8])]);
            assert_eq!((loaded.id_bytes(), loaded.pending_bytes()), (5 * ID_BYTES, 3_000 + 2 * ID_BYTES));
        }
    }
}
