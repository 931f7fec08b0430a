//! The controller of Mirrors.
//!
//! ```text
//! reconcile   the order of the steps
//! stored      the mirror in the Cluster
//! report      the status and Events
//! sweep       claims on mirrors whose object is gone
//! ```

mod reconcile;
mod report;
mod stored;
mod sweep;

use std::{collections::HashMap, sync::Arc, time::Instant};

use futures::future::BoxFuture;
use kube::ResourceExt;
use parking_lot::Mutex;
use tidemill_crd::{
    Cluster, Mirror, MirrorStatus, Verdict,
    plan::{Declares, is_beside_its_cluster},
};
use tidemill_runtime::Supervisor;

use super::{
    Failure, Parents,
    driver::{self, Kind, Report},
};
use crate::context::Context;

type Shared = driver::Shared<Mirror>;

/// Runs until `supervisor` stops.
pub(crate) async fn run(context: Arc<Context>, parents: Parents, supervisor: Supervisor) {
    let (shared, controller) = driver::new::<Mirror>(context, parents);
    supervisor.spawn_until_stop("mirror claims", sweep::run(shared.clone()));
    Box::pin(driver::run(shared, controller, supervisor)).await;
}

impl Kind for Mirror {
    /// By UID, since when the Cluster has given no complete status of a Mirror.
    type State = Mutex<HashMap<String, Instant>>;

    const LABEL: &'static str = "mirror";
    /// The mirror is deleted with its object. Its topics are not.
    const FINALIZER: &'static str = "tidemill.dev/mirror";
    const CONCURRENCY: u16 = 32;

    fn needs_finalizer(&self) -> Option<bool> {
        (!self.spec.paused && is_beside_its_cluster(self, self.object_key().0)).then_some(true)
    }

    fn apply<'a>(
        &'a self,
        shared: &'a Shared,
        report: &'a mut Report<MirrorStatus>,
    ) -> BoxFuture<'a, Result<Verdict, Failure>> {
        Box::pin(async move { Ok(reconcile::apply(self, shared, report).await) })
    }

    fn delete<'a>(&'a self, shared: &'a Shared, cluster: &'a Cluster) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            if self.is_admitted(cluster) {
                Box::pin(stored::delete(&shared.context, cluster, self)).await?;
            }
            Ok(())
        })
    }

    fn changed(&self, shared: &Shared) {
        if self.is_deleted() {
            shared.state.lock().remove(&self.uid().unwrap_or_default());
        }
    }
}
