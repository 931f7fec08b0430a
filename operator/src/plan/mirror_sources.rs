//! Validates `spec.mirrorSources`. Brokers refuse most of these mistakes at their start, and would restart for ever.

use std::collections::BTreeSet;

use tidemill_crd::{
    ClusterSpec,
    cluster::{MirrorSource, SaslMechanism},
};
use tidemill_types::mirror::MIRRORS_LEVEL;

use super::{Input, kept};
use crate::{names::Role, render::source_port};

/// Returns the first problem, which starts with its field.
pub(super) fn check(spec: &ClusterSpec) -> Result<(), String> {
    let mut names = BTreeSet::new();
    for source in &spec.mirror_sources {
        let field = format!("spec.mirrorSources[{}]", source.name);
        if !names.insert(&source.name) {
            return Err(format!("{field}.name: two sources have this name"));
        }
        check_source(source).map_err(|why| format!("{field}.{why}"))?;
    }
    Ok(())
}

/// Refuses sources for an image whose brokers do not know their flag. Only the quorum's pods can tell what an image supports.
pub(super) fn check_image(input: &Input<'_>) -> Result<(), String> {
    if input.cluster.spec.mirror_sources.is_empty() {
        return Ok(());
    }
    let image = kept::image(input);
    let why = format!(
        "spec.mirrorSources: image {image} does not support mirrors; remove the sources, or upgrade to a version with feature level {MIRRORS_LEVEL}"
    );
    let is_too_old = match supported_level(input, &image) {
        Some(level) => level < MIRRORS_LEVEL,
        // A quorum that restarts must not let the flag through.
        None => input.cluster.status.iter().flat_map(|status| &status.conditions).any(|c| c.message == why),
    };
    if is_too_old { Err(why) } else { Ok(()) }
}

/// The highest feature level of `image`, if a member of the quorum that runs it responds.
fn supported_level(input: &Input<'_>, image: &str) -> Option<u32> {
    let (observed, name) = (input.observed, input.names.set(Role::Meta, None));
    let revision = observed.sets.get(&name).filter(|set| set.settled)?.update_revision.as_ref()?;
    let live = observed.children.get(&("StatefulSet".to_owned(), name))?;
    if live.pointer(kept::IMAGE)?.as_str()? != image {
        return None;
    }
    let current = observed.pods.values().filter(|pod| pod.revision.as_ref() == Some(revision));
    current.filter_map(|pod| Some(observed.metas.get(&pod.name)?.as_ref().ok()?.feature_level)).min()
}

fn check_source(source: &MirrorSource) -> Result<(), String> {
    if source.bootstrap_servers.is_empty() {
        return Err("bootstrapServers: at least one address is required".to_owned());
    }
    if let Some(address) = source.bootstrap_servers.iter().find(|address| source_port(address).is_none()) {
        return Err(format!("bootstrapServers: {address:?} must be HOST:PORT, with a port from 1 to 65535"));
    }
    if source.tls.as_ref().is_some_and(|tls| tls.ca.is_some() && tls.ca_secret_ref.is_some()) {
        return Err("tls: ca and caSecretRef are mutually exclusive".to_owned());
    }
    let Some(sasl) = &source.sasl else { return Ok(()) };
    match sasl.mechanism {
        SaslMechanism::Plain | SaslMechanism::OauthBearer if source.tls.is_none() => {
            Err("sasl: PLAIN and OAUTHBEARER send their secret to the source, and need tls".to_owned())
        }
        SaslMechanism::OauthBearer if sasl.username.is_some() => {
            Err("sasl.username: OAUTHBEARER takes no username".to_owned())
        }
        _ => Ok(()),
    }
}
