//! Consumer groups. Each partition of the offsets topic has a coordinator for the groups whose names hash to it.

mod backup;
pub(crate) mod calls;
pub mod classic;
mod commit;
mod configure;
mod copies;
pub mod dead_letters;
mod declare;
mod describe;
mod eviction;
pub mod figures;
mod find;
mod footprint;
mod grants;
pub mod host;
pub mod lag;
mod lift;
mod list;
mod machine;
mod marks;
pub mod members;
mod memory;
mod overtaking;
mod owner_zones;
mod pause;
mod positions;
mod readers;
mod reset;
mod restoring;
pub mod retention;
mod routed;
mod staging;
mod stalls;
pub(crate) mod start;
mod subscribe;
#[cfg(any(test, feature = "test-util"))]
pub mod test_support;
mod usage;
mod view;
mod waits;

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use tidemill_broker_base::{
    api::StuckApplication, common::Common, coordinator::handle::Coordinators, metadata::Metadata, node::Node,
    ownership::Ownership, routing::Router,
};
use tidemill_types::GroupName;

pub use self::find::OFFSETS;
use self::machine::GroupMachine;
use crate::fetch::Reads;

/// Consumer groups: their members, their committed offsets and their coordinators on this broker.
pub struct Groups {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    reads: Arc<Reads>,
    coordinators: Coordinators<GroupMachine>,
    /// The groups that wait for their offsets after a restore.
    pub restoring: restoring::Restoring,
    latest_lags: Mutex<lag::TopicLags>,
    /// The lags at the last two updates of the metric, the older ones first.
    partition_lags: Mutex<[lag::PartitionLags; 2]>,
    stalls: Mutex<stalls::Stalls>,
    /// The groups that were stuck at the last update of the metric.
    stuck: Mutex<Vec<StuckApplication>>,
    /// Shared with `retention`, because the description of a group is a sample too.
    losses: Arc<Mutex<overtaking::Losses>>,
    /// The groups that retention is about to overtake, or has overtaken.
    pub retention: retention::RetentionWatch,
    /// How far the members of groups at a growth's marks have come.
    reports: Mutex<marks::Reports>,
    /// The groups that wait at the marks of a growth.
    pub waits: waits::Waits,
}

impl Groups {
    /// Creates the part. The groups in `restoring` wait for their offsets.
    pub fn new(common: Common, reads: Arc<Reads>, restoring: BTreeSet<GroupName>) -> Self {
        let losses = Arc::new(Mutex::new(overtaking::Losses::default()));
        let retention = retention::RetentionWatch::new(common.clone(), Arc::clone(&losses));
        let Common { node, metadata, ownership, router } = common;
        Self {
            coordinators: Coordinators::default(),
            restoring: restoring::Restoring::new(restoring),
            latest_lags: Mutex::default(),
            partition_lags: Mutex::default(),
            stalls: Mutex::default(),
            stuck: Mutex::default(),
            losses,
            retention,
            reports: Mutex::default(),
            waits: waits::Waits::default(),
            node,
            metadata,
            ownership,
            router,
            reads,
        }
    }
}
