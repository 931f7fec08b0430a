//! One reconcile of an Exchange.

use tidemill_crd::{
    Exchange, ExchangeStatus, Verdict,
    plan::{exchange_blocked, exchange_ready},
};

use super::{Shared, stored};
use crate::controller::{Failure, bindings, driver::Report, parent};

pub(super) async fn apply(
    exchange: &Exchange,
    shared: &Shared,
    report: &mut Report<ExchangeStatus>,
) -> Result<Verdict, Failure> {
    let (cluster, gate) = shared.parents.lookup(exchange, &exchange.needs());
    if let Some(verdict) = exchange_blocked(exchange, &gate) {
        return Ok(verdict);
    }
    let cluster = cluster.ok_or_else(parent::missing)?;
    Box::pin(stored::apply(shared, &cluster, exchange, report)).await?;
    let recorded = report.status.bindings;
    let owner = bindings::Owner::new(exchange, exchange.desired_bindings(), recorded);
    let count = bindings::reconcile(&shared.context, &cluster, owner).await?;
    report.status.bindings = bindings::status(recorded, &exchange.spec.bindings, Some(count));
    if count > 0 {
        report.requeue = Some(bindings::RESYNC);
    }
    Ok(exchange_ready(exchange))
}
