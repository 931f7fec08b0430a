//! `tidemill cluster health`.

use serde_json::json;
use tidemill_cli_common::{
    connect::{self, failed},
    error::{CliError, Exit},
    global::Global,
    table::{self, Output},
};
use tidemill_client::v1;

fn problems(status: &v1::ClusterStatusResponse) -> Vec<String> {
    let mut problems = Vec::new();
    for voter in status.quorum.iter().filter(|m| m.voter && !m.reachable) {
        problems.push(format!("quorum member {} is unreachable", voter.address));
    }
    for bookie in status.members.iter().filter(|m| m.role == "bookie") {
        match (bookie.state.as_str(), bookie.live) {
            // The replicas of a lost bookie show as under-replicated ledgers until they are repaired.
            ("lost" | "retired", _) | ("rw" | "draining", true) => {}
            (_, false) => problems.push(format!("bookie {} is down", bookie.name)),
            ("ro", true) => problems.push(format!("bookie {} is read-only", bookie.name)),
            (state, true) => problems.push(format!("bookie {} is in state {state}", bookie.name)),
        }
    }
    if status.partitions_without_owner > 0 {
        problems.push(format!("{} partitions have no owner", status.partitions_without_owner));
    }
    if status.under_replicated > 0 {
        problems.push(format!("{} ledgers are under-replicated", status.under_replicated));
    }
    if let Some(offload) = status.offload.as_ref().filter(|offload| !offload.error.is_empty()) {
        problems.push(format!("the bucket is failing: {}", offload.error.replace('\n', " ")));
    }
    problems
}

pub(super) fn health(global: &Global, form: Output) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        let problems = problems(&client.admin().cluster_status().await.map_err(|e| failed(&e))?);
        let verdict = if problems.is_empty() { "healthy" } else { "unhealthy" };
        let text: String = problems.iter().map(|problem| format!("  {problem}\n")).collect();
        let value = json!({ "healthy": problems.is_empty(), "problems": problems });
        table::object(form, verdict, &format!("{verdict}\n{text}"), &value)?;
        if problems.is_empty() { Ok(()) } else { Err(CliError::quiet(Exit::Failed)) }
    })
}
