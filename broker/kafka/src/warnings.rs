//! Warns of a topic whose replication factor or `min.insync.replicas` reads back higher than the cluster can make it.

use tidemill_types::TopicConfig;

use crate::{call::Call, replicas, topic_config};

/// The read-only key that has the warning. It exists only while there is one, and setting it changes nothing, so tools can write
/// back or copy what they have read.
pub(crate) const KEY: &str = "tidemill.warning";

/// What a topic lacks, if the cluster can give it `available` replicas.
fn shortfall(config: &TopicConfig, available: u8) -> Option<String> {
    let (factor, least) = (replicas::factor(config), topic_config::min_in_sync(config));
    let synced = config.replication.ack_quorum;
    let mut missing: Vec<String> = Vec::new();
    if factor > available {
        missing.push(format!("it asks for {factor} replicas and has {available}"));
    }
    if least > synced {
        missing.push(format!("min.insync.replicas is {least}, but a write waits for only {synced}"));
    }
    (!missing.is_empty()).then(|| format!("{}: the cluster has too few bookies", missing.join(", and ")))
}

/// The warning of a topic with this configuration.
pub(crate) fn of(call: &Call, config: &TopicConfig) -> Option<String> {
    shortfall(config, call.broker.admin().available_replicas(config))
}

/// Logs the warning of a topic that a request has created or changed, unless it had the same one `before`.
pub(crate) fn log(call: &Call, topic: &str, before: Option<&TopicConfig>, after: &TopicConfig) {
    let known = before.and_then(|before| of(call, before));
    if let Some(warning) = of(call, after).filter(|warning| known.as_ref() != Some(warning)) {
        tracing::warn!(%topic, %warning, "a topic lacks a protection that it asks for");
    }
}
