//! A copy of the Cluster's CA certificates beside each User, because a pod cannot mount a ConfigMap of another namespace.

use std::collections::BTreeMap;

use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{
    Api, Resource, ResourceExt,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::json;
use tidemill_crd::{Outcome, User, Verdict};

use super::{Failure, LABEL_CHILD};
use crate::{
    context::Context,
    controller::PassError,
    render::{ANNOTATION_COMMON_METADATA, MetadataPatch},
    secrets::{CA_KEY, ca_bundle},
};

/// Creates or updates the ConfigMap, and sets `status` to its name.
pub(super) async fn converge(
    context: &Context,
    user: &User,
    status: &mut Option<String>,
) -> Result<(), Failure> {
    let bundle = ca_bundle(&context.client, user.cluster_namespace(), &user.spec.cluster_ref.name).await;
    let Some(bundle) = bundle.map_err(PassError::kube("reading the Cluster's CA certificates"))? else {
        return Ok(());
    };
    let name = user.ca_config_map_name();
    let api = Api::<ConfigMap>::namespaced(context.client.clone(), user.own_namespace());
    let common = user.spec.common_metadata.without_invalid();
    let mut labels = common.labels.clone();
    labels.insert(LABEL_CHILD.to_owned(), "ca".to_owned());
    let mut wanted = ConfigMap {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            labels: Some(labels),
            annotations: Some(common.with_record().annotations),
            owner_references: user.controller_owner_ref(&()).map(|mut owner| {
                // It would need the right to update the finalizers of Users.
                owner.block_owner_deletion = None;
                vec![owner]
            }),
            ..ObjectMeta::default()
        },
        data: Some(BTreeMap::from([(CA_KEY.to_owned(), bundle)])),
        ..ConfigMap::default()
    };
    let written = match api.get_opt(&name).await.map_err(PassError::kube("reading the CA ConfigMap"))? {
        None => api.create(&PostParams::default(), &wanted).await,
        Some(live) if !belongs_to(&live, user) => {
            *status = None;
            let why =
                format!("ConfigMap {name} exists and does not belong to this User: delete or rename it");
            return Err(Verdict::new(Outcome::Rejected, "ConfigMapConflict", why).into());
        }
        Some(live) if is_current(&live, &wanted) => Ok(live),
        Some(live) => {
            wanted.metadata.resource_version = live.resource_version();
            let mut patch = json!(wanted);
            if let Some(mut changes) = MetadataPatch::new(record(&live), &common) {
                changes.labels.insert(LABEL_CHILD.to_owned(), Some("ca".to_owned()));
                patch["metadata"]["labels"] = json!(changes.labels);
                patch["metadata"]["annotations"] = json!(changes.annotations);
            }
            api.patch(&name, &PatchParams::default(), &Patch::Merge(&patch)).await
        }
    };
    written.map_err(PassError::kube("writing the CA ConfigMap"))?;
    *status = Some(name);
    Ok(())
}

/// The label also identifies a ConfigMap that an earlier User of this name left behind.
fn belongs_to(map: &ConfigMap, user: &User) -> bool {
    map.labels().contains_key(LABEL_CHILD)
        || map.owner_references().iter().any(|owner| Some(&owner.uid) == user.metadata.uid.as_ref())
}

fn record(map: &ConfigMap) -> Option<&str> {
    map.annotations().get(ANNOTATION_COMMON_METADATA).map(String::as_str)
}

fn is_current(live: &ConfigMap, wanted: &ConfigMap) -> bool {
    let bundle = |map: &ConfigMap| map.data.as_ref().and_then(|data| data.get(CA_KEY)).cloned();
    bundle(live) == bundle(wanted)
        && record(live) == record(wanted)
        && live.labels().contains_key(LABEL_CHILD)
        && live.owner_references() == wanted.owner_references()
}
