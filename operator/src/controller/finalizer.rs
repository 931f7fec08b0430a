//! Finalizers.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams},
};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::PassError;
use crate::context::Context;

/// Whether an object has a finalizer.
pub(super) fn has(object: &impl ResourceExt, finalizer: &str) -> bool {
    object.finalizers().iter().any(|f| f == finalizer)
}

/// Versions of an object that goes, and that others change meanwhile.
const TRIES: usize = 5;

/// Sets or takes away a finalizer, by resourceVersion, so that those of others are never lost. An object that is gone, or that
/// is another one by now, needs none.
pub(super) async fn set<K>(
    context: &Context,
    object: &K,
    finalizer: &str,
    wished: bool,
) -> Result<(), PassError>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let namespace = object.namespace().unwrap_or_default();
    let api: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    let mut newest = object.clone();
    let mut tries = 1;
    loop {
        let mut all: Vec<String> = newest.finalizers().iter().filter(|f| *f != finalizer).cloned().collect();
        if wished {
            all.push(finalizer.to_owned());
        }
        let patch = json!({"metadata": {"finalizers": all, "resourceVersion": newest.resource_version()}});
        match api.patch(&object.name_any(), &PatchParams::default(), &Patch::Merge(patch)).await {
            Ok(_) => return Ok(()),
            Err(kube::Error::Api(s)) if s.code == 404 => return Ok(()),
            // Changed meanwhile: the newer object comes as an event, and may wish for something else.
            Err(kube::Error::Api(s)) if s.code == 409 && object.meta().deletion_timestamp.is_none() => {
                return Ok(());
            }
            // What was done for one that goes stays done: others wait for its end.
            Err(kube::Error::Api(s)) if s.code == 409 && tries < TRIES => {
                let now = api.get_opt(&object.name_any()).await;
                match now.map_err(PassError::kube("reading an object that is being deleted"))? {
                    Some(now) if now.uid() == object.uid() => newest = now,
                    _ => return Ok(()),
                }
            }
            Err(e) => return Err(PassError::kube("updating the finalizer")(e)),
        }
        tries += 1;
    }
}
