//! Adds a bookie to a pool before one is drained off its node, so that the data has an empty disk in its zone to go to (rule 27).
//!
//! ```text
//! add pod N -> drain pod K -> recreate K, empty -> drain N -> remove N
//! ```
//!
//! A StatefulSet can only lose its highest ordinal, so the added bookie cannot simply stay. Its own drain has no deadline, and is put off
//! while other bookies have to leave: the empty pod K then receives the next one's data. Zone spreading counts neither the bookie that
//! leaves nor the added ones, which is what sends each empty pod to the right zone.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidemill_crd::find;

use super::{being_repaired, has_started};
use crate::{
    names::{ANNOTATION_TEMPORARY, Names, Role},
    observe::{ClaimView, PodView, SetView},
    plan::{Action, Draft, Input, rebuild, unschedulable, volumes},
    render::{Wishes, claim_of},
};

/// The most temporary bookies of a pool: one for each of the usual three zones.
const MAX_TEMPORARY: i32 = 3;
/// How long a drain waits for a new bookie that has a node, and may be pulling its image.
const START_TIMEOUT_S: u64 = 300;

/// What a pool's StatefulSet records. It is applied together with the number of pods, so an added pod never looks like a scale-in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    /// The pool's `replicas`. Pods from this ordinal on are temporary.
    regular: i32,
    /// The number of pods, including temporary ones.
    pub(super) total: i32,
    /// The UUID of the last bookie for which a successor was arranged.
    leaving: String,
    /// When that was, in seconds since 1970.
    since_s: i64,
}

struct Pool<'a> {
    input: &'a Input<'a>,
    set: &'a SetView,
    /// Its `replicas`, after automatic growth.
    regular: i32,
    record: Option<Record>,
}

impl<'a> Pool<'a> {
    /// `None` if the pool is being created, removed or scaled in. Temporary bookies then leave as part of the scale-in.
    fn of(input: &'a Input<'a>, name: Option<&str>) -> Option<Self> {
        let spec = input.cluster.spec.bookie_pools.iter().find(|pool| Some(pool.name.as_str()) == name)?;
        let set = input.observed.sets.get(&input.names.set(Role::Bookie, name))?;
        let live = input.observed.children.get(&("StatefulSet".to_owned(), set.name.clone()));
        let text = live.and_then(|live| live["metadata"]["annotations"][ANNOTATION_TEMPORARY].as_str());
        // A record that somebody has damaged counts as none, which makes its bookies subject to consent.
        let record = text.and_then(|text| serde_json::from_str::<Record>(text).ok());
        let record = record.filter(|record| record.regular <= spec.replicas);
        (record.is_some() || set.replicas <= spec.replicas).then_some(Self {
            input,
            set,
            regular: spec.replicas,
            record,
        })
    }

    fn size(&self) -> i32 {
        self.set.replicas.max(self.regular)
    }

    fn pod(&self, ordinal: i32) -> String {
        Names::pod(&self.set.name, ordinal)
    }

    fn record_for(&self, uuid: &str) -> Option<&Record> {
        self.record.as_ref().filter(|record| record.leaving == uuid)
    }

    /// Those of the first `count` pods that have no bookie yet.
    fn vacant(&self, count: i32) -> Vec<String> {
        (0..count).map(|ordinal| self.pod(ordinal)).filter(|pod| is_vacant(self.input, pod)).collect()
    }

    fn zone(&self, pod: &'a PodView) -> Option<&'a String> {
        pod.labels.get(&self.input.cluster.spec.placement.topology_key)
    }

    /// The number of bookies in each zone. One that is restarting still counts.
    fn zones(&self) -> BTreeMap<Option<&'a String>, i32> {
        let mut zones = BTreeMap::new();
        for name in (0..self.set.replicas).map(|ordinal| self.pod(ordinal)) {
            if let Some(pod) = self.input.observed.pods.get(&name).filter(|_| !is_vacant(self.input, &name)) {
                *zones.entry(self.zone(pod)).or_insert(0) += 1;
            }
        }
        zones
    }

