//! Prints mirrors.

use std::time::Duration;

use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    progress::{span, time},
    table::{self, Output, Row},
};
use tidemill_client::v1;
use tidemill_crd::plan::mirror_verdict;
use tidemill_types::{
    text::escape,
    units::{format_millis, format_size},
};

pub(crate) const HEADS: [&str; 9] =
    ["NAME", "SOURCE", "READY", "REASON", "MIRRORING", "STOPPED", "PROMOTED", "LAG", "LAG-OFFSETS"];
pub(crate) const WIDE_HEADS: [&str; 4] = ["PROMOTING", "PROBLEMS", "SOURCE-CLUSTER", "CLAIMED-BY"];
const TOPIC_HEADS: [&str; 7] = ["TOPIC", "STATE", "PARTITIONS", "LAG", "LAG-OFFSETS", "LOST", "PROMOTION"];
const GROUP_HEADS: [&str; 5] = ["GROUP", "KIND", "OFFSETS", "ACTIVE-AT-SOURCE", "TOPICS"];
const PARTITION_HEADS: [&str; 5] = ["TOPIC", "PARTITION", "END", "LAG", "LAG-OFFSETS"];

fn present(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn lag(ms: u64) -> String {
    span(Duration::from_millis(ms))
}

pub(super) fn offsets(count: u64) -> String {
    format!("{count} offset{}", if count == 1 { "" } else { "s" })
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

fn selection(filter: Option<&v1::MirrorFilter>) -> String {
    match filter.filter(|filter| !filter.include.is_empty()) {
        None => "none".to_owned(),
        Some(filter) if filter.exclude.is_empty() => filter.include.join(", "),
        Some(filter) => format!("{} except {}", filter.include.join(", "), filter.exclude.join(", ")),
    }
}

fn definition_json(mirror: &v1::Mirror) -> Value {
    let config = mirror.config.clone().unwrap_or_default();
    let filter = |filter: Option<v1::MirrorFilter>| {
        let filter = filter.unwrap_or_default();
        json!({"include": filter.include, "exclude": filter.exclude})
    };
    let promote = config.promote.map(|p| json!({"topics": p.topics, "mode": mode(p.forced)}));
    let resync = config.resync.map(|r| json!({"id": r.id, "topics": r.topics}));
    json!({
        "name": mirror.name,
        "config": {
            "source": config.source,
            "topics": filter(config.topics),
            "groups": filter(config.groups),
            "maxLagSeconds": config.max_lag_ms.map(seconds),
            "bytesPerSecond": config.bytes_per_second,
            "promote": promote,
            "resync": resync,
        },
        "sourceClusterId": present(&mirror.source_cluster_id),
        "claimedBy": mirror.claim.as_ref().map(|claim| &claim.owner),
    })
}

/// The name of a promotion's mode.
pub(crate) fn mode(forced: bool) -> &'static str {
    if forced { "Forced" } else { "Planned" }
}

/// Prints a mirror that was created or changed.
pub(super) fn definition(form: Output, mirror: &v1::Mirror) -> Result<(), CliError> {
    let config = mirror.config.clone().unwrap_or_default();
    let (topics, groups) = (selection(config.topics.as_ref()), selection(config.groups.as_ref()));
    let columns = vec![mirror.name.clone(), config.source, topics, groups];
    let text = table::columns(&["NAME", "SOURCE", "TOPICS", "GROUPS"], vec![columns]);
    table::object(form, &mirror.name, &text, &definition_json(mirror))
}

fn summary_json(mirror: &v1::Mirror, status: &v1::MirrorStatus) -> Value {
    let counts = status.counts.unwrap_or_default();
    let problem = |p: &v1::MirrorProblem| json!({"reason": p.reason, "topic": present(&p.topic), "message": p.message, "warning": p.warning});
    let states = json!({
        "mirroring": counts.mirroring,
        "stopped": counts.stopped,
        "promoting": counts.promoting,
        "promoted": counts.promoted,
    });
    let mut value = definition_json(mirror);
    for (key, field) in [
        ("ready", json!(status.ready)),
        ("reason", json!(mirror_verdict(status).reason)),
        ("complete", json!(status.complete)),
        ("sourceReachable", json!(status.source_reachable)),
        ("schemaRegistry", json!(present(&status.schema_registry))),
        ("counts", states),
        ("lagSeconds", json!(seconds(status.lag_ms))),
        ("lagOffsets", json!(status.lag_offsets)),
        ("lagWithinLimit", json!(status.lag_within_limit)),
        ("lostOffsets", json!(status.lost_offsets)),
        ("problems", status.problems.iter().map(problem).collect()),
        ("groupCount", json!(status.group_count)),
        ("problemCount", json!(status.problem_count)),
        ("missingBrokers", status.missing.iter().map(|broker| json!(broker.name)).collect()),
    ] {
        value[key] = field;
    }
    value
}

pub(crate) fn row(status: &v1::MirrorStatus) -> Row {
    let (mirror, counts) = (status.mirror.clone().unwrap_or_default(), status.counts.unwrap_or_default());
    let has_lag = counts.mirroring > 0;
    Row {
        name: mirror.name.clone(),
        columns: vec![
            mirror.name.clone(),
            or_dash(mirror.config.as_ref().map(|config| &config.source)),
            if status.ready { "True" } else { "False" }.to_owned(),
            mirror_verdict(status).reason,
            counts.mirroring.to_string(),
            counts.stopped.to_string(),
            counts.promoted.to_string(),
            or_dash(has_lag.then(|| lag(status.lag_ms))),
            or_dash(has_lag.then_some(status.lag_offsets)),
        ],
        wide: vec![
            counts.promoting.to_string(),
            status.problem_count.to_string(),
            or_dash(present(&mirror.source_cluster_id)),
            or_dash(mirror.claim.as_ref().map(|claim| &claim.owner)),
        ],
        json: summary_json(&mirror, status),
    }
}

fn note_incomplete(status: &v1::MirrorStatus) {
    let name = status.mirror.as_ref().map_or("", |mirror| mirror.name.as_str());
    for broker in &status.missing {
        output::note(&format!(
            "warning: mirror {name}: broker {} has not responded: {}",
            broker.name, broker.reason
        ));
    }
    if !status.complete {
        output::note(&format!(
            "note: mirror {name}: the status is incomplete, so lag and problems may be missing"
        ));
    }
}

pub(super) fn list(form: Output, all: &[v1::MirrorStatus]) -> Result<(), CliError> {
    all.iter().for_each(note_incomplete);
    table::print(form, &HEADS, &WIDE_HEADS, all.iter().map(row).collect())
}

fn is_mirroring(topic: &v1::MirrorTopic) -> bool {
    topic.state == "Mirroring"
}

fn topic_columns(topic: &v1::MirrorTopic) -> Vec<String> {
    let has_lag = is_mirroring(topic);
    vec![
        topic.name.clone(),
        present(&topic.reason).map_or_else(|| topic.state.clone(), |why| format!("{}({why})", topic.state)),
        topic.partition_count.to_string(),
        or_dash(has_lag.then(|| lag(topic.lag_ms))),
        or_dash(if has_lag { Some(topic.lag_offsets) } else { topic.uncopied_offsets }),
        topic.lost_offsets.to_string(),
        match topic.promoted_ms {
            Some(at) => format!("{} at {}", topic.promotion, time(at)),
            None => or_dash(present(&topic.promotion)),
        },
    ]
}

fn topic_json(topic: &v1::MirrorTopic) -> Value {
    let has_lag = is_mirroring(topic);
    let partition = |p: &v1::MirrorPartition| {
        let lag = has_lag.then_some(seconds(p.lag_ms));
        json!({"partition": p.partition, "end": p.end, "lagSeconds": lag, "lagOffsets": p.lag_offsets})
    };
    let partitions: Vec<Value> = topic.partitions.iter().map(partition).collect();
    json!({
        "name": topic.name,
        "state": topic.state,
        "reason": present(&topic.reason),
        "promotion": present(&topic.promotion),
        "promotedAt": topic.promoted_ms.map(time),
        "partitionCount": topic.partition_count,
        "lagSeconds": has_lag.then_some(seconds(topic.lag_ms)),
        "lagOffsets": has_lag.then_some(topic.lag_offsets),
        "lostOffsets": topic.lost_offsets,
        "uncopiedOffsets": topic.uncopied_offsets,
        "partitions": partitions,
    })
}

fn kind(group: &v1::MirrorGroup) -> &'static str {
    if group.queue { "queue" } else { "group" }
}

