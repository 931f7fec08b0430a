//! Finds the queues of a file that would lose messages because a part of their rules is skipped.
//!
//! Queues are created before bindings and policies, so a dry run of those steps decides which ones are left out.

use std::collections::{BTreeMap, HashMap, HashSet};

use tidemill_broker_core::api::policies::Policy;

use super::{
    dead_letters::DeadLetterPaths,
    import::{Import, Plan},
    policy_set::{Refused, identity, stored_policies},
    queue_rules::{Queue, Ranking},
    report::Report,
    steps::Progress,
    withheld::has_safeguard,
};
use crate::management::{CONCURRENCY, error::Result};

/// Leaving out a queue can break the route of another, so the dry run is repeated, but at most this often.
const MAX_ROUNDS: usize = 8;

/// A queue of the file that has dead-lettering, or should have.
pub(super) struct Assessed<'a> {
    pub(super) queue: &'a Queue,
    /// What is missing of the rules that keep its messages.
    pub(super) gap: Option<String>,
    has_limit: bool,
}

/// Assesses the file's queues as they are without the `refused` policies.
pub(super) async fn assess<'a>(
    plan: &Plan<'_>,
    paths: &'a DeadLetterPaths,
    refused: &Refused,
) -> Vec<Assessed<'a>> {
    let mut by_host: BTreeMap<&str, Vec<&Policy>> = BTreeMap::new();
    for (vhost, entry) in plan.file.hosts.policies() {
        by_host.entry(vhost.name()).or_default().push(&entry.policy);
    }
    let mut assessed: Vec<Assessed<'a>> = Vec::new();
    for (host, queues) in &paths.file_queues {
        let stored = stored_policies(&plan.stored_hosts, host);
        let mut policies = by_host.remove(host.as_str()).unwrap_or_default();
        let complete = Ranking::new(&stored, policies.clone());
        let count = policies.len();
        policies.retain(|policy| !refused.contains(&identity(host, policy)));
        let is_partial = policies.len() < count;
        let actual = Ranking::new(&stored, policies);
        for chunk in queues.chunks(CONCURRENCY) {
            for queue in chunk {
                let rules = actual.rules(queue);
                let missing = if is_partial { rules.missing_safeguard(&complete) } else { None };
                let gap = missing.or_else(|| paths.gap_of_queue(&queue.vhost, &rules));
                if gap.is_some() || rules.text("dead-letter-exchange").is_some() {
                    assessed.push(Assessed { queue, gap, has_limit: rules.has_limit() });
                }
            }
            tokio::task::yield_now().await;
        }
    }
    assessed
}

fn has_safeguards(plan: &Plan<'_>) -> bool {
    let file = plan.file;
    let stored = plan.stored_hosts.iter().flat_map(|host| &host.policies).map(|record| &record.policy);
    let mut policies = file.hosts.policies().map(|(_, entry)| &entry.policy).chain(stored);
    policies.any(has_safeguard)
        || file.queues.iter().any(|entry| entry.method.arguments.get("x-dead-letter-exchange").is_some())
}

/// The new queues that must not be created, by stored name and with the reason. `progress` has the file's exchanges.
pub(super) async fn to_withhold(
    import: Import<'_>,
    plan: &Plan<'_>,
    paths: &mut DeadLetterPaths,
    progress: &Progress,
) -> Result<HashMap<String, String>> {
    let mut withheld: HashMap<String, String> = HashMap::new();
    if plan.file.queues.is_empty() || !has_safeguards(plan) {
        return Ok(withheld);
    }
    let dry_run = Import { dry_run: true, ..import };
    let mut progress = progress.clone();
    let mut new: HashSet<String> =
        Box::pin(dry_run.queues(plan.file, &withheld, &mut progress, &mut Report::default())).await?;
    for round in 1..=MAX_ROUNDS {
        if new.is_empty() {
            break;
        }
        let refused =
            Box::pin(dry_run.routes_and_policies(plan, paths, &progress, &mut Report::default())).await?;
        let mut limited = Box::pin(assess(plan, paths, &refused)).await;
        limited.retain(|one| one.has_limit && new.contains(&one.queue.vhost.queue(&one.queue.name)));
        if limited.iter().all(|one| one.gap.is_none()) {
            break;
        }
        for Assessed { queue, gap, .. } in limited {
            let unchecked = || "its dead letters may pass through queues that were not imported".to_owned();
            let Some(gap) = gap.or_else(|| (round == MAX_ROUNDS).then(unchecked)) else { continue };
            let stored = queue.vhost.queue(&queue.name);
            new.remove(&stored);
            progress.queues.remove(&stored);
            withheld.insert(stored, format!("its limit could delete messages: {gap}"));
        }
    }
    Ok(withheld)
}
