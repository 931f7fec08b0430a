//! What `send` and the driver have in common.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering},
    },
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    Counters, DeliveryError, ProducerConfig,
    accumulator::{Accumulator, Identity, Partition},
    counters::Counting,
    memory::Memory,
    topic::{Layout, Sticky, TopicState},
};
use crate::topology::TopicFacts;

pub(super) const OPEN: u8 = 0;
pub(super) const CLOSED: u8 = 1;
pub(super) const FENCED: u8 = 2;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: ProducerConfig,
    pub(super) memory: Memory,
    pub(super) counting: Counting,
    pub(super) state: AtomicU8,
    /// A sender waits for memory: open batches are due now.
    pub(super) pressure: AtomicBool,
    /// A topic has gained partitions, and the driver has not looked yet.
    pub(super) has_grown: AtomicBool,
    /// Partitions that the driver has to look at; each at most once.
    pub(super) announced: Mutex<Vec<usize>>,
    pub(super) wake: Notify,
    /// All partitions of all topics, by lane.
    pub(super) partitions: Mutex<Vec<Arc<Partition>>>,
    pub(super) topics: Mutex<HashMap<Arc<str>, Arc<TopicState>>>,
    /// The id that partitions begin with.
    pub(super) first_identity: Mutex<Identity>,
    pub(super) transactional: bool,
    /// The first batch of the current transaction that was not acknowledged.
    pub(super) failure: Mutex<Option<DeliveryError>>,
}

impl Shared {
    pub(super) fn new(config: ProducerConfig, first_identity: Identity) -> Arc<Self> {
        Arc::new(Self {
            memory: Memory::new(config.memory_bytes),
            config,
            counting: Counting::default(),
            state: AtomicU8::new(OPEN),
            pressure: AtomicBool::new(false),
            has_grown: AtomicBool::new(false),
            announced: Mutex::new(Vec::new()),
            wake: Notify::new(),
            partitions: Mutex::new(Vec::new()),
            topics: Mutex::new(HashMap::new()),
            first_identity: Mutex::new(first_identity),
            transactional: matches!(first_identity, Identity::Transactional { .. }),
            failure: Mutex::new(None),
        })
    }

    pub(super) fn counters(&self) -> Counters {
        let c = &self.counting;
        let read = |n: &std::sync::atomic::AtomicU64| n.load(Ordering::Relaxed);
        let (acked, not_written, unknown) = (read(&c.acked), read(&c.not_written), read(&c.unknown));
        let sent = self.partitions.lock().iter().map(|p| p.acc.lock().taken).sum();
        Counters { sent, acked, not_written, unknown, batch_retries: read(&c.batch_retries) }
    }

    /// Tells the driver about a partition.
    pub(super) fn announce(&self, lane: usize) {
        let mut list = self.announced.lock();
        list.push(lane);
        let first = list.len() == 1;
        drop(list);
        if first {
            self.wake.notify_one();
        }
    }

    pub(super) fn under_pressure(&self) {
        self.pressure.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// The topic with at least as many partitions as `facts` says. A re-created topic gets new partitions.
    pub(super) fn topic(self: &Arc<Self>, name: &str, facts: TopicFacts) -> Arc<TopicState> {
        let mut topics = self.topics.lock();
        let state = topics.entry(Arc::from(name)).or_insert_with_key(|name| {
            Arc::new(TopicState {
                name: name.clone(),
                id: facts.id.into(),
                recreated: AtomicBool::new(false),
                producer: Arc::as_ptr(self) as usize,
                layout: arc_swap::ArcSwap::default(),
                sticky: Arc::new(Sticky::default()),
                share: Arc::default(),
                max_message_bytes: facts.max_message_bytes.into(),
            })
        });
        let previous_id = state.id.fetch_max(facts.id, Ordering::Relaxed);
        if facts.id < previous_id {
            // From a broker that has not seen the re-creation yet.
            return state.clone();
        }
        state.max_message_bytes.store(facts.max_message_bytes, Ordering::Relaxed);
        let recreated = facts.id > previous_id;
        if recreated {
            tracing::warn!(topic = name, "the topic was deleted and re-created; producing to the new topic");
            state.recreated.store(true, Ordering::Relaxed);
        }
        let identity = match *self.first_identity.lock() {
            // Batches that were meant for the old topic may have reached the new one under the first id.
            Identity::Known { .. } if state.recreated.load(Ordering::Relaxed) => Identity::Wanted,
            first => first,
        };
        let known = state.layout.load();
        if recreated || known.count() < facts.partitions {
            let mut grown = if recreated { Vec::new() } else { known.partitions.clone() };
            let key_count = if grown.is_empty() { facts.partitions } else { known.key_count };
            let mut all = self.partitions.lock();
            while let Ok(index) = u32::try_from(grown.len())
                && index < facts.partitions
            {
                let mut acc = Accumulator::new(identity, self.config.compression, self.config.linger);
                acc.key_count = key_count;
                let partition = Arc::new(Partition {
                    lane: all.len(),
                    topic: state.name.clone(),
                    topic_id: facts.id,
                    index,
                    sticky: state.sticky.clone(),
                    share: state.share.clone(),
                    acc: Mutex::new(acc),
                });
                all.push(partition.clone());
                grown.push(partition);
            }
            drop(all);
            let first = known.partitions.is_empty();
            state.sticky.set_count(facts.partitions);
            state.layout.store(Arc::new(Layout { partitions: grown, key_count }));
            if key_count < facts.partitions {
                self.has_grown.store(true, Ordering::Release);
                self.wake.notify_one();
            }
            if first {
                // Producers that start together do not all begin with the same partition.
                state.sticky.leave(0);
            }
        }
        state.clone()
    }
}