fn group_columns(group: &v1::MirrorGroup) -> Vec<String> {
    let topics: Vec<&str> = group.topics.iter().map(String::as_str).collect();
    vec![
        group.name.clone(),
        kind(group).to_owned(),
        group.state.clone(),
        group.active_at_source.to_string(),
        super::promote::named(&topics),
    ]
}

fn group_json(group: &v1::MirrorGroup) -> Value {
    json!({
        "name": group.name,
        "kind": kind(group),
        "state": group.state,
        "activeAtSource": group.active_at_source,
        "topics": group.topics,
    })
}

fn header(mirror: &v1::Mirror, status: &v1::MirrorStatus) -> String {
    let (config, verdict) = (mirror.config.clone().unwrap_or_default(), mirror_verdict(status));
    let lag = status.counts.is_some_and(|counts| counts.mirroring > 0).then(|| {
        let side = if status.lag_within_limit { "within" } else { "above" };
        format!("{}, {} ({side} the limit)", lag(status.lag_ms), offsets(status.lag_offsets))
    });
    let lines = [
        ("name", mirror.name.clone()),
        ("ready", format!("{} ({})", status.ready, verdict.message)),
        ("source", config.source),
        ("source cluster", or_dash(present(&mirror.source_cluster_id))),
        ("source reachable", or_dash(status.source_reachable)),
        ("topics", selection(config.topics.as_ref())),
        ("groups", selection(config.groups.as_ref())),
        ("lag", or_dash(lag)),
        ("schema registry", or_dash(present(&status.schema_registry))),
        ("max lag", or_dash(config.max_lag_ms.map(format_millis))),
        ("bytes per second", config.bytes_per_second.map_or_else(|| "unlimited".to_owned(), format_size)),
        ("claimed by", or_dash(mirror.claim.as_ref().map(|claim| &claim.owner))),
    ];
    lines.iter().map(|(label, value)| format!("{label}: {}\n", escape(value))).collect()
}

