//! Finds the changes that open a Cluster to clients without credentials, or let more of them reach an open one.

use tidemill_crd::{Cluster, ClusterSpec};

use super::{
    exposure,
    finding::{Effect, Finding, Findings},
    network::Network,
    objects::Item,
};

/// Whether a Cluster requires credentials, as far as its manifests tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Openness {
    Closed,
    Open,
    /// It exists without `security`. It is closed unless it was created before that became the default.
    Unknown,
}

impl Openness {
    fn of_base(spec: &ClusterSpec) -> Self {
        match &spec.security {
            None => Self::Unknown,
            Some(security) if security.open_listeners => Self::Open,
            Some(_) => Self::Closed,
        }
    }

    /// The state after the change. `before` is `None` for a new Cluster.
    pub(super) fn after(before: Option<&ClusterSpec>, after: &ClusterSpec) -> Self {
        match Self::of_base(after) {
            Self::Unknown if before.is_none_or(|before| before.security.is_some()) => Self::Closed,
            state => state,
        }
    }
}

pub(super) fn plan(
    old: Option<&Item<Cluster>>,
    new: &Item<Cluster>,
    network: &Network,
    findings: &mut Findings,
) {
    let before = old.map(|old| &old.object.spec);
    let after = Openness::after(before, &new.object.spec);
    let origin = &new.origin;
    match (before.map(Openness::of_base), after) {
        (None, Openness::Open) => {
            let message = "it is open, so every pod that can reach a listener gets full access";
            findings.add(origin, Effect::Advice, message);
        }
        (Some(Openness::Closed | Openness::Unknown), Openness::Open) => {
            let message = "openListeners gives full access to everybody who can reach a listener";
            let outside = exposure::gained(None, &new.object.spec);
            findings.add(origin, Effect::ClusterOpened, message).detail(outside);
            return;
        }
        (Some(Openness::Open), Openness::Closed) => {
            let message = "clients without TLS and credentials lose access";
            findings.add(origin, Effect::AccessLost, message);
        }
        (Some(Openness::Unknown), Openness::Closed) => {
            let message =
                "if it is open now, its pods restart, and clients without TLS and credentials lose access";
            unless_closed(findings.add(origin, Effect::AccessLost, message));
        }
        _ => {}
    }
    if after == Openness::Closed {
        return;
    }
    let mut ways = exposure::gained(before, &new.object.spec);
    ways.extend(network.gained(old, new));
    if ways.is_empty() {
        return;
    }
    if after == Openness::Open {
        let message = "it is open, and more clients can reach it, who all get full access";
        findings.add(origin, Effect::ClusterExposed, message).detail(ways);
    } else {
        let message = "more clients can reach it, who all get full access if it is open";
        let finding = findings.add(origin, Effect::ClusterExposed, message);
        finding.detail(ways);
        unless_closed(finding);
    }
}

/// Marks a finding that a live cluster withdraws by showing that it is not open by default.
fn unless_closed(finding: &mut Finding) {
    finding.is_guess = true;
    finding.detail([
        "A Cluster without spec.security is open if it was created before security became the default. \
                     To rule that out, plan with --server or --context and a user's credentials.",
    ]);
}
