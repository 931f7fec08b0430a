//! The differences between two configurations of a group, as text.

use std::collections::BTreeSet;

use tidemill_types::{Assignor, StartAt, units::format_millis};

use super::group::{GroupWish, TopicPartition};

/// What is wished and not so.
pub(super) fn differences(wish: &GroupWish, old: Option<&GroupWish>) -> Vec<String> {
    let Some(old) = old else { return Vec::new() };
    let topics = |w: &GroupWish| w.topics.iter().cloned().collect::<Vec<_>>().join(",");
    let fixed = |w: &GroupWish| {
        let of = |(member, parts): (&String, &BTreeSet<TopicPartition>)| {
            let parts: Vec<String> = parts.iter().map(|(t, p)| format!("{t}/{p}")).collect();
            format!("{member}={}", parts.join(","))
        };
        w.fixed.iter().map(of).collect::<Vec<_>>().join(" ")
    };
    let keys: BTreeSet<&String> = old.settings.keys().chain(wish.settings.keys()).collect();
    let setting = |w: &GroupWish, key: &String| w.settings.get(key).cloned().unwrap_or_default();
    let settings = keys.into_iter().map(|key| (key.as_str(), setting(old, key), setting(wish, key)));
    let pairs = [
        ("mode", format!("{:?}", old.mode), format!("{:?}", wish.mode)),
        ("topics", topics(old), topics(wish)),
        ("assignment.strategy", shown_assignor(old.assignor), shown_assignor(wish.assignor)),
        ("assignment.static", fixed(old), fixed(wish)),
        ("startAt", shown_start(old.start_at), shown_start(wish.start_at)),
        (
            "offsetsRetention",
            shown_retention(old.offsets_retention_ms),
            shown_retention(wish.offsets_retention_ms),
        ),
    ];
    let text = |t: String| if t.is_empty() { "(none)".to_owned() } else { t };
    let differ = pairs.into_iter().chain(settings).filter(|(_, old, new)| old != new);
    differ.map(|(field, old, new)| format!("{field}: {} -> {}", text(old), text(new))).collect()
}

/// An assignor as in a spec.
#[must_use]
pub fn shown_assignor(a: Assignor) -> String {
    match a {
        Assignor::CooperativeSticky => "cooperative-sticky",
        Assignor::Range => "range",
        Assignor::Uniform => "uniform",
        Assignor::Static => "static",
    }
    .to_owned()
}

/// A start as in a spec; empty for none.
#[must_use]
pub fn shown_start(at: Option<StartAt>) -> String {
    match at {
        None => String::new(),
        Some(StartAt::Earliest) => "earliest".to_owned(),
        Some(StartAt::Latest) => "latest".to_owned(),
        Some(StartAt::Timestamp(ms)) => {
            jiff::Timestamp::from_millisecond(ms).map_or_else(|_| format!("{ms} ms"), |t| t.to_string())
        }
    }
}

/// A retention of offsets as a spec writes it.
#[must_use]
pub fn shown_retention(ms: Option<u64>) -> String {
    ms.map_or_else(|| "Unlimited".to_owned(), format_millis)
}
