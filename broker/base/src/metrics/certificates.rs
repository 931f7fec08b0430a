//! The certificates with which a broker verifies other services, or logs in to them.

use std::path::PathBuf;

use tidemill_runtime::Metrics;

use crate::config::BrokerConfig;

/// Reports when they expire.
pub fn watch(config: &BrokerConfig, metrics: &Metrics) {
    for file in files(config) {
        metrics.watch_certificates(file);
    }
}

fn files(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut files = Vec::new();
    files.extend(
        [&config.auth_oidc_ca_file, &config.offload_ca_file].map(|file| file.as_ref().map(PathBuf::from)),
    );
    for source in &config.mirror_sources {
        if let Some(tls) = &source.tls {
            files.extend([&tls.ca_file, &tls.pinned_file, &tls.certificate_file].map(Clone::clone));
        }
        if let Some(oauth) = source.sasl.as_ref().and_then(|sasl| sasl.oauth.as_ref()) {
            files.push(oauth.ca_file.clone());
        }
        if let Some(registry) = &source.schema_registry {
            files.extend([&registry.ca_file, &registry.certificate_file].map(Clone::clone));
        }
    }
    files.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_certificate_is_watched_and_no_key() {
        let oauth = json!({"token-url": "", "client-id": "", "client-secret-file": "secret", "ca-file": "e"});
        let source = json!({
            "name": "old",
            "bootstrap-servers": [],
            "tls": {"ca-file": "c", "certificate-file": "d", "key-file": "key"},
            "sasl": {"mechanism": "OAUTHBEARER", "oauth": oauth},
            "schema-registry": {"url": "", "ca-file": "f", "certificate-file": "g", "key-file": "key"},
        });
        let config = BrokerConfig {
            auth_oidc_ca_file: Some("a".to_owned()),
            offload_ca_file: Some("b".to_owned()),
            mirror_sources: vec![serde_json::from_value(source).unwrap()],
            ..BrokerConfig::default()
        };
        assert_eq!(files(&config), ["a", "b", "c", "d", "e", "f", "g"].map(PathBuf::from));
    }
}
