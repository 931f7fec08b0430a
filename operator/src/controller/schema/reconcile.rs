//! One reconcile of a Schema.

use std::time::Duration;

use kube::runtime::reflector::ObjectRef;
use tidemill_crd::{
    Outcome, Reason, Schema, SchemaStatus, Verdict,
    plan::{Declares, latest_condition, resolve_references, schema_blocked},
    schema::ReferenceStatus,
};

use super::{
    Shared,
    stored::{self, Accepted},
};
use crate::controller::{Failure, driver::Report, parent};

/// While a Schema waits, each reconcile can make a broker parse its definition.
const WAITING: Duration = Duration::from_secs(5);
/// A subject that is being taken over is unclaimed until the next reconcile.
const ADOPTING: Duration = Duration::from_millis(100);

/// The version in the status stays until another definition is accepted.
pub(super) async fn apply(
    schema: &Schema,
    shared: &Shared,
    report: &mut Report<SchemaStatus>,
) -> Result<Verdict, Failure> {
    let Accepted { verdict, version, references, is_latest } = match register(schema, shared, report).await {
        Ok(accepted) => accepted,
        Err(verdict) => {
            if verdict.outcome == Outcome::Working && !verdict.is(Reason::WaitingForCluster) {
                report.requeue = report.requeue.or(Some(WAITING));
            }
            return Ok(verdict);
        }
    };
    report.status.id = Some(version.id);
    report.status.version = Some(version.version);
    report.status.references = references
        .into_iter()
        .map(|r| ReferenceStatus { name: r.name, subject: r.subject, version: r.version })
        .collect();
    report.conditions.push(latest_condition(is_latest));
    if verdict.outcome == Outcome::Working {
        report.requeue = Some(ADOPTING);
    }
    Ok(verdict)
}

async fn register(
    schema: &Schema,
    shared: &Shared,
    report: &mut Report<SchemaStatus>,
) -> Result<Accepted, Verdict> {
    let (cluster, gate) = shared.parents.lookup(schema, &schema.needs());
    if let Some(verdict) = schema_blocked(schema, &gate) {
        return Err(verdict);
    }
    let cluster = cluster.ok_or_else(parent::missing)?;
    let (namespace, _) = schema.object_key();
    let resolved =
        resolve_references(schema, &|name| shared.objects.get(&ObjectRef::new(name).within(namespace)))?;
    Box::pin(stored::apply(shared, &cluster, schema, resolved, report)).await
}
