//! The plan of `spec.bindings`. An object changes only the bindings that it has claimed.

use std::collections::BTreeSet;

use tidemill_proto::{exchanges, v1};

use super::{Claim, claimant};
use crate::binding::DesiredBindings;

/// A change to the bindings of one object.
#[derive(Clone, Debug, PartialEq)]
pub struct BindingsPlan {
    /// The request that makes it.
    pub request: v1::ApplyBindingsRequest,
    /// One line for each binding that is added or removed.
    pub differences: Vec<String>,
}

/// `None` if there is nothing to do. `stored` has the claimed bindings that lead to the object's destination.
#[must_use]
pub fn plan_bindings(
    desired: &DesiredBindings,
    claim: &Claim,
    stored: &[v1::ListedBinding],
) -> Option<BindingsPlan> {
    let own = v1::RoutingClaim::from(claim);
    let (mut held, mut is_current) = (BTreeSet::new(), true);
    for listed in stored {
        // An object that was deleted and created again takes its bindings back.
        let Some(holder) = listed.claim.as_ref().filter(|c| c.uid == own.uid || c.owner == own.owner) else {
            continue;
        };
        let binding = listed.binding.clone().and_then(|binding| exchanges::binding(binding).ok());
        is_current &= *holder == own && binding.is_some();
        held.extend(binding);
    }
    if is_current && held == desired.bindings {
        return None;
    }
    let added = desired.bindings.difference(&held).map(|binding| format!("bindings: add {binding}"));
    let removed = held.difference(&desired.bindings).map(|binding| format!("bindings: remove {binding}"));
    let request = v1::ApplyBindingsRequest {
        destination: Some(v1::Destination::from(&desired.destination)),
        claim: Some(own),
        bindings: desired.bindings.iter().map(v1::Binding::from).collect(),
        dry_run: false,
    };
    Some(BindingsPlan { request, differences: added.chain(removed).collect() })
}

/// The step before [`plan_bindings`] for an object that has received its destination from another object of its kind. It applies
/// `desired` in that object's name, which replaces that object's bindings and their UID in one change.
#[must_use]
pub fn inherit_bindings(
    desired: &DesiredBindings,
    claim: &Claim,
    stored: &[v1::ListedBinding],
) -> Option<BindingsPlan> {
    let (kind, _) = claim.owner.split_once(' ')?;
    let mut holders = stored
        .iter()
        .filter_map(|listed| listed.claim.as_ref())
        .map(|held| Claim { uid: held.uid.clone(), owner: held.owner.clone() });
    let former = holders.find(|held| {
        held.uid != claim.uid && held.owner != claim.owner && claimant(kind, held, None).is_some()
    })?;
    plan_bindings(desired, &Claim { uid: claim.uid.clone(), owner: former.owner }, stored)
}
