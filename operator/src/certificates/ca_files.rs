//! The ConfigMaps of `spec.security.clientCa` and `spec.security.oidc.ca`. A broker cannot start without them.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;

use super::Upkeep;
use crate::{apply::ApplyError, secrets::CA_KEY};

impl Upkeep<'_> {
    /// Describes the first of these files that is missing or has no certificate.
    pub(super) async fn missing_ca_file(&self) -> Result<Option<String>, ApplyError> {
        let Some(security) = &self.cluster.spec.security else { return Ok(None) };
        let api: Api<ConfigMap> = Api::namespaced(self.context.client.clone(), &self.names.namespace);
        let of_issuers = security.oidc.as_ref().and_then(|oidc| oidc.ca.as_ref());
        for (field, ca) in [("clientCa", security.client_ca.as_ref()), ("oidc.ca", of_issuers)] {
            let Some(ca) = ca else { continue };
            let (name, key) = (&ca.name, ca.key.as_deref().unwrap_or(CA_KEY));
            // The name becomes part of a URL.
            let map = if name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b)) {
                api.get_opt(name).await.map_err(|e| ApplyError::kube(format!("ConfigMap {name}"), &e))?
            } else {
                None
            };
            if !map.is_some_and(|map| has_certificate(&map, key)) {
                return Ok(Some(format!(
                    "a ConfigMap {name} with PEM certificates in the key {key} (spec.security.{field})"
                )));
            }
        }
        Ok(None)
    }
}

fn has_certificate(map: &ConfigMap, key: &str) -> bool {
    let text = map.data.as_ref().and_then(|data| data.get(key)).map(String::as_bytes);
    let bytes = text.or_else(|| Some(&map.binary_data.as_ref()?.get(key)?.0));
    bytes.is_some_and(|bytes| String::from_utf8_lossy(bytes).contains("-----BEGIN CERTIFICATE-----"))
}
