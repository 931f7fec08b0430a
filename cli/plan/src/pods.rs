//! Renders a Cluster's StatefulSets before and after the change, as the operator does, and compares their pods.

use std::ops::Range;

use serde_json::Value;
use tidemill_crd::{
    Cluster, ClusterSpec,
    cluster::UpdateStrategy,
    names::{ANNOTATION_INPUTS, Names, Role},
    render::{self, Jobs, RenderError, Wishes},
    stage::Protection,
};

use super::{
    finding::{Effect, Findings},
    objects::Item,
};

/// The operator's own settings are the same on both sides, so any value does.
const REPOSITORY: &str = "tidemill";
const DOMAIN: &str = "cluster.local";
const ARCHITECTURE: &str = "amd64";

/// A rendered StatefulSet.
struct Set(Value);

impl Set {
    fn name(&self) -> &str {
        self.0["metadata"]["name"].as_str().unwrap_or_default()
    }

    fn replicas(&self) -> i32 {
        self.0["spec"]["replicas"].as_i64().and_then(|count| i32::try_from(count).ok()).unwrap_or(0)
    }

    fn pods(&self, ordinals: Range<i32>) -> impl Iterator<Item = String> {
        ordinals.map(move |ordinal| Names::pod(self.name(), ordinal))
    }

    /// The operator keeps a template while its inputs are the same.
    fn restarts_after(&self, old: &Self) -> bool {
        let inputs = |set: &Self| set.0["metadata"]["annotations"][ANNOTATION_INPUTS].clone();
        inputs(self) != inputs(old) && self.0["spec"]["template"] != old.0["spec"]["template"]
    }
}

/// What the operator decides besides the spec. What the spec leaves open stays as it was `before`.
fn desired_state(spec: &ClusterSpec, before: Option<&Wishes>) -> Wishes {
    let default_image = format!("{REPOSITORY}:{}", env!("CARGO_PKG_VERSION"));
    let image = spec.named_image(REPOSITORY).or_else(|| before.map(|before| before.image.clone()));
    let image = image.unwrap_or(default_image);
    let default_architectures = match before {
        Some(before) => before.default_architectures.clone(),
        None => spec.image.is_none().then(|| ARCHITECTURE.to_owned()).into_iter().collect(),
    };
    Wishes {
        image,
        metas: spec.meta.replicas,
        pools: spec.bookie_pools.iter().map(|pool| (pool.clone(), pool.replicas)).collect(),
        protection: Protection::goal(spec),
        default_architectures,
        // The rest does not affect pod templates.
        ..Wishes::default()
    }
}

fn names_of(item: &Item<Cluster>) -> Names {
    Names::new(&item.origin.id.namespace, &item.origin.id.name, DOMAIN)
}

/// The StatefulSets in the order of a rolling update: the quorum, the bookies, the brokers.
fn sets(item: &Item<Cluster>, desired: &Wishes) -> Result<Vec<Set>, RenderError> {
    let cluster = &item.object;
    let names = names_of(item);
    if let Some(backups) = &cluster.spec.backups {
        Jobs { cluster, names: &names, wishes: desired }.schedule(backups, false)?;
    }
    let children = render::children(cluster, &names, desired)?;
    Ok(children.into_iter().filter(|child| child["kind"] == "StatefulSet").map(Set).collect())
}

/// The sets of a Cluster in the base. Its numbers were never validated, so an invalid one is not rendered.
fn sets_in_base(item: &Item<Cluster>, desired: &Wishes) -> Result<Vec<Set>, String> {
    const MAX_REPLICAS: i32 = 10_000;
    let counts = desired.pools.iter().map(|(_, replicas)| *replicas);
    if counts.chain([desired.metas, item.object.spec.brokers.replicas]).any(|count| count > MAX_REPLICAS) {
        return Err(format!("it has more than {MAX_REPLICAS} replicas"));
    }
    sets(item, desired).map_err(|error| error.to_string())
}

/// The pods of a Cluster in the base. An invalid one has none that are known.
pub(super) fn all(item: &Item<Cluster>) -> Vec<String> {
    let sets = sets_in_base(item, &desired_state(&item.object.spec, None)).unwrap_or_default();
    sets.iter().flat_map(|set| set.pods(0..set.replicas())).collect()
}

pub(super) fn plan(old: Option<&Item<Cluster>>, new: &Item<Cluster>, findings: &mut Findings) {
    let before = old.map(|old| desired_state(&old.object.spec, None));
    let after = desired_state(&new.object.spec, before.as_ref());
    let Some(new_sets) = findings.unless_invalid(&new.origin, sets(new, &after)) else { return };
    let old_sets = match old.zip(before.as_ref()).map(|(old, before)| sets_in_base(old, before)).transpose() {
        Ok(sets) => sets.unwrap_or_default(),
        Err(why) => {
            let message = format!("it is invalid in the base, so its pods may restart: {why}");
            findings.add(&new.origin, Effect::NotChecked, message);
            return;
        }
    };
    let mut restarted = Vec::new();
    let mut added = Vec::new();
    for set in &new_sets {
        let old_set = old_sets.iter().find(|old_set| old_set.name() == set.name());
        let existing = old_set.map_or(0, Set::replicas);
        if old_set.is_some_and(|old_set| set.restarts_after(old_set)) {
            restarted.extend(set.pods(0..existing.min(set.replicas())));
        }
        added.extend(set.pods(existing..set.replicas()));
    }
    if let Some((old, before)) = old.zip(before.as_ref()).filter(|_| !restarted.is_empty()) {
        let finding =
            findings.add(&new.origin, Effect::PodsRestart, "these pods restart in a rolling update");
        finding.pods = restarted;
        finding.detail(conditions(&old.object.spec, &new.object.spec, before, &after));
    }
    if !added.is_empty() {
        findings.add(&new.origin, Effect::PodsAdded, "these pods are added").pods = added;
    }
    report_removed(new, &old_sets, &new_sets, findings);
}

fn report_removed(new: &Item<Cluster>, old_sets: &[Set], new_sets: &[Set], findings: &mut Findings) {
    let brokers = names_of(new).set(Role::Broker, None);
    for set in old_sets {
        let remaining = new_sets.iter().find(|new_set| new_set.name() == set.name()).map_or(0, Set::replicas);
        let message = if set.name() != brokers {
            "these bookies are removed with their volumes, once other bookies hold all their replicas"
        } else if remaining == 0 {
            "these brokers stop"
        } else {
            "these brokers hand their partitions over and stop"
        };
        if remaining < set.replicas() {
            let pods = set.pods(remaining..set.replicas()).collect();
            findings.add(&new.origin, Effect::PodsRemoved, message).pods = pods;
        }
    }
}

/// What else is worth knowing about a rolling update.
fn conditions(old: &ClusterSpec, new: &ClusterSpec, before: &Wishes, after: &Wishes) -> Vec<&'static str> {
    let changes_image = before.image != after.image;
    let was_unnamed = old.named_image(REPOSITORY).is_none();
    [
        (
            new.updates.strategy == UpdateStrategy::Approve,
            "It starts once spec.updates.approvedPlan matches status.plan.hash.",
        ),
        (!new.updates.windows.is_empty(), "It runs only during a maintenance window."),
        (changes_image && was_unnamed, "The base names no version, so the pods may run this image already."),
    ]
    .into_iter()
    .filter_map(|(applies, line)| applies.then_some(line))
    .collect()
}