    /// Whether the pool, and the pod's zone, would have their share of bookies without this one.
    fn can_spare(&self, pod: &str) -> bool {
        let Some(pod) = self.input.observed.pods.get(pod) else { return false };
        let zones = self.zones();
        let share = self.regular / i32::try_from(zones.len().max(1)).unwrap_or(1);
        zones.values().sum::<i32>() > self.regular
            && zones.get(&self.zone(pod)).is_some_and(|count| *count > share)
    }

    /// Whether a new record would take effect. A drain must not wait for one that is never written.
    fn can_change(&self, draft: &Draft) -> bool {
        let stalled =
            self.input.cluster.status.as_ref().and_then(|status| find(&status.conditions, "Stalled"));
        let is_refused = stalled.is_some_and(|c| c.status == "True" && c.reason != "VolumeNotExpandable");
        let is_held = draft.actions.iter().any(
            |action| matches!(action, Action::HoldSet { name } | Action::OrphanSet { name, .. } if *name == self.set.name),
        );
        !is_refused && !is_held && !self.set.deleting
    }

    /// The record with which this bookie gets a successor. It adds no pod if an empty one exists or is on its way.
    fn arrange(&self, pod: &str, uuid: &str) -> Record {
        let size = self.size();
        // Without the exemption, the added pod would shift the pool's bookies between zones for good.
        let finds_zone = unschedulable::has_exemption(self.input, self.set) || self.zones().len() <= 1;
        let adds = finds_zone
            && size - self.regular < MAX_TEMPORARY
            && self.vacant(size).is_empty()
            && !self.can_spare(pod);
        Record {
            regular: self.regular,
            total: size + i32::from(adds),
            leaving: uuid.to_owned(),
            since_s: self.input.observed.now_s,
        }
    }

    /// Whether the temporary bookie with the highest ordinal can go, now that no other has to leave.
    fn can_shrink(&self) -> bool {
        let (input, last) = (self.input, self.pod(self.size() - 1));
        let is_ready = |ordinal: i32| {
            let pod = self.pod(ordinal);
            !is_vacant(input, &pod) && input.observed.pods.get(&pod).is_some_and(|pod| pod.ready)
        };
        is_vacant(input, &last)
            || input.observed.claims.get(&claim_of(&last)).is_some_and(|claim| claim.draining)
            || ((0..self.size() - 1).all(is_ready)
                && self.can_spare(&last)
                && being_repaired(input).is_none())
    }

    /// The record that the set should have now.
    fn next_record(&self, draft: &Draft) -> Option<Record> {
        let observed = self.input.observed;
        let is_own = |pod: &str| pod.rsplit_once('-').is_some_and(|(set, _)| set == self.set.name);
        if let Some((pod, uuid)) = &draft.moves.next
            && is_own(pod)
            && self.record_for(uuid).is_none()
            && self.can_change(draft)
        {
            return Some(self.arrange(pod, uuid));
        }
        let old = self.record.clone()?;
        let is_blind = !matches!(observed.quorum, Some(Ok(_))) || rebuild::is_running(self.input);
        let total = if is_blind {
            old.total.max(self.regular)
        } else if draft.moves.leaving.iter().any(|pod| is_own(pod)) {
            old.total.max(self.size())
        } else if self.size() > self.regular {
            self.size() - i32::from(self.can_shrink())
        } else if observed.pods.values().any(|pod| is_own(&pod.name) && pod.ordinal >= self.regular) {
            self.regular
        } else {
            return None;
        };
        Some(Record { regular: self.regular, total, ..old })
    }
}

/// Whether a pod's volume has no bookie, or a retired one.
fn is_vacant(input: &Input<'_>, pod: &str) -> bool {
    let uuid = input.observed.claims.get(&claim_of(pod)).and_then(|claim| claim.uuid.as_ref());
    !has_started(input, pod) || uuid.is_some_and(|uuid| volumes::retired(input, uuid))
}

