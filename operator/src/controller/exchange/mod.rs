//! The controller of Exchanges.
//!
//! ```text
//! reconcile   the order of the steps
//! stored      the exchange in the Cluster
//! sweep       claims on exchanges and bindings whose object is gone
//! ```

mod reconcile;
mod stored;
mod sweep;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_crd::{Cluster, Exchange, ExchangeStatus, Verdict, exchange::ExchangeDeletionPolicy};
use tidemill_runtime::Supervisor;

use super::{
    Failure, Parents, bindings,
    driver::{self, Kind, Report},
};
use crate::context::Context;

type Shared = driver::Shared<Exchange>;

/// Runs until `supervisor` stops.
pub(crate) async fn run(context: Arc<Context>, parents: Parents, supervisor: Supervisor) {
    let (shared, controller) = driver::new::<Exchange>(context, parents);
    supervisor.spawn_until_stop("routing claims", sweep::run(shared.clone()));
    let bound = bindings::of_new_exchanges(shared.clone(), |x: &Exchange| &x.spec.bindings[..]);
    Box::pin(driver::run(shared, controller.reconcile_on(bound), supervisor)).await;
}

impl Kind for Exchange {
    type State = ();

    const LABEL: &'static str = "exchange";
    const FINALIZER: &'static str = "tidemill.dev/exchange";
    const CONCURRENCY: u16 = 32;

    fn needs_finalizer(&self) -> Option<bool> {
        (!self.spec.paused).then_some(self.spec.deletion_policy == ExchangeDeletionPolicy::Delete)
    }

    fn apply<'a>(
        &'a self,
        shared: &'a Shared,
        report: &'a mut Report<ExchangeStatus>,
    ) -> BoxFuture<'a, Result<Verdict, Failure>> {
        Box::pin(reconcile::apply(self, shared, report))
    }

    fn delete<'a>(&'a self, shared: &'a Shared, cluster: &'a Cluster) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            // A paused object keeps its finalizer after its policy has changed.
            if self.spec.deletion_policy == ExchangeDeletionPolicy::Delete {
                Box::pin(stored::delete(&shared.context, cluster, self)).await?;
            }
            Ok(())
        })
    }

    fn complete_status(&self, status: &mut ExchangeStatus) {
        status.exchange_name = Some(self.exchange_name().to_owned());
        status.bindings = bindings::status(status.bindings, &self.spec.bindings, None);
    }
}
