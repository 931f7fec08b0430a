//! Warns about the parts of valid manifests that match nothing or have no effect.

use std::collections::HashMap;

use tidemill_client::Client;
use tidemill_crd::plan::TopicPlan;

use super::{
    observe::Observed,
    read::{Manifest, Object},
    topics,
};
use crate::no_effect::{self, Config};

/// Checks the patterns of users and mirrors, and the keys of bindings whose exchange is among the manifests.
pub(super) fn of_patterns(manifests: &[Manifest]) {
    let types: HashMap<&str, &str> = manifests
        .iter()
        .filter_map(|m| match &m.object {
            Object::Exchange(exchange) => {
                Some((exchange.exchange_name(), exchange.spec.type_.kind().as_str()))
            }
            _ => None,
        })
        .collect();
    for m in manifests {
        match &m.object {
            Object::User(user) => m.warn(user.warnings.clone()),
            // The manifest has been validated, so it has a configuration.
            Object::Mirror(mirror) => {
                m.warn(tidemill_crd::mirror::config(mirror).iter().flat_map(crate::mirror::pattern_problems));
            }
            _ => {}
        }
        for binding in m.desired_bindings().into_iter().flat_map(|desired| desired.bindings) {
            m.warn(types.get(binding.source.as_str()).and_then(|kind| no_effect::of_binding(&binding, kind)));
        }
    }
}

/// Checks the settings of the topics that are about to be created or changed.
pub(super) async fn of_topics(client: &Client, plans: &[(&Manifest, TopicPlan)], seen: &Observed) {
    let defaults = seen.defaults();
    for (m, plan) in plans {
        m.warn(plan.warnings.clone());
        // An export names the retention of every topic, also where it has no effect.
        if let Some(spec) = topics::planned_spec(plan)
            && !m.unmanaged_export
        {
            let given = Config::new(&spec.config);
            m.warn(no_effect::of_topic(&given, &Config::new(defaults.iter().chain(&spec.config))));
            m.warn(no_effect::without_bucket(client, &given).await);
            m.warn(no_effect::without_members(client, &given).await);
        }
    }
}
