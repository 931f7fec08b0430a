//! Validates `spec.mirrorSources`. Brokers refuse most of these mistakes at their start, and would restart for ever.

use std::collections::BTreeSet;

use tidemill_crd::{
    ClusterSpec,
    cluster::{MirrorSource, SaslMechanism},
};

use crate::render::source_port;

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
