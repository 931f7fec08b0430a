//! Finds the queues and streams from which a change of the Cluster's policies removes messages.

use std::sync::Arc;

use tidemill_cli_common::error::CliError;
use tidemill_client::{PolicyChange, v1};
use tidemill_crd::plan::plan_policies;
use tidemill_queue::{
    Options, keys,
    policy::{queue_type, with_policy},
};
use tidemill_routing::policy::{VirtualHosts, changed_host};
use tidemill_types::{
    Settings,
    policy::{HostChange, QueueType, Target, max_age_ms},
    setting::is_lower,
};

use super::{
    Comparison,
    counts::{Measure, Part},
    observation::{Observations, Role},
};
use crate::finding::Effect;

pub(super) async fn compare(comparison: &Comparison<'_>, seen: &mut Observations) -> Result<(), CliError> {
    let [old, Some(new)] = comparison.clusters() else { return Ok(()) };
    let old = old.map_or(&serde_json::Value::Null, |old| &old.spec["virtualHosts"]);
    if *old == new.spec["virtualHosts"] || comparison.refused.contains(&new.origin.id) {
        return Ok(());
    }
    let stored = comparison.client.exchanges().policies().await?;
    let changes = plan_policies(&new.object.spec.virtual_hosts, &new.origin.id.owner(), &stored)
        .map_err(|why| CliError::usage("plan the policies", why))?;
    let mut policies = stored.policies.clone();
    for change in changes {
        if let PolicyChange::Set(policy) | PolicyChange::Delete(policy) = &change {
            policies.retain(|other| {
                (&other.virtual_host, other.operator_policy, &other.name)
                    != (&policy.virtual_host, policy.operator_policy, &policy.name)
            });
        }
        if let PolicyChange::Set(policy) = change {
            policies.push(policy);
        }
    }
    let sides = [hosts(stored.policies)?, hosts(policies)?];
    let measures: Vec<Measure> =
        comparison.state.queues.values().filter_map(|queue| loss(comparison, queue, &sides)).collect();
    if !measures.is_empty() {
        let message = "its policies can remove messages from these queues and streams".to_owned();
        seen.add(&new.origin, Effect::RecordsDeleted, Role::Separate(message)).measures = measures;
    }
    Ok(())
}

fn hosts(policies: Vec<v1::Policy>) -> Result<VirtualHosts, CliError> {
    let mut hosts = VirtualHosts::default();
    for policy in policies {
        let what = format!("read policy {}", policy.name);
        let change = HostChange::try_from(policy).map_err(|error| CliError::internal(&what, error))?;
        let (record, _) = changed_host(hosts.get(&change.host).map(AsRef::as_ref), &change)
            .map_err(|error| CliError::internal(&what, error))?;
        hosts.set(&change.host, record.map(Arc::new));
    }
    Ok(hosts)
}

/// What a queue can lose between the two sets of policies.
fn loss(comparison: &Comparison<'_>, queue: &v1::Queue, sides: &[VirtualHosts; 2]) -> Option<Measure> {
    let own: Settings = queue.settings.iter().collect();
    // Policies do not apply to a queue on other topics.
    if own.get(keys::TOPICS).is_some_and(|topics| topics != queue.name) {
        return None;
    }
    let kind = queue_type(&own);
    let resolved = sides.each_ref().map(|hosts| hosts.resolve(&queue.name, &own, Target::Queue(kind)));
    if kind == QueueType::Stream {
        let [old, new] = resolved.map(|found| found.applied().definition.get("max-age").and_then(max_age_ms));
        let part = Part::Beyond { age_ms: new.and_then(|ms| i64::try_from(ms).ok()), bytes: None };
        let topic = comparison.state.topics.topics.get(&queue.name)?;
        return is_lower(new, old).then(|| Measure::topic(topic, part));
    }
    let [old, new] = resolved.map(|found| {
        Options::stored(&with_policy(&own, &found.applied().definition, &found.namespace, None))
    });
    (!tidemill_queue::deletions(&queue.name, &old, &new).is_empty())
        .then(|| Measure::Queue(queue.name.clone()))
}
