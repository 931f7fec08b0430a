//! From a Mirror to the configuration that the cluster stores, under the cluster's own rules.

use tidemill_proto::v1;
use tidemill_types::{
    TopicName,
    mirror::{self as stored, MirrorPromotion, MirrorResync, NameFilter},
    user::{InvalidUser, NamePattern},
};

use super::{Mirror, NameSelection, Promotion, PromotionMode, Resync};
use crate::{Quantity, topic::Violation};

fn patterns(texts: &[String]) -> Vec<NamePattern> {
    texts.iter().map(|text| NamePattern::parse(text)).collect()
}

fn filter(selection: &NameSelection) -> NameFilter {
    NameFilter { include: patterns(&selection.include), exclude: patterns(&selection.exclude) }
}

fn promotion(promote: &Promotion) -> MirrorPromotion {
    let mode = match promote.mode {
        PromotionMode::Planned => stored::PromotionMode::Planned,
        PromotionMode::Forced => stored::PromotionMode::Forced,
    };
    MirrorPromotion { topics: patterns(&promote.topics), mode }
}

fn resync(resync: &Resync) -> Result<MirrorResync, Violation> {
    let mut topics = Vec::new();
    for name in &resync.topics {
        let invalid = || Violation::new("spec.resync.topics", format!("{name:?} is not the name of a topic"));
        topics.push(TopicName::new(name).ok().ok_or_else(invalid)?);
    }
    Ok(MirrorResync { id: resync.id.clone(), topics })
}

/// Names the field as a manifest does.
fn violation(error: &InvalidUser) -> Violation {
    let expected =
        |unit: &str| format!("invalid value {}{unit}: expected {}{unit}", error.found, error.allowed);
    match error.field {
        "name" => Violation::new("metadata.name", expected("")),
        "max_lag_ms" => Violation::new("spec.maxLag", expected("ms")),
        "bytes_per_second" => Violation::new("spec.bytesPerSecond", expected("")),
        field => Violation::new(&format!("spec.{field}"), expected("")),
    }
}

/// The complete configuration of a Mirror.
///
/// # Errors
/// The first rule that it breaks.
pub fn config(mirror: &Mirror) -> Result<v1::MirrorConfig, Violation> {
    let spec = &mirror.spec;
    let rate = spec.bytes_per_second.as_ref().map(Quantity::bytes).transpose();
    let wanted = stored::MirrorSpec {
        source: spec.source.clone(),
        topics: filter(&spec.topics),
        groups: filter(&spec.groups),
        max_lag_ms: spec.max_lag.millis().map_err(|e| Violation::new("spec.maxLag", e.to_string()))?,
        bytes_per_second: rate.map_err(|e| Violation::new("spec.bytesPerSecond", e.to_string()))?,
        promote: spec.promote.as_ref().map(promotion),
        resync: spec.resync.as_ref().map(resync).transpose()?,
    };
    stored::check_mirror_name(mirror.mirror_name())
        .and_then(|()| wanted.check())
        .map_err(|e| violation(&e))?;
    Ok(v1::MirrorConfig::from(&wanted))
}

/// What is wrong with a Mirror, for clusters without Kubernetes.
#[must_use]
pub fn validate(mirror: &Mirror) -> Vec<Violation> {
    config(mirror).err().into_iter().collect()
}
