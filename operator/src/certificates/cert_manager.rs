//! The cert-manager Certificates of `spec.tls.issuerRef` and `spec.tls.ca.issuerRef`.

use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams},
};
use serde_json::Value;

use crate::{
    apply::{ApplyError, MANAGER_CHILDREN, would_change},
    names::LABEL_CLUSTER,
    render::ANNOTATION_COMMON_METADATA,
};

/// The most characters of cert-manager's message that are copied into a status.
const MAX_MESSAGE: usize = 300;

/// One Certificate of a Cluster.
pub(super) struct Certificate<'a> {
    pub(super) client: &'a Client,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    /// The Cluster's name.
    pub(super) cluster: &'a str,
}

/// What cert-manager has done with a Certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// cert-manager is not installed.
    NotInstalled,
    /// It has not issued the current spec yet. The text says so, with cert-manager's reason.
    Pending(String),
    /// The Secret matches the spec.
    Ready,
}

impl Certificate<'_> {
    /// Applies `desired` if it differs.
    pub(super) async fn apply(&self, desired: &Value) -> Result<Progress, ApplyError> {
        let live = match self.read().await? {
            Some(live) if !self.owns(&live) => {
                let why = "an object with this name already exists and does not belong to this Cluster";
                return Err(ApplyError::Invalid { what: self.describe(), why: why.to_owned() });
            }
            Some(live) if is_current(&live, desired) => Ok(live),
            _ => {
                let params = PatchParams::apply(MANAGER_CHILDREN).force();
                self.api().patch(self.name, &params, &Patch::Apply(desired)).await
            }
        };
        Ok(self.found(live)?.map_or(Progress::NotInstalled, |live| progress(&self.describe(), &live)))
    }

    /// Deletes it if it exists and belongs to the Cluster.
    pub(super) async fn delete(&self) -> Result<(), ApplyError> {
        if self.read().await?.is_some_and(|live| self.owns(&live)) {
            self.found(self.api().delete(self.name, &DeleteParams::default()).await)?;
        }
        Ok(())
    }

    async fn read(&self) -> Result<Option<DynamicObject>, ApplyError> {
        self.found(self.api().get(self.name).await)
    }

    /// The API server also responds with 404 if cert-manager is not installed.
    fn found<T>(&self, result: Result<T, kube::Error>) -> Result<Option<T>, ApplyError> {
        match result {
            Err(kube::Error::Api(s)) if s.code == 404 => Ok(None),
            other => other.map(Some).map_err(|e| ApplyError::kube(self.describe(), &e)),
        }
    }

    fn owns(&self, live: &DynamicObject) -> bool {
        live.labels().get(LABEL_CLUSTER).is_some_and(|cluster| cluster == self.cluster)
    }

    fn describe(&self) -> String {
        format!("Certificate {}/{}", self.namespace, self.name)
    }

    fn api(&self) -> Api<DynamicObject> {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"));
        Api::namespaced_with(self.client.clone(), self.namespace, &resource)
    }
}

fn is_current(live: &DynamicObject, desired: &Value) -> bool {
    let record = live.annotations().get(ANNOTATION_COMMON_METADATA).map(String::as_str);
    !would_change(&desired["spec"], &live.data["spec"])
        && desired["metadata"]["annotations"][ANNOTATION_COMMON_METADATA].as_str() == record
}

fn progress(what: &str, live: &DynamicObject) -> Progress {
    let condition = |type_: &str| {
        let all = live.data["status"]["conditions"].as_array()?;
        all.iter()
            .find(|c| c["type"] == type_ && c["observedGeneration"].as_i64() == live.metadata.generation)
    };
    if condition("Ready").is_some_and(|ready| ready["status"] == "True") {
        return Progress::Ready;
    }
    // cert-manager reports a failed request here. It reports a missing issuer only on the CertificateRequest.
    let failure = condition("Issuing").filter(|c| c["status"] == "False").and_then(|c| c["message"].as_str());
    let why = failure.unwrap_or("check that its issuer exists and is ready");
    let why: String = why.chars().take(MAX_MESSAGE).collect();
    Progress::Pending(format!("cert-manager has not issued the {what}: {why}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_conditions_of_the_current_generation_count() {
        let at = |generation: i64, type_: &str, status: &str| {
            let condition =
                json!({"type": type_, "status": status, "observedGeneration": 1, "message": "denied"});
            let live = json!({"metadata": {"generation": generation}, "status": {"conditions": [condition]}});
            progress("Certificate a/b", &serde_json::from_value(live).unwrap())
        };
        assert_eq!(at(1, "Ready", "True"), Progress::Ready);
        assert!(matches!(at(2, "Ready", "True"), Progress::Pending(why) if why.contains("check that")));
        assert!(matches!(at(1, "Issuing", "False"), Progress::Pending(why) if why.ends_with("a/b: denied")));
    }
}
