//! Finds the topics whose records prevent them from being both compacted and grown.

use tidemill_client::ClientError;
use tidemill_crd::topic::CleanupPolicy;
use tidemill_topic_config::{
    described,
    settings::{compacted_growth, grown_compaction},
};
use tidemill_types::{mirror::MIRROR_STATE, rebuild::RESTORE_SETTINGS};

use super::{
    Comparison,
    counts::{self, Part},
    observation::{Observations, Role},
};
use crate::finding::Effect;

pub(super) async fn compare(comparison: &Comparison<'_>, seen: &mut Observations) {
    let (client, change) = (&comparison.client, comparison.manifests.topics);
    for new in change.new.values().filter(|new| comparison.applies(new, change)) {
        let (name, spec) = (new.object.topic_name(), &new.object.spec);
        let Some(live) = comparison.state.topics.topics.get(name) else { continue };
        let was_compacted = described(&live.config).cleanup.policy.compacts();
        let has = |key: &str| live.config.get(key).is_some_and(|value| !value.is_empty());
        if (spec.cleanup_policy == CleanupPolicy::Delete && !was_compacted)
            || has(MIRROR_STATE)
            || has(RESTORE_SETTINGS)
        {
            continue;
        }
        let refusal = async {
            if !was_compacted {
                let topics = client.admin().describe([name]).await?.topics;
                if topics.iter().flat_map(|topic| &topic.growths).any(|growth| !growth.marks.is_empty()) {
                    return Ok(Some(grown_compaction(name)));
                }
            }
            if i64::from(spec.partitions) <= i64::from(live.partitions) {
                return Ok(None);
            }
            let (records, _) = counts::of_topic(client, name, live.partitions, Part::Nothing).await?;
            Ok::<_, ClientError>((records > 0).then(|| compacted_growth(name)))
        };
        let (effect, message) = match refusal.await {
            Ok(None) => continue,
            Ok(Some(refusal)) => (Effect::Rejected, format!("InvalidSpec: {}", refusal.message)),
            Err(error) => (
                Effect::NotChecked,
                format!("topic {name} may have records that prevent this change: {}", error.message),
            ),
        };
        seen.add(&new.origin, effect, Role::Separate(message));
    }
}
