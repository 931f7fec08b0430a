//! Who receives the claim of a deleted object (rule 8). The rule is the same for all kinds.
//!
//! A handover has two independent halves, so the order of events does not matter. The deleted object changes nothing in the Cluster
//! if it has a [`successor`]. The successor then finds a claim whose object is gone, and [takes it](handover).

use std::cmp::Reverse;

use super::{Claim, Declares, is_manifest_uid};
use crate::{Cluster, GROUP};

/// The condition of an object that has begun to take a claim over, until it is Ready. Most claims are released and then taken, so an
/// operator that restarts in between needs it to tell the result from something that no object ever managed.
pub const HANDOVER: &str = "Handover";

/// The object that receives what `former` declared when `former` is deleted. An unknown `cluster` admits every object.
pub fn successor<'a, K: Declares>(
    former: &K,
    cluster: Option<&Cluster>,
    objects: impl IntoIterator<Item = &'a K>,
) -> Option<&'a K> {
    let key = former.object_key();
    let others = objects.into_iter().filter(|other| other.declares_same(former) && other.object_key() != key);
    first_in_line(key, cluster, others)
}

/// The admitted object that is closest to the `holder`. The newest one is the most likely to have come with the holder's removal.
fn first_in_line<'a, K: Declares>(
    holder: (&str, &str),
    cluster: Option<&Cluster>,
    objects: impl Iterator<Item = &'a K>,
) -> Option<&'a K> {
    let is_eligible = |object: &&K| {
        object.object_meta().deletion_timestamp.is_none()
            && cluster.is_none_or(|cluster| object.is_admitted(cluster))
    };
    objects.filter(is_eligible).min_by_key(|object: &&'a K| {
        let object: &'a K = object;
        let key = object.object_key();
        let created = object.object_meta().creation_timestamp.as_ref().map(|time| time.0);
        (key != holder, key.0 != holder.0, key.0 != object.cluster_key().0, Reverse(created), key)
    })
}

/// The namespace and name of the claim's object, if that is a custom resource of this kind in a namespace that is `watched`.
/// `None` watches all namespaces.
#[must_use]
pub fn claimant<'a>(kind: &str, claim: &'a Claim, watched: Option<&str>) -> Option<(&'a str, &'a str)> {
    let (namespace, name) = claim.owner.strip_prefix(kind)?.strip_prefix(' ')?.split_once('/')?;
    let is_watched = !is_manifest_uid(&claim.uid) && watched.is_none_or(|watched| watched == namespace);
    is_watched.then_some((namespace, name))
}

/// What the operator knows about the thing that an object declares.
#[derive(Debug)]
pub struct HandoverObserved<'a, K> {
    /// The object's Cluster.
    pub cluster: &'a Cluster,
    /// The stored claim, or the last claim of a deleted topic.
    pub claim: Option<&'a Claim>,
    /// Whether the object's stored status has the condition [`HANDOVER`].
    pub has_begun: bool,
    /// The only namespace that the operator watches, if there is one.
    pub watched: Option<&'a str>,
    /// All objects that declare the same thing, including the object itself.
    pub declarers: &'a [&'a K],
}

/// The next step of an object towards its claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handover {
    /// It has the claim.
    Held,
    /// No other object had the claim, so `adoption` decides.
    Unneeded,
    /// Another object has the claim, or is the first in line for it.
    Wait,
    /// It is the successor, and must first store the condition [`HANDOVER`].
    Begin,
    /// It takes the claim, whatever its `adoption`.
    Take,
}

/// Decides whether `object` receives the claim on what it declares.
#[must_use]
pub fn handover<K: Declares>(object: &K, seen: &HandoverObserved<'_, K>) -> Handover {
    let own = object.own_claim();
    let Some(claim) = seen.claim else {
        return if seen.has_begun { Handover::Take } else { Handover::Unneeded };
    };
    if claim.uid == own.uid {
        return Handover::Held;
    }
    let Some(holder) = claimant(K::KIND, claim, seen.watched) else { return Handover::Unneeded };
    let has_uid = |other: &K, uid: &str| other.object_meta().uid.as_deref() == Some(uid);
    if seen.declarers.iter().any(|other| has_uid(other, &claim.uid) && is_active(*other)) {
        return Handover::Wait;
    }
    let first = first_in_line(holder, Some(seen.cluster), seen.declarers.iter().copied());
    match first.filter(|first| has_uid(first, &own.uid)) {
        None => Handover::Wait,
        Some(_) if seen.has_begun => Handover::Take,
        // The planners continue with the claim of an earlier object of the same name.
        Some(_) if claim.owner == own.owner => Handover::Unneeded,
        Some(_) => Handover::Begin,
    }
}

/// Whether the operator may still change the Cluster for this object. The finalizers of others do not delay a handover.
fn is_active(object: &impl Declares) -> bool {
    let meta = object.object_meta();
    meta.deletion_timestamp.is_none() || meta.finalizers.iter().flatten().any(|name| name.starts_with(GROUP))
}
