//! Whether a group's name is in use.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::RequestContext,
    coordinator::{
        group_records,
        load::{LoadError, replay},
    },
    error::RequestError,
};
use tidemill_group::{Coordinator, Settings};
use tidemill_partition_log::PartitionLog;
use tidemill_types::{Epoch, ErrorCode, GroupName};

use super::{Groups, find::COORDINATOR_TIMEOUT};

/// How often a request that waits for the coordinator checks whether the disks are full.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Groups {
    /// Whether a resource claims a group that this broker coordinates, and whether it has members or committed offsets.
    ///
    /// The deletion of a queue or its topic asks this, and must work on full disks. The coordinator may then wait for a write,
    /// so its log is read instead.
    pub async fn group_usage(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(bool, bool), RequestError> {
        self.restoring.check(group)?;
        let deadline = ctx.deadline.at_most(COORDINATOR_TIMEOUT);
        let (topic, id) = self.offsets_partition(group, deadline).await?;
        let log = self.ownership.ready_log(&topic, id, Epoch(0), deadline).await?;
        tokio::select! {
            biased;
            found = self.query_group(ctx, group, usage) => {
                if found.is_ok() || !log.disks_are_full() {
                    return found;
                }
            }
            () = full_disks(&log) => {}
        }
        let stored = ctx.deadline.bound(stored_usage(&log, group)).await;
        stored.map_err(|_| RequestError::not_ready("the group's log could not be read in time"))?
    }
}

fn usage(groups: &Coordinator, name: &GroupName) -> (bool, bool) {
    let group = groups.group(name);
    group.map_or((false, false), |g| {
        (g.declared.claim.is_some(), !g.members.is_empty() || !g.offsets.is_empty())
    })
}

/// Resolves once the disks are found full. The coordinator first gets some time to respond, which is cheaper.
async fn full_disks(log: &PartitionLog) {
    loop {
        tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        if log.disks_are_full() {
            return;
        }
    }
}

async fn stored_usage(log: &Arc<PartitionLog>, name: &GroupName) -> Result<(bool, bool), RequestError> {
    let mut groups = Coordinator::new(Settings::default());
    let replayed = replay(log, |batch, from| {
        for record in group_records::read(batch, from.0)?.iter().filter(|record| record.key.group() == name) {
            groups.replay(record);
        }
        Ok(())
    });
    match replayed.await {
        Ok(_) => Ok(usage(&groups, name)),
        Err(LoadError::NotOwner) => Err(RequestError::not_ready("the coordinator moved")),
        Err(LoadError::Broken(why)) => Err(RequestError::new(ErrorCode::Corrupt, why)),
    }
}
