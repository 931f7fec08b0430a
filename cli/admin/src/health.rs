//! `tidemill cluster health`.

use std::{pin::pin, time::Duration};

use futures::future::{Either, select};
use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::{CliError, Exit},
    global::Global,
    table::{self, Output},
};
use tidemill_client::{Client, Connection, ErrorCode, v1};
use tidemill_types::text::escape;

/// The reason of the problems that make no request fail yet.
const REDUCED_REDUNDANCY: &str = "ReducedRedundancy";
const ISOLATED: &str = "BrokerIsolated";
/// How long the status may take after a broker has reported that the quorum does not respond. It covers an election.
const STATUS_GRACE: Duration = Duration::from_secs(3);
/// An isolated broker first waits 2.5 seconds for the quorum and the other brokers.
const ISOLATED_TIMEOUT: Duration = Duration::from_secs(4);
/// At most this many brokers without a session are asked whether they are isolated.
const MAX_ABSENT: usize = 32;
/// Every failover and many closed ledgers need a short repair. Older versions measure its age in steps of 10 seconds, so
/// this means that at least 10 have passed.
const REPAIR_OVERDUE_MS: i64 = 15_000;

/// The cluster's status, and what its brokers report as failing.
pub(super) async fn ask(
    client: &Client,
) -> Result<(v1::ClusterStatusResponse, Vec<v1::HealthProblem>), CliError> {
    let admin = client.admin();
    let (status, reported) = futures::future::join(admin.cluster_status(), admin.health_problems()).await;
    let status = status?;
    match reported {
        Ok(reported) => Ok((status, reported)),
        // A cluster of an older version has only its status.
        Err(e) if e.code == Some(ErrorCode::Unsupported) => Ok((status, Vec::new())),
        Err(e) => Err(e.into()),
    }
}

/// Everything that is wrong. Unlike [`ask`], it succeeds without the quorum.
async fn check(client: &Client) -> Result<v1::DescribeHealthResponse, CliError> {
    let admin = client.admin();
    let mut status = pin!(futures::future::maybe_done(admin.cluster_status()));
    let reported = match select(admin.health(), status.as_mut()).await {
        Either::Left((reported, _)) => reported,
        Either::Right(((), reported)) => reported.await,
    };
    let (reported, warnings) = match reported {
        Ok(health) => (Some(health.problems), health.warnings),
        Err(e) if e.code == Some(ErrorCode::Unsupported) => (None, Vec::new()),
        Err(e) => return Err(e.into()),
    };
    let lacks_quorum = reported.iter().flatten().any(|problem| problem.reason == "QuorumUnavailable");
    if lacks_quorum {
        // After a timeout the status has no output.
        drop(tokio::time::timeout(STATUS_GRACE, status.as_mut()).await);
    } else {
        status.as_mut().await;
    }
    let problems = match status.take_output() {
        Some(Ok(status)) => {
            let mut problems = problems(&status, reported);
            let isolated = isolated_brokers(client, &status, &problems).await;
            problems.extend(isolated);
            problems
        }
        Some(Err(e)) if !lacks_quorum => return Err(e.into()),
        _ => reported.unwrap_or_default(),
    };
    Ok(v1::DescribeHealthResponse { problems, warnings })
}

/// Asks the brokers that have no session and are not among the `known` problems. Clients may reach one that no other broker does.
async fn isolated_brokers(
    client: &Client,
    status: &v1::ClusterStatusResponse,
    known: &[v1::HealthProblem],
) -> Vec<v1::HealthProblem> {
    let absent = status.members.iter().filter(|member| member.role == "broker" && !member.live);
    let requests = absent.filter(|broker| !known.iter().any(|problem| says_isolated(problem, broker))).map(
        |broker| async move {
            // A broker that has stopped does not respond, which is no problem.
            let health = ask_directly(client.open_connection(&broker.address).ok()?).await?;
            health.problems.into_iter().find(|problem| says_isolated(problem, broker))
        },
    );
    futures::future::join_all(requests.take(MAX_ABSENT)).await.into_iter().flatten().collect()
}

