//! The failures and stalls of applications.

use serde_json::{Value, json};
use tidemill_broker_core::{RequestError, api::StuckApplication};

use super::{Call, PAGE};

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
