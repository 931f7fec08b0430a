//! The cert-manager Certificate of `spec.tls.issuerRef`.

use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams},
};
use serde_json::Value;

use crate::{
    apply::{ApplyError, MANAGER_CHILDREN, would_change},
    names::{LABEL_CLUSTER, Names},
};

/// Applies the Certificate, or deletes it if there is no `wish`. Returns whether it exists, which it cannot without cert-manager.
pub(super) async fn align(client: &Client, names: &Names, wish: Option<&Value>) -> Result<bool, ApplyError> {
    let name = names.public_secret();
    let what = format!("Certificate {name}");
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"));
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &names.namespace, &resource);
    let live = match api.get(&name).await {
        Ok(live) => Some(live),
        Err(kube::Error::Api(s)) if s.code == 404 => None,
        Err(e) => return Err(ApplyError::kube(what, &e)),
    };
    let foreign = live.as_ref().is_some_and(|c| c.labels().get(LABEL_CLUSTER) != Some(&names.cluster));
    let result = match (wish, live) {
        (Some(_), _) if foreign => {
            let why = "an object with this name already exists and does not belong to this Cluster";
            return Err(ApplyError::Invalid { what, why: why.to_owned() });
        }
        (Some(wish), Some(live)) if !would_change(&wish["spec"], &live.data["spec"]) => Ok(true),
        (Some(wish), _) => {
            let params = PatchParams::apply(MANAGER_CHILDREN).force();
            api.patch(&name, &params, &Patch::Apply(wish)).await.map(|_| true)
        }
        (None, Some(_)) if !foreign => api.delete(&name, &DeleteParams::default()).await.map(|_| false),
        (None, _) => Ok(false),
    };
    match result {
        Err(kube::Error::Api(s)) if s.code == 404 => Ok(false),
        other => other.map_err(|e| ApplyError::kube(what, &e)),
    }
}
