//! What the CRD refuses, judged once more (rule 13), and what this version cannot do: refused, never ignored.

use tidemill_crd::ClusterSpec;

use super::Input;
use crate::names::Role;

type Refusal = (&'static str, String);

pub(super) fn check(spec: &ClusterSpec) -> Result<(), Refusal> {
    let invalid = |why: String| Err(("InvalidSpec", why));
    let unsupported = |why: &str| Err(("Unsupported", why.to_owned()));
    if ![1, 3, 5].contains(&spec.meta.replicas) {
        return invalid(format!("spec.meta.replicas: must be 1, 3 or 5, not {}", spec.meta.replicas));
    }
    if spec.bookie_pools.is_empty() {
        return invalid("spec.bookiePools: at least one pool is required".to_owned());
    }
    if spec.image.is_some() && spec.version.is_some() {
        return invalid("spec.version and spec.image are mutually exclusive".to_owned());
    }
    let sizes =
        spec.bookie_pools.iter().map(|p| (format!("spec.bookiePools[{}].storage.size", p.name), &p.storage));
    for (field, storage) in sizes.chain([("spec.meta.storage.size".to_owned(), &spec.meta.storage)]) {
        match storage.size.bytes() {
            Ok(bytes) if bytes >= MIN_VOLUME => {}
            Ok(_) => return invalid(format!("{field}: {} is too small: the minimum is 64Mi", storage.size)),
            Err(e) => return invalid(format!("{field}: {e}")),
        }
    }
    for (i, w) in spec.updates.windows.iter().enumerate() {
        match w.duration.millis() {
            Ok(1..=86_400_000) => {}
            Ok(_) => {
                return invalid(format!(
                    "spec.updates.windows[{i}].duration: must be above 0 and at most 24h"
                ));
            }
            Err(e) => return invalid(format!("spec.updates.windows[{i}].duration: {e}")),
        }
    }
    super::offload::check(spec)
        .and_then(|()| super::listeners::check(spec))
        .and_then(|()| super::mirror_sources::check(spec))
        .and_then(|()| super::security::check(spec))
        .and_then(|()| super::backups::check(spec))
        .and_then(|()| super::restore::check(spec))
        .and_then(|()| super::growth::check(spec))
        .and_then(|()| tidemill_crd::cluster::check_config(&spec.config))
        .and_then(|()| spec.balance.as_ref().map_or(Ok(()), tidemill_crd::cluster::Balance::check))
        .and_then(|()| spec.common_metadata.check())
        .or_else(invalid)?;
    if spec.listeners.iter().any(|l| l.tls.is_some()) {
        return unsupported("spec.listeners[].tls: all listeners share one certificate, so use spec.tls");
    }
    Ok(())
}

/// A Cluster that is called like a part of another one: both would have Services and StatefulSets of one name. Only before it has any.
pub(super) fn name_of_a_part(input: &Input<'_>) -> Result<(), Refusal> {
    let name = &input.names.cluster;
    let part =
        name.ends_with("-meta") || name.ends_with("-broker") || format!("{name}-").contains("-bookie-");
    if !part || !input.observed.sets.is_empty() {
        return Ok(());
    }
    let why = format!(
        "metadata.name: {name} could collide with the objects of another Cluster: it must not end in -meta, -broker or -bookie, or contain -bookie-"
    );
    Err(("InvalidSpec", why))
}

/// The definition refuses a quorum that shrinks; a Cluster that was deleted and applied anew is new to it, and its volumes are not.
pub(super) fn smaller_quorum(input: &Input<'_>) -> Result<(), Refusal> {
    let wished = input.cluster.spec.meta.replicas;
    let claims = input.observed.claims.values();
    let members = claims.filter(|c| c.role == Some(Role::Meta) && c.uuid.is_some() && !c.deleting);
    match members.map(|c| c.ordinal + 1).max() {
        Some(had) if had > wished => {
            let why = format!(
                "spec.meta.replicas: the existing volumes hold a quorum of {had} members, which can grow but not shrink: set it to {had}"
            );
            Err(("InvalidSpec", why))
        }
        _ => Ok(()),
    }
}

/// A bookie's volume holds a few segments at least.
const MIN_VOLUME: u64 = 64 << 20;
