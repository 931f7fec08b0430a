//! Reports to the quorum what tenants use on this broker.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_runtime::background::Next;
use tidemill_types::{
    Epoch, PartitionId, SessionId, TopicId,
    meta::{ControlAction, MAX_BATCH},
    tenant::{TenantChange, TenantStatus},
};

use super::Tenants;
use crate::{access::RequestContext, deadline::Deadline, error::RequestError};

/// Time between two rounds. A write is counted on every broker after about two of them.
const INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one round.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A size that keeps changing is reported once it differs by one part in this many, which keeps the quorum's log short.
const PRECISION: u64 = 64;

/// The size of a partition, bytes.
#[derive(Clone, Copy)]
struct Size {
    epoch: Epoch,
    /// In the last round.
    measured: u64,
    /// What the quorum is known to have.
    reported: Option<u64>,
}

impl Size {
    fn is_due(self, now: u64) -> bool {
        self.reported
            .is_none_or(|old| now != old && (now == self.measured || now.abs_diff(old) >= old / PRECISION))
    }
}

#[derive(Default)]
struct Reporter {
    sizes: BTreeMap<PartitionId, Size>,
    /// The last report of generated queues, with its session. `None` if its outcome is unknown.
    queues: Option<(SessionId, Vec<(String, u64)>)>,
    /// Whether the quorum may have a count of generated queues from this process.
    has_counted: bool,
}

/// Runs until the broker stops. While the cluster has no tenants, it sends no requests.
pub async fn run(tenants: Arc<Tenants>) {
    let task = tenants.node.background().task("tenant usage").on_change(tenants.known.subscribe());
    task.every(INTERVAL)
        .min_pause(INTERVAL)
        .run_with((&*tenants, Reporter::default()), |(tenants, reporter)| Box::pin(reporter.round(tenants)))
        .await;
}

async fn report(tenants: &Tenants, ctx: &RequestContext, change: TenantChange) -> Result<(), RequestError> {
    tenants
        .metadata
        .control(ctx, "report what tenants use", ControlAction::ChangeTenants(change))
        .await
        .map(drop)
}

impl Reporter {
    async fn round(&mut self, tenants: &Tenants) -> Result<Next, RequestError> {
        let ctx = &RequestContext::system(Deadline::within(TIMEOUT));
        let all = tenants.all();
        if all.is_empty() {
            self.sizes.clear();
            self.queues = None;
            return Ok(Next::Idle);
        }
        let has_sizes = self.report_sizes(tenants, ctx, &all).await?;
        if self.report_queues(tenants, ctx).await? || has_sizes {
            tenants.current(ctx).await?;
        }
        Ok(Next::Interval)
    }

    /// Returns whether there was anything to report.
    async fn report_sizes(
        &mut self,
        tenants: &Tenants,
        ctx: &RequestContext,
        all: &[TenantStatus],
    ) -> Result<bool, RequestError> {
        let (mut counted, mut sizes, mut due) =
            (BTreeMap::<TopicId, bool>::new(), BTreeMap::new(), Vec::new());
        for (id, stored) in tenants.ownership.partition_sizes(ctx.deadline.at_most(TIMEOUT / 2)).await {
            let is_counted = *counted.entry(id.topic).or_insert_with(|| {
                let name = tenants.metadata.topic_name_of(id.topic);
                name.is_some_and(|name| all.iter().any(|status| status.tenant.has_topic(&name)))
            });
            let Some(log) = tenants.ownership.owned().log(id).filter(|_| is_counted) else { continue };
            let (epoch, bytes) = (log.epoch(), stored.local);
            let old = self.sizes.get(&id).copied().filter(|old| old.epoch == epoch);
            let reported = old.filter(|old| !old.is_due(bytes)).and_then(|old| old.reported);
            if reported.is_none() {
                due.push((id, epoch, bytes));
            }
            sizes.insert(id, Size { epoch, measured: bytes, reported });
        }
        self.sizes = sizes;
        for chunk in due.chunks(MAX_BATCH) {
            report(tenants, ctx, TenantChange::ReportSizes(chunk.to_vec())).await?;
            for &(id, epoch, bytes) in chunk {
                self.sizes.insert(id, Size { epoch, measured: bytes, reported: Some(bytes) });
            }
        }
        Ok(!due.is_empty())
    }

    /// Returns whether there was anything to report.
    async fn report_queues(&mut self, tenants: &Tenants, ctx: &RequestContext) -> Result<bool, RequestError> {
        let Some(session) = tenants.metadata.client().session().map(|session| session.id()) else {
            return Ok(false);
        };
        let counts: Vec<(String, u64)> = tenants.generated.lock().clone().into_iter().collect();
        self.has_counted |= !counts.is_empty();
        let current = Some((session, counts.clone()));
        if !self.has_counted || self.queues == current {
            return Ok(false);
        }
        self.queues = None;
        report(tenants, ctx, TenantChange::ReportQueues { session, counts }).await?;
        self.queues = current;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_change_is_reported_once_it_has_stopped() {
        let size = |measured, reported| Size { epoch: Epoch(1), measured, reported };
        assert!(size(0, None).is_due(0));
        assert!(!size(6_400, Some(6_400)).is_due(6_400));
        assert!(!size(6_400, Some(6_400)).is_due(6_499));
        assert!(size(6_400, Some(6_400)).is_due(6_500));
        assert!(size(6_401, Some(6_400)).is_due(6_401));
    }
}
