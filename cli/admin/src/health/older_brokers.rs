//! What brokers before 0.6.0 cannot report, derived from the cluster's status. Newer brokers evaluate all of it themselves.

use tidemill_client::v1;

use super::repair_age_ms;

const REDUCED_REDUNDANCY: &str = "ReducedRedundancy";
/// Every failover and many closed ledgers need a short repair. Older versions measure its age in steps of 10 seconds, so
/// this means that at least 10 have passed.
const REPAIR_OVERDUE_MS: i64 = 15_000;

fn problem(reason: &str, message: String) -> v1::HealthProblem {
    v1::HealthProblem { reason: reason.to_owned(), message, ..Default::default() }
}

/// `reported` is `None` if the cluster's version has only a status.
pub(super) fn problems(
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

/// The number of ledgers that lack replicas.
fn under_replicated(status: &v1::ClusterStatusResponse) -> u64 {
    let has = |state: &str| status.members.iter().any(|m| m.role == "bookie" && m.state == state);
    let is_overdue =
        |repair: &&v1::RepairStatus| repair.ledgers > 0 && repair_age_ms(status, repair) >= REPAIR_OVERDUE_MS;
    let Some(repair) = status.repair.as_ref().filter(is_overdue) else {
        // A lost bookie's replicas count at once.
        return status
            .members
            .iter()
            .filter(|m| m.role == "bookie" && m.state == "lost")
            .map(|m| m.load)
            .sum();
    };
    // The repairs of a drain move replicas that still exist.
    if has("draining") && !has("lost") { status.under_replicated } else { repair.ledgers }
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
