//! What a broker keeps in memory for queues.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Weak, atomic::AtomicU64},
};

use parking_lot::Mutex;
use tidemill_types::GroupName;
use tokio::sync::Notify;

use super::{activity::Activity, bodies::BodyCache, dedup::Appenders, machine::QueueMachine, start::Started};
use crate::{config::BrokerConfig, coordinator::handle::Coordinators};

/// The cache of message bodies and the deduplicated writes each get this fraction of the broker's memory.
const MEMORY_DIVISOR: u64 = 32;

pub(crate) struct Queues {
    pub(super) coordinators: Coordinators<QueueMachine>,
    /// The queues that have a request or a task running here.
    pub(super) active: Mutex<BTreeMap<GroupName, Weak<Activity>>>,
    /// The queues with messages to move, and the signal that there are some.
    pub(super) moves_due: Mutex<BTreeSet<GroupName>>,
    pub(super) moves_signal: Notify,
    pub(super) bodies: BodyCache,
    pub(super) appenders: Appenders,
    pub(super) started: Started,
    pub(super) share_members: Mutex<super::share::Roster>,
    /// Numbers this broker's requests.
    pub(super) requests: AtomicU64,
}

impl Queues {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let bytes = config.memory_bytes / MEMORY_DIVISOR;
        Self {
            coordinators: Coordinators::default(),
            active: Mutex::default(),
            moves_due: Mutex::default(),
            moves_signal: Notify::new(),
            bodies: BodyCache::new(bytes),
            appenders: Appenders::new(bytes),
            share_members: Mutex::default(),
            started: Started::default(),
            requests: AtomicU64::new(0),
        }
    }
}
