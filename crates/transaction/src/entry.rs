//! The stored state of one transactional id.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    AbortReason, Decision, Flow, LAST_EPOCH, Marker, Participant, Producer, TransactionError,
    TransactionOutcome, TransactionState, TransactionalId,
};

/// Outcomes that are kept of the current producer's transactions.
const RECENT_OUTCOMES: usize = 8;
/// Outcomes that are kept for replaced producers: two for each.
const REPLACED_OUTCOMES: usize = 128;
/// The memory of an entry in maps that are half full, and that of each outcome or participant.
const ENTRY_BYTES: usize = 512;
const ITEM_BYTES: usize = 64;

/// Everything that is stored about a transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// The only producer id and epoch that may write.
    pub producer: Producer,
    /// How its transactions are delimited.
    pub flow: Flow,
    /// How long a transaction may stay open.
    pub timeout_ms: u32,
    /// When it last changed, in ms since the Unix epoch.
    pub updated_ms: i64,
    /// The number of the latest transaction; 0 before the first.
    pub number: u64,
    /// The transaction that is open, or whose markers are not all confirmed.
    pub transaction: Option<Transaction>,
    /// The same process's epoch before this one. Its holder may ask for the current one.
    pub(crate) previous: Option<Producer>,
    /// Outcomes since the last initialisation, oldest first.
    recent: Vec<(Producer, TransactionOutcome)>,
    /// The last outcomes of replaced producers, oldest first. Only these can still be in doubt for them.
    replaced: Vec<(Producer, TransactionOutcome)>,
}

/// An unfinished transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Transaction {
    /// The producer id and epoch of its writes.
    pub producer: Producer,
    /// When it began, in ms since the Unix epoch.
    pub started_ms: i64,
    /// Everything that needs its marker.
    pub participants: BTreeSet<Participant>,
    /// `None` while it is open.
    pub decision: Option<Decision>,
}

impl Entry {
    /// An estimate of its bytes in a coordinator, with the entries of the indexes.
    pub(crate) fn memory(&self, id: &TransactionalId) -> usize {
        let all = self.transaction.as_ref().map(|transaction| &transaction.participants);
        let participants = all.map_or(0, BTreeSet::len);
        // Groups are ordered after partitions.
        let names = all.into_iter().flatten().rev().map_while(|participant| match participant {
            Participant::Group(name) => Some(name.as_str().len()),
            Participant::Partition(_) => None,
        });
        let outcomes = self.recent.len() + self.replaced.len();
        ENTRY_BYTES + 2 * id.as_str().len() + ITEM_BYTES * (participants + outcomes) + names.sum::<usize>()
    }

    pub(crate) fn new(producer: Producer, flow: Flow, timeout_ms: u32) -> Self {
        Self {
            producer,
            flow,
            timeout_ms,
            updated_ms: 0,
            number: 0,
            transaction: None,
            previous: None,
            recent: Vec::new(),
            replaced: Vec::new(),
        }
    }

    /// Where it stands.
    #[must_use]
    pub fn state(&self) -> TransactionState {
        match (self.transaction.as_ref().map(|t| t.decision), self.recent.last()) {
            (Some(None), _) => TransactionState::Ongoing,
            (Some(Some(Decision::Commit)), _) => TransactionState::PrepareCommit,
            (Some(Some(Decision::Abort)), _) => TransactionState::PrepareAbort,
            (None, Some((_, TransactionOutcome::Committed))) => TransactionState::CompleteCommit,
            (None, Some(_)) => TransactionState::CompleteAbort,
            (None, None) => TransactionState::Empty,
        }
    }

    /// What became of the transaction of `producer`. In the explicit flow, that is the latest one of its epoch.
    #[must_use]
    pub fn outcome(&self, producer: Producer) -> TransactionOutcome {
        let current = producer == self.producer;
        if current && self.is_open() {
            return TransactionOutcome::Open;
        }
        let known = self.replaced.iter().chain(&self.recent).rfind(|(p, _)| *p == producer);
        let otherwise = if current { TransactionOutcome::Open } else { TransactionOutcome::Forgotten };
        known.map_or(otherwise, |(_, outcome)| *outcome)
    }

    /// Whether a transaction has begun and is not decided.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.transaction.as_ref().is_some_and(|t| t.decision.is_none())
    }

    /// The marker of the decided transaction, until all participants have confirmed it.
    #[must_use]
    pub fn marker(&self) -> Option<Marker> {
        let transaction = self.transaction.as_ref()?;
        let commit = transaction.decision? == Decision::Commit;
        Some(Marker { producer: transaction.producer, number: self.number, commit })
    }

    /// Checks that `producer` may write.
    pub(crate) fn check(&self, producer: Producer) -> Result<(), TransactionError> {
        if producer == self.producer && producer.epoch <= LAST_EPOCH {
            return Ok(());
        }
        Err(match self.outcome(producer) {
            _ if self.previous != Some(producer) => TransactionError::Fenced,
            TransactionOutcome::Aborted(reason @ (AbortReason::TimedOut | AbortReason::Administrator)) => {
                TransactionError::Aborted(reason)
            }
            _ => TransactionError::InvalidState("the transaction has already ended"),
        })
    }

    /// The epoch after the current one, or the first of the producer id `fresh` if there is none.
    pub(crate) fn next_producer(&self, fresh: Option<i64>) -> Result<Producer, TransactionError> {
        if self.producer.epoch < LAST_EPOCH {
            return Ok(Producer { epoch: self.producer.epoch + 1, ..self.producer });
        }
        fresh.map(|id| Producer { id, epoch: 0 }).ok_or(TransactionError::NeedsProducerId)
    }

    /// Records the outcome of the current epoch's transaction, and decides that transaction if it has begun.
    pub(crate) fn decide(&mut self, outcome: TransactionOutcome) {
        let commit = outcome == TransactionOutcome::Committed;
        if let Some(transaction) = self.transaction.as_mut().filter(|t| t.decision.is_none()) {
            transaction.decision = Some(if commit { Decision::Commit } else { Decision::Abort });
        }
        self.recent.pop_if(|(producer, _)| *producer == self.producer);
        self.recent.push((self.producer, outcome));
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_OUTCOMES));
    }

    /// Another process takes over. The old one may have missed the response to its last request, which was about the
    /// current epoch or the one before.
    pub(crate) fn retire_producer(&mut self) {
        let last_two = self.recent.split_off(self.recent.len().saturating_sub(2));
        self.recent.clear();
        self.replaced.extend(last_two);
        self.replaced.drain(..self.replaced.len().saturating_sub(REPLACED_OUTCOMES));
    }

    /// The producer ids by which partitions may ask for it.
    pub(crate) fn producer_ids(&self) -> [i64; 2] {
        [self.producer.id, self.transaction.as_ref().map_or(self.producer.id, |t| t.producer.id)]
    }
}