/// Prints a mirror with its topics, groups and problems.
pub(crate) fn describe(form: Output, status: &v1::MirrorStatus) -> Result<(), CliError> {
    let mirror = status.mirror.clone().unwrap_or_default();
    let mut partitions = Vec::new();
    for topic in status.topics.iter().filter(|_| form == Output::Wide) {
        partitions.extend(topic.partitions.iter().map(|p| {
            let lag = or_dash(is_mirroring(topic).then(|| lag(p.lag_ms)));
            vec![topic.name.clone(), p.partition.to_string(), p.end.to_string(), lag, or_dash(p.lag_offsets)]
        }));
    }
    let problem =
        |p: &v1::MirrorProblem| vec![p.reason.clone(), or_dash(present(&p.topic)), p.message.clone()];
    let tables: [(&[&str], Vec<Vec<String>>); 4] = [
        (&TOPIC_HEADS, status.topics.iter().map(topic_columns).collect()),
        (&PARTITION_HEADS, partitions),
        (&GROUP_HEADS, status.groups.iter().map(group_columns).collect()),
        (&["PROBLEM", "TOPIC", "MESSAGE"], status.problems.iter().map(problem).collect()),
    ];
    let mut text = header(&mirror, status);
    for (heads, rows) in tables.into_iter().filter(|(_, rows)| !rows.is_empty()) {
        text.push_str(&format!("\n{}", table::columns(heads, rows)));
    }
    let more = (status.problem_count as usize).saturating_sub(status.problems.len());
    if more > 0 {
        text.push_str(&format!("and {more} more problems\n"));
    }
    if status.group_count as usize > status.groups.len() {
        text.push_str(&format!("only {} of {} groups are shown\n", status.groups.len(), status.group_count));
    }
    let mut value = summary_json(&mirror, status);
    value["groups"] = status.groups.iter().map(group_json).collect();
    value["uncopiedTopics"] = json!(status.uncopied_topics);
    value["topics"] = status.topics.iter().map(topic_json).collect();
    note_incomplete(status);
    table::object(form, &mirror.name, &text, &value)
}
