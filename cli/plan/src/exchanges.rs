//! The effects of a change on exchanges and bindings.

use tidemill_client::v1;
use tidemill_crd::{
    Exchange,
    binding::DesiredBindings,
    exchange::ExchangeDeletionPolicy,
    plan::{exchange_blocked, plan_exchange},
};

use super::{
    adoption,
    clusters::Clusters,
    finding::{Effect, Findings},
    manifests::Manifests,
    objects::Item,
    steps::{self, Step},
};

pub(super) fn plan(Manifests { exchanges, clusters, .. }: &Manifests<'_>, findings: &mut Findings) {
    for step in steps::of(exchanges, "exchange", clusters, findings) {
        match step {
            Step::Apply { old, new } => apply(old, new, clusters, findings),
            Step::Remove(old) => remove(old, findings),
        }
    }
}

/// The exchange that exists once the object is applied.
fn applied(exchange: &Exchange) -> Option<v1::Exchange> {
    let request = plan_exchange(exchange, &steps::claim(), None).apply?;
    Some(v1::Exchange { config: request.config, claim: request.claim, ..Default::default() })
}

fn apply(old: Option<&Item<Exchange>>, new: &Item<Exchange>, clusters: &Clusters, findings: &mut Findings) {
    let before = old.and_then(|old| applied(&old.object));
    let verdict = exchange_blocked(&new.object, &clusters.gate(new, &new.object.needs()))
        .unwrap_or_else(|| plan_exchange(&new.object, &steps::claim(), before.as_ref()).verdict);
    if findings.add_if_blocked(&new.origin, &verdict) {
        return;
    }
    adoption::of_other(old, new, "exchange", findings);
    if let Some(old) = old {
        report_bindings(old, new, Exchange::desired_bindings, findings);
    }
}

fn remove(old: &Item<Exchange>, findings: &mut Findings) {
    let name = old.object.exchange_name();
    let (effect, message) = match old.object.spec.deletion_policy {
        ExchangeDeletionPolicy::Delete => {
            (Effect::ExchangeDeleted, format!("exchange {name} is deleted with all of its bindings"))
        }
        ExchangeDeletionPolicy::Retain => {
            (Effect::Retained, format!("exchange {name} is kept, and no longer managed"))
        }
    };
    findings.add(&old.origin, effect, message);
}

/// Reports the bindings that an object no longer declares.
pub(super) fn report_bindings<K>(
    old: &Item<K>,
    new: &Item<K>,
    bindings_of: fn(&K) -> Option<DesiredBindings>,
    findings: &mut Findings,
) {
    let (Some(before), Some(after)) = (bindings_of(&old.object), bindings_of(&new.object)) else { return };
    let removed: Vec<String> = before.bindings.difference(&after.bindings).map(ToString::to_string).collect();
    if !removed.is_empty() {
        let message = "these bindings are removed, so their messages no longer arrive";
        findings.add(&new.origin, Effect::BindingsRemoved, message).detail(removed);
    }
}
