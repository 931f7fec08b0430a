//! Connects the pure transaction coordinator to the runner.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::next_connection,
    coordinator::{
        machine::{Pieces, StateMachine},
        transaction_records::LIMITS,
    },
    memory::Charge,
};
use tidemill_group::Now;
use tidemill_partition_log::StoredBatch;
use tidemill_transaction::{Coordinator, Effects, Pressure, Settings, log::Record};
use tidemill_types::{Offset, PartitionId};
use tokio::task::JoinSet;

use super::{Transactions, markers};

/// How often ids are checked for expiry. They are kept for days.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// How often all ids are visited while memory is short.
const PRESSURE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn now_of(now: Now) -> tidemill_transaction::Now {
    tidemill_transaction::Now { mono: now.mono, wall_ms: now.wall_ms }
}

/// The transactional ids of one partition of the transactions topic.
pub(super) struct TransactionMachine {
    pub(super) state: Coordinator,
    transactions: Arc<Transactions>,
    partition: PartitionId,
    /// One task for each decided transaction. They stop with this coordinator, and the next one starts them again.
    completions: JoinSet<()>,
    next_expiry: Duration,
    next_count: Duration,
    next_relief: Duration,
    memory: Charge,
}

impl TransactionMachine {
    pub(super) fn new(transactions: Arc<Transactions>, partition: PartitionId) -> Self {
        let state = Coordinator::new(Settings {
            max_timeout_ms: transactions.max_timeout_ms(),
            ..Settings::default()
        });
        let memory = transactions.node.pools().transactional_ids.empty(None);
        Self {
            state,
            transactions,
            partition,
            completions: JoinSet::new(),
            next_expiry: Duration::ZERO,
            next_count: Duration::ZERO,
            next_relief: Duration::ZERO,
            memory,
        }
    }

    /// Charges the ids, and tells the coordinator how short memory is.
    pub(super) fn update_pressure(&mut self, now: Now) -> Pressure {
        self.memory.set(self.state.memory());
        let pool = &self.transactions.node.pools().transactional_ids;
        let pressure = Pressure::of(pool.used(), pool.room());
        self.state.set_pressure(pressure);
        if (pressure > Pressure::None || self.state.has_most_ids()) && now.mono >= self.next_count {
            self.next_count = now.mono + PRESSURE_INTERVAL;
            self.state.find_large_families();
        }
        pressure
    }

    /// Forgets idle ids early if ids are the reason why memory is short. Other pools may have the reserve only for a moment.
    fn relieve_pressure(&mut self, now: Now, pressure: Pressure, passed_ms: i64) {
        let pool = &self.transactions.node.pools().transactional_ids;
        let is_short = pressure > Pressure::None && pool.used() >= pool.capacity() / 4;
        if !(is_short || self.state.has_most_ids()) || now.mono < self.next_relief {
            return;
        }
        self.next_relief = now.mono + PRESSURE_INTERVAL;
        let forgotten = self.state.forget_idle_ids(passed_ms);
        if forgotten > 0 {
            self.memory.set(self.state.memory());
            tracing::warn!(
                partition = %self.partition, forgotten,
                "forgetting idle transactional ids early; reuse ids, or raise memory-bytes"
            );
        }
    }
}

impl StateMachine for TransactionMachine {
    type Effects = Effects;
    type Cursor = ();

    fn replay(&mut self, batch: &StoredBatch, from: Offset) -> Result<(), String> {
        let at = |e: &dyn std::fmt::Display| format!("batch at offset {}: {e}", batch.base_offset);
        tidemill_record::check_stored(&batch.bytes, &LIMITS).map_err(|e| at(&e))?;
        for record in tidemill_record::records(&batch.bytes, &LIMITS).map_err(|e| at(&e))? {
            let record = record.map_err(|e| at(&e))?;
            if batch.base_offset.0 + i64::from(record.offset_delta) >= from.0 {
                let key = record.key.unwrap_or_default();
                self.state.replay(Record::decode(&key, record.value.as_deref()).map_err(|e| at(&e))?);
            }
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Effects {
        self.next_expiry = now.mono + EXPIRY_INTERVAL;
        self.state.loaded(now_of(now));
        self.state.distrust_connections_before(next_connection());
        self.state.take_effects()
    }

    async fn input_changed(&mut self) -> bool {
        std::future::pending().await
    }

    fn apply_input(&mut self, _now: Now) -> Effects {
        Effects::default()
    }

    /// A pause does not extend a timeout: it protects consumers, and an abort is always safe.
    fn tick(&mut self, now: Now, _stalled: bool) -> Effects {
        while let Some(ended) = self.completions.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(partition = %self.partition, %error, "writing the markers of a transaction failed");
            }
        }
        let metrics = &self.transactions.node.metrics().transactions;
        metrics.timed_out.inc_by(self.state.abort_overdue(now_of(now)) as u64);
        let started =
            self.state.unfinished().filter_map(|entry| Some(entry.transaction.as_ref()?.started_ms));
        metrics.note_coordinator(self.partition.index, started);
        metrics.note_ids(self.partition.index, self.state.entries().len(), Settings::default().max_ids);
        let pressure = self.update_pressure(now);
        // Ids expire only once both the quorum's clock and this broker's say so.
        if let Some(quorum_ms) = self.transactions.ownership.logs().meta.quorum_time_ms() {
            let passed_ms = quorum_ms.min(now.wall_ms);
            self.relieve_pressure(now, pressure, passed_ms);
            if now.mono >= self.next_expiry {
                self.next_expiry = now.mono + EXPIRY_INTERVAL;
                self.state.expire_ids(passed_ms);
            }
        }
        self.state.take_effects()
    }

    fn is_idle(&self) -> bool {
        self.state.unfinished().next().is_none()
    }

    // T3: markers are sent only from here.
    fn durable(&mut self, effects: &Effects) {
        for completion in &effects.completions {
            let active = completion.marker.commit.then(|| self.transactions.gate.begin_markers());
            let completing = markers::complete(self.transactions.clone(), self.partition, completion.clone());
            self.completions.spawn(async move {
                // The response to the decision has just been released. It goes out before the work on the markers begins.
                tokio::task::yield_now().await;
                completing.await;
                drop(active);
            });
        }
    }

    fn snapshot_size(&self) -> Option<u64> {
        None
    }

    /// Never called, because the topic is compacted.
    fn snapshot_part(&self, _after: Option<&()>, _max_bytes: usize) -> (Pieces<'_, Effects>, Option<()>) {
        let records =
            self.state.entries().map(|(id, e)| Record { id: id.clone(), entry: Some(e.clone()) }).collect();
        (Box::new(std::iter::once(Effects { records, completions: Vec::new() })), None)
    }
}

impl Drop for TransactionMachine {
    fn drop(&mut self) {
        let metrics = &self.transactions.node.metrics().transactions;
        metrics.note_coordinator(self.partition.index, std::iter::empty());
        metrics.note_ids(self.partition.index, 0, 0);
    }
}
