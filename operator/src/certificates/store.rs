//! The CA keys: one Secret per Cluster in the operator's own namespace, where the Cluster's users cannot read it.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::{ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, PostParams},
};
use tidemill_crd::{Cluster, CommonMetadata};
use tokio_util::sync::CancellationToken;

use super::{State, supplied};
use crate::{
    apply::ApplyError,
    context::Context,
    names::{LABEL_CLUSTER, Names},
    render::{ANNOTATION_COMMON_METADATA, MetadataPatch},
    secrets::{LABEL_NAMESPACE, secret_type},
};

const KIND: &str = "ca";
const KEY: &str = "state.json";
/// The Secret's name is this and the Cluster's uid.
const PREFIX: &str = "tidemill-ca-";
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn api(context: &Context) -> Api<Secret> {
    Api::namespaced(context.client.clone(), &context.settings.own_namespace)
}

/// The labels of a Cluster's objects in the operator's namespace.
pub(super) fn labels(names: &Names) -> BTreeMap<String, String> {
    BTreeMap::from([
        (LABEL_CLUSTER.to_owned(), names.cluster.clone()),
        (LABEL_NAMESPACE.to_owned(), names.namespace.clone()),
    ])
}

fn parse(secret: &Secret) -> Option<State> {
    // The parser's error could quote a key.
    let state = secret.data.as_ref()?.get(KEY).and_then(|text| serde_json::from_slice(&text.0).ok());
    if state.is_none() {
        tracing::warn!(secret = secret.name_any(), "the CA cannot be read and counts as lost");
    }
    state
}

/// One Cluster's Secret as it was last read or written.
pub(super) struct Stored {
    metadata: ObjectMeta,
    /// The metadata has changes that are not written yet.
    is_relabeled: bool,
    pub(super) state: Option<State>,
}

impl Stored {
    pub(super) async fn read(context: &Context, names: &Names, uid: &str) -> Result<Self, kube::Error> {
        let name = format!("{PREFIX}{uid}");
        if let Some(secret) = api(context).get_opt(&name).await? {
            return Ok(Self { state: parse(&secret), metadata: secret.metadata, is_relabeled: false });
        }
        let metadata = ObjectMeta { name: Some(name), labels: Some(labels(names)), ..ObjectMeta::default() };
        Ok(Self { metadata, is_relabeled: false, state: None })
    }

    /// Sets the labels that the Secret gets with the next write.
    pub(super) fn label(&mut self, common: &CommonMetadata) {
        let record = self.metadata.annotations.as_ref().and_then(|all| all.get(ANNOTATION_COMMON_METADATA));
        let Some(patch) = MetadataPatch::new(record.map(String::as_str), common) else { return };
        patch_keys(&mut self.metadata.labels, patch.labels);
        patch_keys(&mut self.metadata.annotations, patch.annotations);
        self.is_relabeled = true;
    }

    /// Writes `state` if it differs. It fails if another operator has written since the read.
    pub(super) async fn write(&mut self, context: &Context, state: &State) -> Result<(), kube::Error> {
        if self.state.as_ref() == Some(state) && !self.is_relabeled {
            return Ok(());
        }
        let text = serde_json::to_vec(state).map_err(kube::Error::SerdeError)?;
        let secret = Secret {
            metadata: self.metadata.clone(),
            type_: Some(secret_type(KIND)),
            data: Some(BTreeMap::from([(KEY.to_owned(), ByteString(text))])),
            ..Secret::default()
        };
        let (api, params) = (api(context), PostParams::default());
        let written = match &self.metadata.resource_version {
            Some(_) => api.replace(&secret.name_any(), &params, &secret).await?,
            None => api.create(&params, &secret).await?,
        };
        *self = Self { metadata: written.metadata, is_relabeled: false, state: Some(state.clone()) };
        Ok(())
    }
}

fn patch_keys(entries: &mut Option<BTreeMap<String, String>>, changes: BTreeMap<String, Option<String>>) {
    let entries = entries.get_or_insert_default();
    entries.retain(|key, _| !changes.contains_key(key));
    entries.extend(changes.into_iter().filter_map(|(key, value)| Some((key, value?))));
}

/// The Secrets of one kind of the Clusters that this operator watches, with the Cluster's uid, which follows `prefix` in their names.
async fn list(context: &Context, kind: &str, prefix: &str) -> Result<Vec<(String, Secret)>, kube::Error> {
    let mut params = ListParams::default().fields(&format!("type={}", secret_type(kind)));
    if let Some(namespace) = &context.settings.namespace {
        params = params.labels(&format!("{LABEL_NAMESPACE}={namespace}"));
    }
    let secrets = api(context).list(&params).await?.into_iter();
    Ok(secrets.filter_map(|s| Some((s.name_any().strip_prefix(prefix)?.to_owned(), s))).collect())
}

/// Lets a new process dial every Cluster before it has reconciled it. After a failure, the Cluster's next pass does that.
pub(crate) async fn load(context: &Context) {
    let secrets = list(context, KIND, PREFIX).await;
    let secrets = secrets.inspect_err(|error| tracing::warn!(%error, "cannot load the Clusters' CAs"));
    for (uid, secret) in secrets.unwrap_or_default() {
        if let Err(error) = context.dial_with(&uid, parse(&secret).as_ref(), super::now()) {
            tracing::warn!(secret = secret.name_any(), error, "cannot use the CA");
        }
    }
}

/// Deletes the keys of deleted Clusters until `stop`. An owner reference cannot cross namespaces, and with a finalizer no Cluster
/// could be deleted without the operator.
pub(crate) async fn sweep(context: Arc<Context>, stop: CancellationToken) {
    while stop.run_until_cancelled(tokio::time::sleep(SWEEP_INTERVAL)).await.is_some() {
        if let Err(error) = sweep_once(&context).await {
            tracing::warn!(%error, "cannot delete the CAs of deleted Clusters");
        }
    }
}

async fn sweep_once(context: &Context) -> Result<(), ApplyError> {
    let failed = |e| ApplyError::kube("the Secrets with CAs".to_owned(), &e);
    // In this order, the Cluster of every listed Secret is listed too, unless it was deleted.
    let secrets = list(context, KIND, PREFIX).await.map_err(failed)?;
    let issued = list(context, supplied::KIND, supplied::PREFIX).await.map_err(failed)?;
    if secrets.is_empty() && issued.is_empty() {
        return Ok(());
    }
    let clusters: Api<Cluster> = match &context.settings.namespace {
        Some(namespace) => Api::namespaced(context.client.clone(), namespace),
        None => Api::all(context.client.clone()),
    };
    let clusters = clusters.list_metadata(&ListParams::default()).await.map_err(failed)?;
    let live: HashSet<String> = clusters.into_iter().filter_map(|c| c.metadata.uid).collect();
    for (uid, secret) in secrets.iter().filter(|(uid, _)| !live.contains(uid)) {
        api(context).delete(&secret.name_any(), &DeleteParams::default()).await.map_err(failed)?;
        context.forget(uid);
        tracing::info!(secret = secret.name_any(), "deleted the CA of a deleted Cluster");
    }
    for (_, secret) in issued.iter().filter(|(uid, _)| !live.contains(uid)) {
        supplied::remove(context, secret).await?;
    }
    Ok(())
}
