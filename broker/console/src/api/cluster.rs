//! The overview: members, health, traffic and transactions.

use std::time::Duration;

use serde_json::{Value, json};
use tidemill_broker_core::api::{HealthReason, HealthReport, Problem, Severity};
use tidemill_proto::v1::ClusterStatusResponse;

use super::{Call, PAGE, Reply, progress, render};

/// How long the status may take after a broker has reported that the quorum does not respond.
const STATUS_GRACE: Duration = Duration::from_secs(2);

fn health(report: &HealthReport) -> Value {
    let finding =
        |p: &Problem| json!({ "reason": p.reason.name(), "message": p.message, "runbook": p.runbook() });
    json!({
        "problems": report.problems().map(finding).collect::<Vec<_>>(),
        "warnings": report.of(Severity::Warning).map(finding).collect::<Vec<_>>(),
    })
}

/// Without the quorum, it has only the health.
pub(super) async fn status(call: &Call<'_>) -> Reply {
    let (report, (stuck, missing)) = futures::future::try_join(
        call.broker.diagnostics().health(&call.ctx),
        call.broker.statistics().stuck_applications(&call.ctx),
    )
    .await?;
    let status = if report.has(HealthReason::QuorumUnavailable) {
        // The broker that lacks the quorum may be another one.
        let ctx = call.ctx.with_deadline(call.ctx.deadline.at_most(STATUS_GRACE));
        let Ok(status) = call.broker.admin().cluster_status(&ctx).await else {
            return Ok(json!({ "health": health(&report) }));
        };
        status
    } else {
        call.broker.admin().cluster_status(&call.ctx).await?
    };
    let offload = call.broker.offload().offload_status(&call.ctx)?;
    let mut reply = render::message(&ClusterStatusResponse { offload, ..status })?;
    reply["health"] = health(&report);
    reply["missing"] = render::rows(&missing)?;
    reply["stuck"] = progress::stuck(&stuck);
    Ok(reply)
}

/// The disk space of the bookies that respond, by id. It is separate from the status, which must not wait for a frozen bookie.
pub(super) async fn disks(call: &Call<'_>) -> Reply {
    let disks = call.broker.admin().bookie_disks(&call.ctx).await?;
    let entries = disks.into_iter().map(|(id, disk)| {
        (id.to_string(), json!({ "totalBytes": disk.total_bytes, "freeBytes": disk.free_bytes }))
    });
    Ok(Value::Object(entries.collect()))
}

/// The traffic of all brokers during the last `spanMs`.
pub(super) async fn traffic(call: &Call<'_>) -> Reply {
    let span = Duration::from_millis(call.number::<u64>("spanMs")?.unwrap_or(0));
    render::message(&call.broker.statistics().traffic(&call.ctx, span).await?)
}

/// The oldest transactions that have not ended.
pub(super) async fn transactions(call: &Call<'_>) -> Reply {
    let list = call.broker.transactions().list_transactions(&call.ctx).await?;
    let mut open: Vec<_> =
        list.transactions.iter().filter(|t| !t.partitions.is_empty() || !t.groups.is_empty()).collect();
    open.sort_by_key(|t| t.started_ms);
    let rows = open.iter().take(PAGE).map(|t| {
        json!({
            "id": t.id.as_str(),
            "state": format!("{:?}", t.state),
            "startedMs": t.started_ms,
            "timeoutMs": t.timeout_ms,
            "partitions": t.partitions.len(),
        })
    });
    Ok(
        json!({ "rows": rows.collect::<Vec<_>>(), "total": open.len(), "incomplete": !list.missing.is_empty() }),
    )
}