/// The report of one broker, or `None` if it does not respond.
async fn ask_directly(connection: Connection) -> Option<v1::DescribeHealthResponse> {
    let mut admin = v1::admin_client::AdminClient::new(connection);
    let request = admin.describe_health(v1::DescribeHealthRequest {});
    Some(tokio::time::timeout(ISOLATED_TIMEOUT, request).await.ok()?.ok()?.into_inner())
}

/// An isolated broker refuses clients, but still reports why.
async fn check_servers(global: &Global) -> Result<v1::DescribeHealthResponse, CliError> {
    let refusal = match connect::open(global).await {
        Ok(client) => return check(&client).await,
        Err(refusal) => refusal,
    };
    let Ok(connections) = connect::open_each(global) else { return Err(refusal) };
    let reports = futures::future::join_all(connections.into_iter().map(ask_directly)).await;
    let is_isolated =
        |report: &v1::DescribeHealthResponse| report.problems.iter().any(|p| p.reason == ISOLATED);
    reports.into_iter().flatten().find(is_isolated).ok_or(refusal)
}

fn says_isolated(problem: &v1::HealthProblem, broker: &v1::Member) -> bool {
    problem.reason == ISOLATED && problem.message.starts_with(&format!("broker {} ", broker.name))
}

fn problem(reason: &str, message: String) -> v1::HealthProblem {
    v1::HealthProblem { reason: reason.to_owned(), message, offload: false }
}

/// `reported` is `None` if the cluster's version has only a status.
fn problems(
    status: &v1::ClusterStatusResponse,
    reported: Option<Vec<v1::HealthProblem>>,
) -> Vec<v1::HealthProblem> {
    let mut problems: Vec<_> =
        reduced_redundancy(status).into_iter().map(|message| problem(REDUCED_REDUNDANCY, message)).collect();
    // The status also counts partitions that were just created. Brokers report only those that stay without an owner.
    if reported.is_none() && status.partitions_without_owner > 0 {
        problems.push(problem(
            "NoOwner",
            format!("{} partitions have no owner", status.partitions_without_owner),
        ));
    }
    let reported = reported.unwrap_or_default();
    let is_reported = reported.iter().any(|problem| problem.offload);
    let failing =
        status.offload.as_ref().filter(|offload| !tidemill_offload::StoreError::is_expected(&offload.reason));
    if let Some(offload) = failing.filter(|offload| !offload.error.is_empty() && !is_reported) {
        let message = format!("the bucket is failing: {}", offload.error.replace('\n', " "));
        problems.push(problem(&offload.reason, message));
    }
    problems.extend(reported);
    problems
}

fn reduced_redundancy(status: &v1::ClusterStatusResponse) -> Vec<String> {
    let mut messages = Vec::new();
    for voter in status.quorum.iter().filter(|m| m.voter && !m.reachable) {
        messages.push(format!("quorum member {} is unreachable", voter.address));
    }
    for bookie in status.members.iter().filter(|m| m.role == "bookie") {
        match (bookie.state.as_str(), bookie.live) {
            // The replicas of a lost bookie show as under-replicated ledgers until they are repaired.
            ("lost" | "retired", _) | ("rw" | "draining", true) => {}
            (_, false) => messages.push(format!("bookie {} is down", bookie.name)),
            ("ro", true) => messages.push(format!("bookie {} is read-only", bookie.name)),
            (state, true) => messages.push(format!("bookie {} is in state {state}", bookie.name)),
        }
    }
    match under_replicated(status) {
        0 => {}
        ledgers => messages.push(format!("{ledgers} ledgers are under-replicated")),
    }
    if let Some(repair) = status.repair.as_ref().filter(|repair| repair.divergent > 0) {
        messages.push(format!("the replicas of {} ledgers differ", repair.divergent));
    }
    messages
}

/// How long the oldest repair has waited. Older versions report only when it began.
pub(crate) fn repair_age_ms(status: &v1::ClusterStatusResponse, repair: &v1::RepairStatus) -> i64 {
    let waiting_ms = repair.waiting_ms.and_then(|ms| i64::try_from(ms).ok());
    waiting_ms.unwrap_or(status.quorum_time_ms.saturating_sub(repair.oldest_ms))
}

