//! This broker's copy of the cluster's feature level, for code that cannot wait for the quorum.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use tidemill_meta_client::MetaError;
use tidemill_metadata::{FEATURE_LEVEL, FollowedTable};
use tidemill_runtime::background::Next;

use super::Metadata;

/// Between two reads while the quorum announces no changes.
const INTERVAL: Duration = Duration::from_secs(10);

/// It may lag behind the quorum. A level never falls while a broker runs.
#[derive(Clone, Debug, Default)]
pub struct KnownLevel(Arc<AtomicU32>);

impl KnownLevel {
    /// Whether the cluster is known to have reached `level`.
    pub fn is_at_least(&self, level: u32) -> bool {
        self.0.load(Relaxed) >= level
    }
}

impl Metadata {
    /// This broker's copy of the cluster's feature level.
    pub fn level(&self) -> &KnownLevel {
        &self.level
    }

    /// Brings [`Self::level`] up to date.
    pub async fn read_level(&self) -> Result<(), MetaError> {
        self.level.0.fetch_max(self.client.cluster_level().await?, Relaxed);
        Ok(())
    }

    /// Returns once the cluster has this release's level.
    pub async fn follow_level(self: Arc<Self>) {
        // A new level changes the version of every table, and this one changes least.
        let version = self.client.table_version(FollowedTable::Bucket);
        let task = self.node.background().task("feature level").on_change(version.clone()).every(INTERVAL);
        let round = || async {
            let is_announced = version.borrow().is_some();
            self.read_level().await.map(|()| match self.level.is_at_least(FEATURE_LEVEL) {
                true => Next::Done,
                false if is_announced => Next::Idle,
                false => Next::Interval,
            })
        };
        task.run(round).await;
    }
}
