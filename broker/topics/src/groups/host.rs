//! Runs this broker's group coordinators and keeps their view of the metadata current.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{coordinator, metadata::Topic};
use tidemill_types::OFFSETS_TOPIC;
use tokio::sync::watch;

use super::{
    Groups,
    machine::{Environment, GroupMachine},
    memory::GroupMemory,
    view::View,
};

impl Groups {
    /// This broker's coordinators that do not serve, each with the reason.
    pub fn stopped_coordinators(&self) -> Vec<(tidemill_types::PartitionId, String)> {
        self.coordinators.stopped(&self.metadata, &self.ownership, OFFSETS_TOPIC)
    }
}

/// Runs until the broker stops.
pub async fn run(groups: Arc<Groups>) {
    let mirror = groups.metadata.mirror();
    let mut revisions = mirror.changed();
    let (current, view) = watch::channel(View::of(&mirror.table()));
    let follow = async {
        while revisions.changed().await.is_ok() {
            current.send_if_modified(|view| view.advance(&mirror.table()));
        }
    };
    let (published, owner_zones) = watch::channel(None);
    let env = Environment {
        view,
        owner_zones,
        zone_settle: Duration::from_millis(groups.node.config().group_zone_settle_ms),
        mirror: groups.metadata.mirror().clone(),
        level: groups.metadata.level().clone(),
        logs: groups.ownership.logs().clone(),
        metrics: groups.node.metrics().clone(),
        memory: GroupMemory::new(groups.node.pools().groups.clone()),
        offsets_retention: Duration::from_millis(groups.node.config().offsets_retention_ms),
    };
    let empty = |topic: &Topic, id| GroupMachine::new(env.clone(), id, topic.count);
    tokio::select! {
        // The view is brought up to date before a coordinator starts.
        biased;
        () = follow => {}
        () = super::owner_zones::run(&groups, &published) => {}
        () = coordinator::host::run(&groups.node, &groups.metadata, &groups.ownership, OFFSETS_TOPIC, &groups.coordinators, empty) => {}
    }
}
