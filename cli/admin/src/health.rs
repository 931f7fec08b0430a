//! `tidemill cluster health`.

use serde_json::json;
use tidemill_cli_common::{
    connect::{self, failed},
    error::{CliError, Exit},
    global::Global,
    table::{self, Output},
};
use tidemill_client::{Client, ErrorCode, v1};

/// The cluster's status, and what its brokers report as failing.
pub(super) async fn ask(
    client: &Client,
) -> Result<(v1::ClusterStatusResponse, Vec<v1::HealthProblem>), CliError> {
    let admin = client.admin();
    let (status, reported) = futures::future::join(admin.cluster_status(), admin.health_problems()).await;
    let status = status.map_err(|e| failed(&e))?;
    match reported {
        Ok(reported) => Ok((status, reported)),
        // A cluster of an older version has only its status.
        Err(e) if e.code == Some(ErrorCode::Unsupported) => Ok((status, Vec::new())),
        Err(e) => Err(failed(&e)),
    }
}

fn problems(status: &v1::ClusterStatusResponse, reported: &[v1::HealthProblem]) -> Vec<String> {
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
    if let Some(repair) = status.repair.as_ref().filter(|repair| repair.divergent > 0) {
        problems.push(format!("the replicas of {} ledgers differ", repair.divergent));
    }
    let is_reported = reported.iter().any(|problem| problem.offload);
    if let Some(offload) = status.offload.as_ref().filter(|offload| !offload.error.is_empty() && !is_reported)
    {
        problems.push(format!("the bucket is failing: {}", offload.error.replace('\n', " ")));
    }
    problems.extend(reported.iter().map(|problem| problem.message.clone()));
    problems
}

pub(super) fn health(global: &Global, form: Output) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        let (status, reported) = ask(&client).await?;
        let problems = problems(&status, &reported);
        let verdict = if problems.is_empty() { "healthy" } else { "unhealthy" };
        let text: String = problems.iter().map(|problem| format!("  {problem}\n")).collect();
        let value = json!({ "healthy": problems.is_empty(), "problems": problems });
        table::object(form, verdict, &format!("{verdict}\n{text}"), &value)?;
        if problems.is_empty() { Ok(()) } else { Err(CliError::quiet(Exit::Failed)) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_brokers_reports_are_problems_and_a_failing_bucket_is_named_once() {
        let offload = v1::OffloadStatus { error: "denied".into(), ..v1::OffloadStatus::default() };
        let status = v1::ClusterStatusResponse { offload: Some(offload), ..Default::default() };
        let reported = |message: &str, offload| v1::HealthProblem {
            message: message.into(),
            offload,
            ..Default::default()
        };
        assert_eq!(
            problems(&status, &[reported("partition t/0 cannot be read", false)]),
            ["the bucket is failing: denied", "partition t/0 cannot be read"]
        );
        let bucket = "broker b cannot use the bucket: denied";
        assert_eq!(problems(&status, &[reported(bucket, true)]), [bucket]);
    }
}
