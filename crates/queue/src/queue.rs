//! One queue: its partitions and its consumers.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use tidemill_types::PartitionId;

use crate::{Grant, GrantRequest, Now, Options, PartitionQueue, consumers::Consumers};

/// The state of one queue.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "test-util", derive(Hash))]
pub struct Queue {
    /// The partitions that it has opened. They are boxed because most queues have one, and a map allocates room for eleven.
    pub partitions: BTreeMap<PartitionId, Box<PartitionQueue>>,
    /// The partition that was served last.
    served: Option<PartitionId>,
    pub(crate) consumers: Consumers,
}

impl Queue {
    /// Applies the passing of time to every partition.
    pub fn advance(&mut self, options: &Options, now: Now) {
        self.partitions.values_mut().for_each(|p| p.advance(options, now));
    }

    /// Stops or continues new leases, and returns whether that is a change. It is not stored, so call it again after a replay
    /// and after opening a partition.
    pub fn set_paused(&mut self, paused: bool) -> bool {
        let mut is_changed = false;
        for partition in self.partitions.values_mut() {
            is_changed |= std::mem::replace(&mut partition.paused, paused) != paused;
        }
        is_changed
    }

    /// How long it needs no visit, unless it is used or its options change. `None` if no timer runs. Call it after
    /// [`Self::expire`] and [`Self::dispatch`].
    #[must_use]
    pub fn next_visit(&self, options: &Options, now: Now) -> Option<Duration> {
        let partitions = self.partitions.values().filter_map(|p| p.next_visit(options, now));
        partitions.chain(self.consumers.next_visit(options, now)).min()
    }

    /// A number that changes with its counts, its cursors and the credit of its consumers. It differs between versions.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for partition in self.partitions.values() {
            (partition.cursor(), partition.counts()).hash(&mut hasher);
        }
        self.consumers.credit.hash(&mut hasher);
        hasher.finish()
    }

    /// Whether [`Self::receive`] has something to do.
    #[must_use]
    pub fn is_ready(&self, options: &Options) -> bool {
        self.partitions.values().any(|p| p.next_priority(options).is_some())
    }

    /// Leases messages, highest priority first, from each partition in turn. A repeated attempt gets its earlier leases. A
    /// message that keeps failing is leased alone.
    pub fn receive(
        &mut self,
        request: GrantRequest,
        options: &Options,
        now: Now,
    ) -> Vec<(PartitionId, Grant)> {
        self.lease(request, true, options, now)
    }

    /// [`Self::receive`], but it stops before a message that must be leased alone.
    pub fn receive_except_isolated(
        &mut self,
        request: GrantRequest,
        options: &Options,
        now: Now,
    ) -> Vec<(PartitionId, Grant)> {
        self.lease(request, false, options, now)
    }

    fn lease(
        &mut self,
        request: GrantRequest,
        takes_isolated: bool,
        options: &Options,
        now: Now,
    ) -> Vec<(PartitionId, Grant)> {
        self.advance(options, now);
        self.note_receive(options, now);
        self.end_waiting_receive(request.max);
        let mut grants = Vec::new();
        for (id, partition) in &mut self.partitions {
            grants.extend(partition.repeat(request, now).into_iter().map(|grant| (*id, grant)));
        }
        if !grants.is_empty() {
            return grants;
        }
        while grants.len() < request.max {
            let served = self.served;
            let sharing = if request.spread_groups { self.ready_fifo_partitions(options) } else { 0 };
            let Some((id, partition)) = self.next_partition(options) else { break };
            let alone = partition.next_goes_alone(options);
            if alone && !(takes_isolated && grants.is_empty()) {
                // The partition keeps its turn, so the next request begins with this message.
                self.served = served;
                break;
            }
            let rest = GrantRequest { max: (request.max - grants.len()).div_ceil(sharing.max(1)), ..request };
            grants.extend(partition.grant(rest, options, now).into_iter().map(|grant| (id, grant)));
            if alone && !grants.is_empty() {
                break;
            }
        }
        grants
    }

    fn ready_fifo_partitions(&self, options: &Options) -> usize {
        self.partitions.values().filter(|p| p.is_fifo() && p.next_priority(options).is_some()).count()
    }

    pub(crate) fn next_partition(&mut self, options: &Options) -> Option<(PartitionId, &mut PartitionQueue)> {
        let served = self.served;
        let ready =
            self.partitions.iter_mut().filter_map(|(id, p)| Some((p.next_priority(options)?, *id, p)));
        let (_, id, partition) =
            ready.min_by_key(|(priority, id, _)| (std::cmp::Reverse(*priority), Some(*id) <= served, *id))?;
        self.served = Some(id);
        Some((id, partition.as_mut()))
    }
}
