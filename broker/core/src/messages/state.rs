//! What a broker keeps in memory for the Messages service.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicU32},
};

use parking_lot::Mutex;
use tidemill_types::PartitionId;
use tokio::sync::mpsc;

use super::{publish::AtomicProducers, submission::Submission};
use crate::{budget::Budget, config::BrokerConfig};

/// The state that all `publish` and `consume` requests of a broker share.
pub(crate) struct Messages {
    /// Separate budgets, so that stalled consumers cannot block publishers. Neither is shared with the partition logs: a
    /// publish holds its memory while it waits for theirs.
    pub(super) publish_budget: Budget,
    pub(super) consume_budget: Budget,
    pub(super) queues: Queues,
    pub(super) atomic: AtomicProducers,
}

impl Messages {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let half = config.messages_bytes() / 2;
        Self {
            publish_budget: Budget::new(half),
            consume_budget: Budget::new(half),
            queues: Queues::default(),
            atomic: AtomicProducers::default(),
        }
    }
}

/// The queues of all running senders. The publish budget bounds them.
#[derive(Default)]
pub(super) struct Queues {
    pub(super) senders: Mutex<HashMap<PartitionId, mpsc::UnboundedSender<Arc<Submission>>>>,
    /// Selects the partition for records without a key.
    pub(super) turn: AtomicU32,
}
