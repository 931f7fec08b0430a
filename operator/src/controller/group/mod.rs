//! The controller of ConsumerGroups.
//!
//! Members come and go without the quorum's knowledge, so a group is looked at now and then; what a status says of it moves
//! seldom ([`GroupMemory`], rule 3). Claims and resets stand at the group's coordinator.

mod calls;
mod finalize;
mod observe;
mod pass;
mod storage;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::future::BoxFuture;
use kube::ResourceExt;
use parking_lot::Mutex;
use tidemill_crd::{
    Cluster, ConsumerGroup, ConsumerGroupStatus, Verdict,
    group::{GroupDeletionPolicy, GroupMemory},
};
use tidemill_runtime::Supervisor;
use tokio::time::Instant;

use super::{
    Failure, Parents, bindings,
    driver::{self, Kind, Report},
};
use crate::context::Context;

pub(super) use calls::Failed;
pub use calls::GroupCalls;
pub(super) use pass::verdict_of;

/// Objects that may be gone and still be remembered.
const SLACK: usize = 64;

type Shared = driver::Shared<ConsumerGroup>;

/// What is remembered of the groups between two reconciles.
pub(crate) struct Memories {
    by_uid: Mutex<HashMap<String, GroupMemory>>,
    began: Instant,
}

impl Default for Memories {
    fn default() -> Self {
        Self { by_uid: Mutex::default(), began: Instant::now() }
    }
}

/// Calls `update` with the memory of a group and the milliseconds since the controller began.
fn remember<T>(shared: &Shared, group: &ConsumerGroup, update: impl FnOnce(&mut GroupMemory, u64) -> T) -> T {
    let mut memories = shared.state.by_uid.lock();
    if memories.len() > 2 * shared.objects.len() + SLACK {
        let present: HashSet<String> = shared.objects.state().iter().filter_map(|g| g.uid()).collect();
        memories.retain(|uid, _| present.contains(uid));
    }
    let new = || GroupMemory::new(&group.status.clone().unwrap_or_default());
    let now_ms = u64::try_from(shared.state.began.elapsed().as_millis()).unwrap_or(u64::MAX);
    update(memories.entry(group.uid().unwrap_or_default()).or_insert_with(new), now_ms)
}

/// Runs until `supervisor` stops.
pub(crate) async fn run(context: Arc<Context>, parents: Parents, supervisor: Supervisor) {
    let (shared, controller) = driver::new::<ConsumerGroup>(context, parents);
    let bound = bindings::of_new_exchanges(shared.clone(), |g: &ConsumerGroup| &g.spec.bindings[..]);
    Box::pin(driver::run(shared, controller.reconcile_on(bound), supervisor)).await;
}

impl Kind for ConsumerGroup {
    type State = Memories;

    const LABEL: &'static str = "consumergroup";
    const FINALIZER: &'static str = "tidemill.dev/consumergroup";
    const CONCURRENCY: u16 = 128;

    fn needs_finalizer(&self) -> Option<bool> {
        let is_protected = self.spec.deletion_protection == Some(true);
        (!self.spec.paused)
            .then_some(self.spec.deletion_policy == GroupDeletionPolicy::Delete && !is_protected)
    }

    fn apply<'a>(
        &'a self,
        shared: &'a Shared,
        report: &'a mut Report<ConsumerGroupStatus>,
    ) -> BoxFuture<'a, Result<Verdict, Failure>> {
        Box::pin(pass::apply(self, shared, report))
    }

    fn delete<'a>(&'a self, shared: &'a Shared, cluster: &'a Cluster) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move { Failure::unless_done(finalize::delete(self, shared, cluster).await) })
    }

    fn complete_status(&self, status: &mut ConsumerGroupStatus) {
        status.group_name = Some(self.group_name().to_owned());
        status.bindings = bindings::status(status.bindings, &self.spec.bindings, None);
    }
}
