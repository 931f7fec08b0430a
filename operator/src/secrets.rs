//! Write-only access to Secrets. Outside its own namespace the operator may create and update Secrets, but never read them.
//!
//! Every Secret has a type that starts with `tidemill.dev/`. A Secret's type is immutable, so the API server refuses to overwrite one
//! that was created for another purpose.

use std::{collections::BTreeMap, fmt};

use k8s_openapi::{
    ByteString,
    api::core::v1::{ConfigMap, Secret},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, Client, api::PostParams};
use tidemill_crd::CommonMetadata;

pub use crate::names::{CA_KEY, ca_config_map};

/// Label of a Secret in the operator's namespace, with the namespace of its Cluster.
pub(crate) const LABEL_NAMESPACE: &str = "tidemill.dev/cluster-namespace";

/// A Secret of the operator, without its contents.
#[derive(Clone)]
pub struct OwnedSecret<K = &'static str> {
    /// Its namespace, which is also its owner's.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The end of its type: `user` gives `tidemill.dev/user`.
    pub kind: K,
    /// The object with which it is deleted, from `Resource::owner_ref`.
    pub owner: OwnerReference,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Further labels and annotations from its owner's spec.
    pub common: CommonMetadata,
}

impl<K> fmt::Debug for OwnedSecret<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret {}/{}", self.namespace, self.name)
    }
}

impl<K: AsRef<str>> OwnedSecret<K> {
    /// Creates the Secret, or replaces all of its contents.
    ///
    /// # Errors
    /// The API server's. The code is 422 or 403 if a Secret of another type has this name.
    pub async fn put(&self, client: &Client, data: BTreeMap<String, String>) -> Result<(), kube::Error> {
        let (api, secret) = (self.api(client), self.object(data));
        match api.create(&PostParams::default(), &secret).await {
            Err(kube::Error::Api(s)) if s.code == 409 => {
                api.replace(&self.name, &PostParams::default(), &secret).await.map(drop)
            }
            created => created.map(drop),
        }
    }

    /// Whether any Secret has this name. It asks with a dry run of a creation.
    ///
    /// # Errors
    /// The API server's.
    pub async fn exists(&self, client: &Client) -> Result<bool, kube::Error> {
        let dry_run = PostParams { dry_run: true, ..PostParams::default() };
        match self.api(client).create(&dry_run, &self.object(BTreeMap::new())).await {
            Ok(_) => Ok(false),
            Err(kube::Error::Api(s)) if s.code == 409 => Ok(true),
            Err(e) => Err(e),
        }
    }

    /// Whether [`Self::put`] could replace the existing Secret, which needs the same type. It asks with a dry run.
    ///
    /// # Errors
    /// The API server's.
    pub async fn is_replaceable(&self, client: &Client) -> Result<bool, kube::Error> {
        let dry_run = PostParams { dry_run: true, ..PostParams::default() };
        match self.api(client).replace(&self.name, &dry_run, &self.object(BTreeMap::new())).await {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(s)) if s.code == 422 => Ok(false),
            Err(e) => Err(e),
        }
    }

    fn api(&self, client: &Client) -> Api<Secret> {
        Api::namespaced(client.clone(), &self.namespace)
    }

    fn object(&self, data: BTreeMap<String, String>) -> Secret {
        let mut labels = self.common.labels.clone();
        labels.extend(self.labels.clone());
        Secret {
            metadata: ObjectMeta {
                name: Some(self.name.clone()),
                namespace: Some(self.namespace.clone()),
                labels: Some(labels),
                annotations: Some(self.common.annotations.clone()),
                owner_references: Some(vec![self.owner.clone()]),
                ..ObjectMeta::default()
            },
            type_: Some(secret_type(self.kind.as_ref())),
            data: Some(data.into_iter().map(|(key, text)| (key, ByteString(text.into_bytes()))).collect()),
            ..Secret::default()
        }
    }
}

/// The type of the operator's Secrets of this kind.
#[must_use]
pub fn secret_type(kind: &str) -> String {
    format!("{}/{kind}", tidemill_crd::GROUP)
}

/// The CA certificates of a Cluster as PEM, or `None` if it has none yet. There are two during a rotation.
///
/// # Errors
/// The API server's.
pub async fn ca_bundle(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Result<Option<String>, kube::Error> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    Ok(api.get_opt(&ca_config_map(cluster)).await?.and_then(|map| map.data?.remove(CA_KEY)))
}
