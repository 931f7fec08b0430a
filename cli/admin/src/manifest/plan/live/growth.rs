//! Finds the compacted topics that cannot grow, because they have records.

use tidemill_client::Client;
use tidemill_crd::topic::CleanupPolicy;
use tidemill_topic_config::{described, settings::compacted_growth};
use tidemill_types::{mirror::MIRROR_STATE, rebuild::RESTORE_SETTINGS};

use super::{
    Comparison,
    counts::{self, Part},
    observation::{Observations, Role},
};
use crate::manifest::plan::finding::Effect;

pub(super) async fn compare(client: &Client, comparison: &Comparison<'_>, seen: &mut Observations) {
    let change = comparison.manifests.topics;
    for new in change.new.values().filter(|new| comparison.applies(new, change)) {
        let (name, spec) = (new.object.topic_name(), &new.object.spec);
        let Some(live) = comparison.state.topics.topics.get(name) else { continue };
        if i64::from(spec.partitions) <= i64::from(live.partitions) {
            continue;
        }
        let compacts =
            spec.cleanup_policy != CleanupPolicy::Delete || described(&live.config).cleanup.policy.compacts();
        let has = |key: &str| live.config.get(key).is_some_and(|value| !value.is_empty());
        if !compacts || has(MIRROR_STATE) || has(RESTORE_SETTINGS) {
            continue;
        }
        let (effect, message) = match counts::of_topic(client, name, live.partitions, Part::Nothing).await {
            Ok((0, _)) => continue,
            Ok(_) => (Effect::Rejected, format!("InvalidSpec: {}", compacted_growth(name).message)),
            Err(error) => (
                Effect::NotChecked,
                format!("topic {name} may have records, and not grow: {}", error.message),
            ),
        };
        seen.add(&new.origin, effect, Role::Separate(message));
    }
}
