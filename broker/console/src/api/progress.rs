//! The failures and stalls of applications.

use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{HandlerFailures, NamedWorker, PartitionWork, QueueInfo, StuckApplication, WorkReport},
};

use super::{Call, PAGE};

pub(super) fn failures(failures: Option<&HandlerFailures>) -> Value {
    failures
        .map_or(Value::Null, |f| json!({ "count": f.count, "lastError": f.last_error, "lastMs": f.last_ms }))
}

pub(super) fn work(queue: &QueueInfo, report: &WorkReport) -> Value {
    let worker = |w: &NamedWorker| json!({ "name": w.name, "failures": failures(w.failures.as_ref()) });
    let partition = |p: &PartitionWork| {
        json!({
            "topic": p.topic,
            "partition": p.partition,
            "stalledMs": p.stalled_ms,
            "offset": p.worst_message.as_ref().map(|worst| worst.0),
            "position": p.worst_message.as_ref().and_then(|worst| queue.position_of(&p.topic, p.partition, worst.0)),
            "failures": failures(p.worst_message.as_ref().map(|worst| &worst.1)),
        })
    };
    json!({
        "failures": failures(report.failures.as_ref()),
        "workers": report.workers.iter().map(worker).collect::<Vec<_>>(),
        "partitions": report.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}

/// The first page of them, and their number.
pub(super) fn stuck(all: &[StuckApplication]) -> Value {
    let row = |s: &StuckApplication| json!({ "name": s.name, "isQueue": s.is_queue, "stalledMs": s.stalled_ms, "failures": s.failures });
    json!({ "rows": all.iter().take(PAGE).map(row).collect::<Vec<_>>(), "total": all.len() })
}

/// Whether the lists and the overview call this group or queue stuck.
pub(super) async fn is_listed_as_stuck(call: &Call<'_>, name: &str) -> Result<bool, RequestError> {
    let (all, _) = call.broker.statistics().stuck_applications(&call.ctx).await?;
    Ok(is_stuck(&all, name))
}

pub(super) fn is_stuck(all: &[StuckApplication], name: &str) -> bool {
    all.iter().any(|stuck| stuck.name == name)
}
