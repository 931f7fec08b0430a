//! Server-side apply of a child.

use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};

use super::{ApplyError, MANAGER_CHILDREN, Site, would_change};
use crate::{
    digest,
    names::{ANNOTATION_HASH, LABEL_CLUSTER},
    observe::Kind,
};

impl Site<'_> {
    /// Applies it, unless it is as wished already (rule 3). The hash of what was applied tells when a field is to be taken
    /// away, the comparison when somebody else changed one.
    pub(super) async fn child(&self, mut child: Value) -> Result<Option<String>, ApplyError> {
        let text = |path: &str| child.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
        let (kind, name) = (text("/kind"), text("/metadata/name"));
        let owner = text("/metadata/ownerReferences/0/uid");
        let hash = digest::short(&child);
        if let Some(metadata) = child.get_mut("metadata").and_then(Value::as_object_mut) {
            let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
            if let Some(annotations) = annotations.as_object_mut() {
                annotations.insert(ANNOTATION_HASH.to_owned(), json!(hash));
            }
        }
        let live = self.observed.children.get(&(kind.clone(), name.clone()));
        if live.is_some_and(|live| !would_change(&child, live)) {
            return Ok(None);
        }
        let what = format!("{kind} {name}");
        let Some(known) = Kind::of(&kind) else {
            return Err(ApplyError::Invalid {
                what,
                why: "the operator does not manage this kind".to_owned(),
            });
        };
        let api = self.dynamic(known);
        // What carries this Cluster's label was seen. Anything else of that name is somebody's: taking its fields over would break it.
        if live.is_none()
            && let Some(there) = api.get_opt(&name).await.map_err(|e| ApplyError::kube(what.clone(), &e))?
            && there.labels().get(LABEL_CLUSTER) != Some(&self.names.cluster)
            && there.owner_references().iter().all(|o| o.uid != owner)
        {
            let why = "an object with this name already exists and does not belong to this Cluster: rename one of them";
            return Err(ApplyError::Invalid { what, why: why.to_owned() });
        }
        let applied = api
            .patch(&name, &PatchParams::apply(MANAGER_CHILDREN).force(), &Patch::Apply(&child))
            .await
            .map_err(|e| ApplyError::kube(what.clone(), &e))?;
        // An admission policy may rewrite what is applied, so that the object differs for ever although applying changes nothing.
        let before = live.and_then(|live| live["metadata"]["resourceVersion"].as_str());
        Ok((applied.resource_version().as_deref() != before).then_some(what))
    }
}
