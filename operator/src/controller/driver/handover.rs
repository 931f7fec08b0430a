//! Carries out the handover of a claim between two objects of one kind. `tidemill_crd::plan::handover` decides.
//!
//! The cache is enough to tell that a holder is gone, because it was listed after the last leader's claims were made, and this
//! operator claims only for objects that it has cached. It also has every object that was created before a deletion that it shows.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kube::{Api, runtime::events::EventType};
use parking_lot::Mutex;
use tidemill_crd::{
    Cluster, ConditionChange, Outcome, Verdict, find,
    plan::{self, Claim, HANDOVER, Handover, HandoverObserved},
};
use tokio::time::Instant;

use super::{Kind, Report, Shared};
use crate::controller::PassError;

/// A GitOps tool prunes the old object right after it has applied the new one, and a `Conflict` in between would fail its sync.
const PRUNE_SECONDS: i64 = 5;
/// A handover continues as soon as its condition is stored.
const NEXT_STEP: Duration = Duration::from_millis(100);
/// No sweep releases the claim of a deleted object for this long, so that its successor can also be applied after the prune.
const RESERVATION: Duration = Duration::from_secs(90);

/// The UIDs of recently deleted objects, oldest first.
#[derive(Default)]
pub(super) struct Departures(Mutex<VecDeque<(Instant, String)>>);

impl Departures {
    pub(super) fn record(&self, uid: String) {
        let mut recent = self.0.lock();
        while recent.front().is_some_and(|(at, _)| at.elapsed() >= RESERVATION) {
            recent.pop_front();
        }
        recent.push_back((Instant::now(), uid));
    }

    fn contains(&self, uid: &str) -> bool {
        self.0.lock().iter().any(|(at, departed)| departed == uid && at.elapsed() < RESERVATION)
    }
}

impl<K: Kind> Shared<K> {
    /// The cached objects that declare the same as `object`.
    pub(crate) fn declarers(&self, object: &K) -> Vec<Arc<K>> {
        self.objects.state_filter(|other| other.declares_same(object))
    }

    /// The next step of `object` towards the stored `claim`.
    pub(crate) fn handover(&self, object: &K, cluster: &Cluster, claim: Option<&Claim>) -> Handover {
        // This keeps the scan of the cache out of the common case (rule 17).
        let is_foreign = claim.is_some_and(|claim| Some(&claim.uid) != object.meta().uid.as_ref());
        let cached = if is_foreign { self.declarers(object) } else { Vec::new() };
        let declarers: Vec<&K> = cached.iter().map(Arc::as_ref).collect();
        let seen = HandoverObserved {
            cluster,
            claim,
            has_begun: object.is_taking_over(),
            watched: self.context.settings.namespace.as_deref(),
            declarers: &declarers,
        };
        plan::handover(object, &seen)
    }

    /// Like [`Self::handover`], and keeps the condition in `report` up to date. An error is the verdict with which this reconcile ends.
    pub(crate) fn receive(
        &self,
        object: &K,
        cluster: &Cluster,
        claim: Option<&Claim>,
        report: &mut Report<K::Status>,
    ) -> Result<Handover, Verdict> {
        let step = self.handover(object, cluster, claim);
        if matches!(step, Handover::Wait | Handover::Unneeded) {
            report.conditions.push(ConditionChange::absent(HANDOVER));
        }
        match (step, claim) {
            (Handover::Begin, Some(claim)) => {
                let why = format!("{} is handed over from {}", object.declared_name(), claim.owner);
                report.conditions.push(ConditionChange::new(HANDOVER, true, "Adopting", why.as_str()));
                report.requeue = Some(NEXT_STEP);
                Err(Verdict::new(Outcome::Working, "Adopting", why))
            }
            (Handover::Wait, Some(claim)) if is_new(object) => {
                let why = format!("{} is still managed by {}", object.declared_name(), claim.owner);
                report.requeue = Some(Duration::from_secs(1));
                Err(Verdict::new(Outcome::Working, "WaitingForHandover", why))
            }
            _ => Ok(step),
        }
    }

    /// Whether a sweep must leave the claim of the deleted object `uid` on `name`, because another object may still take it over.
    pub(crate) fn is_reserved(&self, cluster: &Cluster, name: &str, uid: &str) -> bool {
        self.departures.contains(uid) || self.is_declared(cluster, name)
    }

    /// Whether an object that could receive `name` declares it.
    pub(crate) fn is_declared(&self, cluster: &Cluster, name: &str) -> bool {
        let is_successor = |object: &K| {
            object.declared_name() == name
                && object.belongs_to(cluster)
                && !object.is_deleted()
                && object.is_admitted(cluster)
        };
        self.objects.find(is_successor).is_some()
    }

    /// Whether another object receives what the deleted `object` has declared.
    pub(super) async fn has_successor(&self, object: &K, cached: &Cluster) -> Result<bool, PassError> {
        let declarers = self.declarers(object);
        if has_successor_in(object, None, &declarers) && !has_successor_in(object, Some(cached), &declarers) {
            // One commit can move an object and admit its new namespace, and Clusters have their own watch.
            let (namespace, name) = object.cluster_key();
            let api = Api::<Cluster>::namespaced(self.context.client.clone(), namespace);
            let live = api.get_opt(name).await.map_err(PassError::kube("reading the Cluster"))?;
            return Ok(has_successor_in(object, live.as_ref(), &declarers));
        }
        Ok(has_successor_in(object, Some(cached), &declarers))
    }
}

fn has_successor_in<K: Kind>(object: &K, cluster: Option<&Cluster>, declarers: &[Arc<K>]) -> bool {
    plan::successor(object, cluster, declarers.iter().map(Arc::as_ref)).is_some()
}

fn is_new(object: &impl Kind) -> bool {
    let created = object.meta().creation_timestamp.as_ref();
    created.is_some_and(|created| crate::clock::now().as_second() - created.0.as_second() <= PRUNE_SECONDS)
}

/// Ends the handover of an object that has become Ready.
pub(super) fn finish<K: Kind>(object: &K, verdict: &Verdict, report: &mut Report<K::Status>) {
    if let Some(begun) = find(object.conditions(), HANDOVER).filter(|_| verdict.outcome == Outcome::Done) {
        report.conditions.push(ConditionChange::absent(HANDOVER));
        report.events.push((EventType::Normal, "HandedOver".to_owned(), begun.message.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_deleted_object_is_remembered_only_while_its_claim_is_reserved() {
        let departures = Departures::default();
        departures.record("a".to_owned());
        assert!(departures.contains("a") && !departures.contains("b"));
        tokio::time::advance(RESERVATION).await;
        assert!(!departures.contains("a"));
        departures.record("b".to_owned());
        assert_eq!(departures.0.lock().len(), 1);
    }
}