/// The number of ledgers that lack replicas, once the oldest repair is overdue.
fn under_replicated(status: &v1::ClusterStatusResponse) -> u64 {
    let is_overdue =
        |repair: &&v1::RepairStatus| repair.ledgers > 0 && repair_age_ms(status, repair) >= REPAIR_OVERDUE_MS;
    let Some(repair) = status.repair.as_ref().filter(is_overdue) else { return 0 };
    let has = |state: &str| status.members.iter().any(|m| m.role == "bookie" && m.state == state);
    // The repairs of a drain move replicas that still exist.
    if has("draining") && !has("lost") { status.under_replicated } else { repair.ledgers }
}

pub(super) fn health(global: &Global, form: Output) -> Result<(), CliError> {
    connect::run_without_client(global, async move {
        let v1::DescribeHealthResponse { problems, warnings } = check_servers(global).await?;
        let verdict = if problems.is_empty() { "healthy" } else { "unhealthy" };
        let line =
            |prefix, p: &v1::HealthProblem| format!("  {prefix}{}: {}\n", p.reason, escape(&p.message));
        let text: String = problems
            .iter()
            .map(|p| line("", p))
            .chain(warnings.iter().map(|w| line("warning: ", w)))
            .collect();
        let detail = |p: &v1::HealthProblem| json!({ "reason": p.reason, "message": p.message });
        let value = json!({
            "healthy": problems.is_empty(),
            "problems": problems.iter().map(|p| &p.message).collect::<Vec<_>>(),
            "details": problems.iter().map(detail).collect::<Vec<_>>(),
            "warnings": warnings.iter().map(detail).collect::<Vec<_>>(),
        });
        table::object(form, verdict, &format!("{verdict}\n{text}"), &value)?;
        if problems.is_empty() { Ok(()) } else { Err(CliError::quiet(Exit::Failed)) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(status: &v1::ClusterStatusResponse, reported: Option<Vec<v1::HealthProblem>>) -> Vec<String> {
        problems(status, reported).into_iter().map(|problem| problem.message).collect()
    }

    #[test]
    fn the_brokers_reports_are_problems_and_a_failing_bucket_is_named_once() {
        let offload = v1::OffloadStatus { error: "denied".into(), ..v1::OffloadStatus::default() };
        let status = v1::ClusterStatusResponse { offload: Some(offload), ..Default::default() };
        let reported = |message: &str, offload| {
            Some(vec![v1::HealthProblem { message: message.into(), offload, ..Default::default() }])
        };
        assert_eq!(
            messages(&status, reported("partition t/0 cannot be read", false)),
            ["the bucket is failing: denied", "partition t/0 cannot be read"]
        );
        let bucket = "broker b cannot use the bucket: denied";
        assert_eq!(messages(&status, reported(bucket, true)), [bucket]);
    }

    #[test]
    fn the_count_of_partitions_without_an_owner_is_used_only_if_brokers_cannot_report() {
        let status = v1::ClusterStatusResponse { partitions_without_owner: 2, ..Default::default() };
        assert_eq!(messages(&status, Some(Vec::new())), [""; 0]);
        assert_eq!(messages(&status, None), ["2 partitions have no owner"]);
    }

    #[test]
    fn a_repair_counts_after_two_steps_of_the_quorums_clock_unless_it_belongs_to_a_drain() {
        let count = |quorum_time_ms, states: &[&str]| {
            let bookie = |state: &&str| v1::Member {
                role: "bookie".into(),
                state: (*state).into(),
                ..Default::default()
            };
            under_replicated(&v1::ClusterStatusResponse {
                members: states.iter().map(bookie).collect(),
                repair: Some(v1::RepairStatus { ledgers: 3, oldest_ms: 100_000, ..Default::default() }),
                quorum_time_ms,
                ..Default::default()
            })
        };
        assert_eq!([count(110_050, &["lost"]), count(119_950, &["lost"])], [0, 3]);
        assert_eq!([count(200_000, &["draining"]), count(200_000, &["draining", "lost"])], [0, 3]);
    }
}
