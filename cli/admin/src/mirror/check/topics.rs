//! What differs for a source's topics and their records.

use std::time::Duration;

use tidemill_kafka_client::{
    listing::SourceTopic,
    settings::setting_differences,
    survey::{RecordSummary, Topics},
};
use tidemill_metadata::limits::MAX_PARTITIONS;
use tidemill_types::mirror::NameFilter;

use super::unmatched;
use crate::mirror::findings::{
    Findings,
    Severity::{Blocker, Note, Warning},
};

/// A copy that keeps records this much longer than its source deserves a warning.
const NOTABLE_AGE: Duration = Duration::from_secs(3_600);

fn setting<'a>(topic: &'a SourceTopic, key: &str) -> Option<&'a str> {
    topic.settings.iter().flatten().find(|setting| setting.key == key).map(|setting| setting.value.as_str())
}

pub(super) fn is_compacted(topic: &SourceTopic) -> bool {
    setting(topic, "cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

pub(super) fn check_all(topics: &Topics, filter: &NameFilter, findings: &mut Findings) {
    let selected = topics.selected.iter().map(|topic| topic.name.as_str());
    let names: Vec<&str> = selected.chain(topics.skipped.iter().map(|topic| topic.name.as_str())).collect();
    for pattern in unmatched(filter, &names) {
        findings.add(Blocker, "TopicNotFound", &pattern, "it selects no topic that this user may describe");
    }
    for topic in &topics.skipped {
        findings.add(Blocker, "TopicSkipped", &topic.name, &format!("it is not copied: {}", topic.why));
    }
    if topics.selected.iter().any(|topic| topic.id.is_none()) {
        let message = "the source has no topic ids, so a topic that is re-created there may go unnoticed";
        findings.add(Warning, "NoTopicIds", "", message);
    }
    for topic in &topics.selected {
        check_settings(topic, findings);
    }
}

fn check_settings(topic: &SourceTopic, findings: &mut Findings) {
    let name = topic.name.as_str();
    if topic.partitions > MAX_PARTITIONS {
        findings.add(Blocker, "TopicSkipped", name, &format!("it has more than {MAX_PARTITIONS} partitions"));
    }
    let settings = topic.settings.as_ref().map_err(Clone::clone);
    let differences = match settings.and_then(|all| setting_differences(all).map_err(|e| e.to_string())) {
        Ok(differences) => differences,
        Err(why) => {
            return findings.add(Blocker, "SettingsUnusable", name, &format!("it is not copied: {why}"));
        }
    };
    for change in &differences.changed {
        findings.add(Warning, "SettingsChanged", name, &change.to_string());
    }
    // Applications notice these even if the topic only inherits them from its brokers.
    let mut skipped = differences.skipped;
    if setting(topic, "compression.type").is_some_and(|codec| codec != "producer") {
        skipped.remove("compression.type");
        let message = "compression.type is not copied: new batches keep the producer's compression";
        findings.add(Warning, "SettingsSkipped", name, message);
    }
    for key in skipped {
        findings.add(Warning, "SettingsSkipped", name, &format!("{key} is not copied"));
    }
}

/// `now` is the time since the Unix epoch.
pub(super) fn check_records(
    topic: &SourceTopic,
    records: &RecordSummary,
    now: Duration,
    findings: &mut Findings,
) {
    let name = topic.name.as_str();
    for (partition, offset, why) in &records.uncopyable {
        let message = format!(
            "the copy will stop at offset {offset} of partition {partition} until you run `tidemill mirror skip`: {why}"
        );
        findings.add(Blocker, "UnsupportedBatch", name, &message);
    }
    if records.is_partial {
        findings.add(
            Note,
            "RecordsSampled",
            name,
            "only some records were read; --all-records reads the rest",
        );
    }
    let number = |key: &str| setting(topic, key).and_then(|value| value.parse::<u64>().ok());
    if let Some(max) = number("max.message.bytes").filter(|max| records.largest_batch_bytes as u64 > *max) {
        let bytes = records.largest_batch_bytes;
        let message = format!("a batch of {bytes} bytes is copied, but new ones are limited to {max}");
        findings.add(Warning, "LargeBatch", name, &message);
    }
    let expires = setting(topic, "cleanup.policy").is_some_and(|policy| policy.contains("delete"));
    if let Some((retention_ms, oldest_ms)) = number("retention.ms").filter(|_| expires).zip(records.oldest_ms)
    {
        let retention = Duration::from_millis(retention_ms);
        let age = now.saturating_sub(Duration::from_millis(oldest_ms.unsigned_abs())).min(retention);
        let message = "after the promotion, retention counts from when a record was copied";
        if age < NOTABLE_AGE {
            findings.add(Note, "RetentionRestarts", name, message);
        } else {
            let hours = age.as_secs().div_ceil(3_600);
            findings.add(
                Warning,
                "RetentionRestarts",
                name,
                &format!("{message}, so some stay up to {hours}h longer"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_kafka_client::settings::SourceSetting;
    use tidemill_types::TopicName;

    use super::*;

    #[test]
    fn retention_starts_again_only_where_records_expire() {
        let day_old = RecordSummary { oldest_ms: Some(1), ..Default::default() };
        for (policy, retention, longer) in [
            ("delete", "604800000", Some("24h longer")),
            ("compact,delete", "7200000", Some("2h longer")),
            ("delete", "-1", None),
            ("compact", "604800000", None),
        ] {
            let settings = [("cleanup.policy", policy), ("retention.ms", retention)].map(|(key, value)| {
                SourceSetting { key: key.into(), value: value.into(), is_explicit: true }
            });
            let name = TopicName::new("t").unwrap();
            let topic = SourceTopic { name, id: None, partitions: 1, settings: Ok(settings.to_vec()) };
            let mut findings = Findings::default();
            check_records(&topic, &day_old, Duration::from_secs(86_400), &mut findings);
            assert_eq!(findings.0.first().map(|f| f.message.rsplit("up to ").next().unwrap()), longer);
        }
    }
}
