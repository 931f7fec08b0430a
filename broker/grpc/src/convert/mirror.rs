//! Requests and responses of the Mirrors service.

use tidemill_broker_core::{RequestError, api::ApplyMirror, names::topic_name, quoted};
use tidemill_proto::v1;
use tidemill_types::{
    Claim,
    mirror::{DEFAULT_MAX_LAG_MS, MirrorPromotion, MirrorResync, MirrorSpec, NameFilter, PromotionMode},
    user::NamePattern,
};

use super::{control, error};

pub(crate) fn patterns(texts: &[String]) -> Vec<NamePattern> {
    texts.iter().map(|text| NamePattern::parse(text)).collect()
}

pub(crate) fn mode(forced: bool) -> PromotionMode {
    if forced { PromotionMode::Forced } else { PromotionMode::Planned }
}

fn filter(message: Option<&v1::MirrorFilter>) -> NameFilter {
    message.map_or_else(NameFilter::all, |given| NameFilter {
        include: patterns(&given.include),
        exclude: patterns(&given.exclude),
    })
}

pub(crate) fn resync(message: v1::MirrorResync) -> Result<MirrorResync, RequestError> {
    let mut topics = Vec::with_capacity(message.topics.len());
    for name in &message.topics {
        let invalid = |_| RequestError::invalid("resync.topics", quoted(name), "a topic name, not a pattern");
        topics.push(topic_name(name).map_err(invalid)?);
    }
    Ok(MirrorResync { id: message.id, topics })
}

pub(crate) fn application(r: v1::ApplyMirrorRequest) -> Result<ApplyMirror, RequestError> {
    let config = r.config.ok_or_else(|| RequestError::missing("config", "a configuration with a source"))?;
    let spec = MirrorSpec {
        source: config.source,
        topics: filter(config.topics.as_ref()),
        groups: filter(config.groups.as_ref()),
        max_lag_ms: config.max_lag_ms.unwrap_or(DEFAULT_MAX_LAG_MS),
        bytes_per_second: config.bytes_per_second,
        promote: config
            .promote
            .map(|p| MirrorPromotion { topics: patterns(&p.topics), mode: mode(p.forced) }),
        resync: config.resync.map(resync).transpose()?,
    };
    Ok(ApplyMirror {
        name: r.name,
        spec,
        claim: r.claim.map(|claim| Claim { uid: claim.uid, owner: claim.owner }),
        adoption: control::adoption(r.adoption)?,
        dry_run: r.dry_run,
    })
}

pub(crate) fn read_only_result(result: Result<Option<String>, RequestError>) -> v1::ReadOnlyResult {
    match result {
        Ok(blocker) => v1::ReadOnlyResult { blocker: blocker.unwrap_or_default(), error: None },
        Err(e) => v1::ReadOnlyResult { blocker: String::new(), error: Some(error::item(&e)) },
    }
}