/// Whether a pool has fewer bookies than its spec, or that is unknown.
pub(super) fn is_short(input: &Input<'_>, pool: Option<&str>) -> bool {
    Pool::of(input, pool).is_none_or(|pool| pool.zones().values().sum::<i32>() < pool.regular)
}

/// Orders the bookies that have to leave: first one whose zone has a successor, then the one for which a successor was arranged.
pub(super) fn rank(input: &Input<'_>, claim: &ClaimView, uuid: &str) -> (bool, bool) {
    let pool = Pool::of(input, claim.pool.as_deref());
    pool.map_or((true, true), |pool| (!pool.can_spare(claim.pod()), pool.record_for(uuid).is_none()))
}

/// The successor that this bookie's drain still waits for. Afterwards it drains to its neighbours, and to a successor that comes late.
pub(super) fn awaited(input: &Input<'_>, claim: &ClaimView, uuid: &str, draft: &Draft) -> Option<String> {
    let pool = Pool::of(input, claim.pool.as_deref()).filter(|pool| !pool.can_spare(claim.pod()))?;
    let record = match pool.record_for(uuid) {
        Some(record) => record.clone(),
        None if pool.can_change(draft) => pool.arrange(claim.pod(), uuid),
        None => return None,
    };
    let waited_s = u64::try_from(input.observed.now_s.saturating_sub(record.since_s)).unwrap_or(0);
    let is_expected = |pod: &String| {
        let has_node = input.observed.pods.get(pod).is_some_and(|pod| pod.scheduled);
        waited_s < if has_node { START_TIMEOUT_S } else { unschedulable::PATIENCE_S }
    };
    pool.vacant(record.total)
        .into_iter()
        .find(is_expected)
        .map(|pod| format!("the new bookie {pod} to start"))
}

/// Decides how many pods each pool has beyond its spec. `pools` then adds, drains and removes them.
pub(in crate::plan) fn plan(input: &Input<'_>, draft: &mut Draft) {
    for spec in &input.cluster.spec.bookie_pools {
        let Some(pool) = Pool::of(input, Some(&spec.name)) else { continue };
        let Some(record) = pool.next_record(draft) else { continue };
        for pod in (pool.regular..pool.set.replicas).map(|ordinal| pool.pod(ordinal)) {
            if record.total == pool.set.replicas && !draft.moves.leaving.contains(&pod) {
                let waits_for =
                    "the pool's other bookies to run on nodes that stay, with one to spare in its zone";
                draft.step("RemoveBookie", &pod, Some(waits_for.to_owned()));
            }
            draft.moves.uncounted.push(pod);
        }
        draft.moves.records.insert(pool.set.name.clone(), record);
    }
}

/// Writes the records into the StatefulSets.
pub(in crate::plan) fn annotate(draft: &Draft, children: &mut [Value]) {
    for set in children.iter_mut().filter(|child| child["kind"] == "StatefulSet") {
        if let Some(record) = set["metadata"]["name"].as_str().and_then(|name| draft.moves.records.get(name))
        {
            set["metadata"]["annotations"][ANNOTATION_TEMPORARY] = json!(record).to_string().into();
        }
    }
}

/// Whether the only pods that are not ready hold nothing, and temporary bookies make up for them.
pub(in crate::plan) fn has_enough(input: &Input<'_>, wishes: &Wishes, draft: &Draft) -> bool {
    let records = &draft.moves.records;
    !records.is_empty()
        && wishes.pools.iter().all(|(pool, replicas)| {
            let set = input.names.set(Role::Bookie, Some(&pool.name));
            let is_ready = |pod: &String| input.observed.pods.get(pod).is_some_and(|pod| pod.ready);
            let pods = (0..*replicas).map(|ordinal| Names::pod(&set, ordinal));
            let away: Vec<String> = pods.filter(|pod| !is_ready(pod)).collect();
            let surplus = records.get(&set).map_or(0, |record| replicas - record.regular);
            usize::try_from(surplus).is_ok_and(|surplus| away.len() <= surplus)
                && away.iter().all(|pod| is_vacant(input, pod))
        })
}
