//! Warns about the parts of valid manifests that match nothing or have no effect.

use std::collections::HashMap;

use tidemill_cli_common::error::CliError;
use tidemill_client::Client;
use tidemill_crd::{
    group::GroupMode,
    plan::{TopicPlan, new_storage_config},
};
use tidemill_topic_config::predict;
use tidemill_types::TopicConfig;

use super::{
    observe::{self, Observed},
    queue_checks::{self, Problem},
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

/// Checks each queue against its topics, as they are once `plans` and the queues' `storage` are applied.
pub(super) async fn of_queues(
    client: &Client,
    manifests: &[Manifest],
    plans: &[(&Manifest, TopicPlan)],
) -> Result<(), CliError> {
    let queues = || {
        manifests.iter().filter_map(|m| match &m.object {
            Object::Group(group) if group.spec.mode != GroupMode::Stream && !group.spec.paused => {
                Some((m, &**group))
            }
            _ => None,
        })
    };
    let names = queues().flat_map(|(_, queue)| queue_checks::topics(queue)).map(str::to_owned);
    let Some(seen) = observe::visible(client, names).await? else { return Ok(()) };
    let defaults = TopicConfig { retention_ms: None, ..predict(TopicConfig::default(), &seen.defaults()) };
    let mut configs = HashMap::new();
    for (_, queue) in queues().filter(|(_, queue)| queue.spec.storage.is_some()) {
        configs.insert(
            queue.group_name().to_owned(),
            predict(defaults.clone(), &new_storage_config(queue, None)),
        );
    }
    for (name, topic) in seen.topics.iter().filter(|(_, topic)| topic.tombstone.is_none()) {
        configs.insert(name.clone(), crate::topic::changes::stored(topic));
    }
    for spec in plans.iter().filter_map(|(_, plan)| topics::planned_spec(plan)) {
        configs.insert(spec.name, predict(defaults.clone(), &spec.config));
    }
    for (m, queue) in queues().filter(|(m, _)| !m.unmanaged_export) {
        let problems = queue_checks::problems(queue, &|name| configs.get(name).cloned(), "does not exist");
        m.warn(problems.into_iter().map(|(Problem::Missing(why) | Problem::Unsuitable(why))| why));
    }
    Ok(())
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
