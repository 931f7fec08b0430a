//! Volume claims of StatefulSets.

use serde_json::{Value, json};

use crate::{
    CommonMetadata,
    cluster::Storage,
    names::{ANNOTATION_ARGO_SYNC, ANNOTATION_UUID, Names, Role},
};

/// Name of the volume in a pod.
pub const CLAIM: &str = "data";

/// Name of a pod's volume claim.
#[must_use]
pub fn claim_name(set: &str, ordinal: i32) -> String {
    format!("{CLAIM}-{set}-{ordinal}")
}

/// Name of the volume claim of a pod.
#[must_use]
pub fn claim_of(pod: &str) -> String {
    format!("{CLAIM}-{pod}")
}

/// The annotations of a claim whose volume has data. Claims have the label `app.kubernetes.io/instance` and no owner, so Argo CD
/// with label tracking would otherwise prune them. They are not in the claim template, which is immutable.
#[must_use]
pub fn claim_annotations(uuid: &str) -> Value {
    json!({
        ANNOTATION_UUID: uuid,
        ANNOTATION_ARGO_SYNC: "Prune=false,Delete=false",
        "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
    })
}

/// The claim template of a set.
pub(super) fn template(
    names: &Names,
    role: Role,
    pool: Option<&str>,
    storage: &Storage,
    common: &CommonMetadata,
) -> Value {
    let mut spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "volumeMode": "Filesystem",
        "resources": {"requests": {"storage": storage.size}},
    });
    if let (Some(class), Some(spec)) = (&storage.class, spec.as_object_mut()) {
        spec.insert("storageClassName".to_owned(), json!(class));
    }
    let mut metadata = json!({"name": CLAIM, "labels": names.labels(Some(role), pool)});
    common.with_record().add_to(&mut metadata);
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": spec,
    })
}
