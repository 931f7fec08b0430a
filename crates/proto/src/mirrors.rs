//! The messages of the Mirrors service for the types of `tidemill-types`.

use tidemill_types::{
    mirror::{MirrorRecord, MirrorSpec, NameFilter, PromotionMode},
    user::NamePattern,
};

use crate::v1;

fn texts(patterns: &[NamePattern]) -> Vec<String> {
    patterns.iter().map(ToString::to_string).collect()
}

impl From<&NameFilter> for v1::MirrorFilter {
    fn from(filter: &NameFilter) -> Self {
        Self { include: texts(&filter.include), exclude: texts(&filter.exclude) }
    }
}

impl From<&MirrorSpec> for v1::MirrorConfig {
    fn from(spec: &MirrorSpec) -> Self {
        Self {
            source: spec.source.clone(),
            topics: Some(v1::MirrorFilter::from(&spec.topics)),
            groups: Some(v1::MirrorFilter::from(&spec.groups)),
            max_lag_ms: Some(spec.max_lag_ms),
            bytes_per_second: spec.bytes_per_second,
            promote: spec.promote.as_ref().map(|promote| v1::MirrorPromotion {
                topics: texts(&promote.topics),
                forced: promote.mode == PromotionMode::Forced,
            }),
            resync: spec.resync.as_ref().map(|resync| v1::MirrorResync {
                id: resync.id.clone(),
                topics: resync.topics.iter().map(ToString::to_string).collect(),
            }),
        }
    }
}

impl From<&MirrorRecord> for v1::Mirror {
    fn from(record: &MirrorRecord) -> Self {
        Self {
            name: record.name.clone(),
            config: Some(v1::MirrorConfig::from(&record.spec)),
            claim: record.claim.clone().map(|claim| v1::MirrorClaim { uid: claim.uid, owner: claim.owner }),
            source_cluster_id: record.source_cluster.clone().unwrap_or_default(),
            pending_resyncs: u32::try_from(record.resyncing.len()).unwrap_or(u32::MAX),
        }
    }
}
