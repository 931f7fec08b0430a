//! A copy of each generated credential in the operator's own namespace, beside the CA keys.
//!
//! A user has only one credential, and the operator cannot read the Secret of a User. Without the copy, the successor of a renamed
//! or moved User could get its Secret only by revoking the credential that running clients use.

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
use serde_json::json;
use tidemill_crd::{Cluster, User, plan::Declares};

use super::Shared;
use crate::{
    context::Context,
    controller::jittered,
    digest,
    secrets::{LABEL_NAMESPACE, secret_type},
};

const KIND: &str = "credential";
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// A generated credential. It has no `Debug`, so that it cannot be logged.
pub(super) struct Credential {
    pub(super) id: String,
    /// The `rotation` of its status.
    pub(super) rotation: Option<String>,
    pub(super) token: String,
    pub(super) sqs_secret_key: String,
}

fn api(context: &Context) -> Api<Secret> {
    Api::namespaced(context.client.clone(), &context.settings.own_namespace)
}

/// All Users that declare the same user have the same copy.
fn name(user: &User) -> String {
    let (namespace, cluster) = user.cluster_key();
    format!("tidemill-credential-{}", digest::short(&json!([namespace, cluster, user.username()])))
}

fn encode(user: &User, credential: &Credential, mut labels: BTreeMap<String, String>) -> Secret {
    labels.insert(LABEL_NAMESPACE.to_owned(), user.cluster_namespace().to_owned());
    let entries = [
        ("id", Some(&credential.id)),
        ("rotation", credential.rotation.as_ref()),
        ("token", Some(&credential.token)),
        ("sqs-secret-access-key", Some(&credential.sqs_secret_key)),
    ];
    let present = entries
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), ByteString(value?.as_bytes().to_vec()))));
    Secret {
        metadata: ObjectMeta { name: Some(name(user)), labels: Some(labels), ..ObjectMeta::default() },
        type_: Some(secret_type(KIND)),
        data: Some(present.collect()),
        ..Secret::default()
    }
}

fn decode(secret: Secret) -> Option<Credential> {
    let mut data = secret.data?;
    let mut take = |key: &str| String::from_utf8(data.remove(key)?.0).ok();
    Some(Credential {
        id: take("id")?,
        rotation: take("rotation"),
        token: take("token")?,
        sqs_secret_key: take("sqs-secret-access-key")?,
    })
}

/// Stores the copy of a new credential. Like the CA keys, it gets only the labels of its Cluster.
pub(super) async fn write(
    context: &Context,
    cluster: &Cluster,
    user: &User,
    credential: &Credential,
) -> Result<(), kube::Error> {
    let api = api(context);
    let secret = encode(user, credential, cluster.spec.common_metadata.without_invalid().labels);
    match api.create(&PostParams::default(), &secret).await {
        Err(kube::Error::Api(s)) if s.code == 409 => {
            api.replace(&secret.name_any(), &PostParams::default(), &secret).await.map(drop)
        }
        created => created.map(drop),
    }
}

/// The copy of the user's credential with this `id`, if there is one.
pub(super) async fn read(
    context: &Context,
    user: &User,
    id: &str,
) -> Result<Option<Credential>, kube::Error> {
    let secret = api(context).get_opt(&name(user)).await?;
    Ok(secret.and_then(decode).filter(|credential| credential.id == id))
}

/// Deletes the copies of users that no User declares, until it is dropped.
pub(super) async fn sweep(shared: Arc<Shared>) {
    // An empty cache must not look as if all Users were gone.
    shared.listed().await;
    loop {
        tokio::time::sleep(jittered(SWEEP_INTERVAL)).await;
        if let Err(error) = Box::pin(sweep_once(&shared)).await {
            tracing::warn!(%error, "cannot delete the credentials of deleted Users");
        }
    }
}

async fn sweep_once(shared: &Shared) -> Result<(), kube::Error> {
    let api = api(&shared.context);
    let mut params = ListParams::default().fields(&format!("type={}", secret_type(KIND)));
    if let Some(namespace) = &shared.context.settings.namespace {
        params = params.labels(&format!("{LABEL_NAMESPACE}={namespace}"));
    }
    // In this order, the User of every listed copy is in the cache, unless it was deleted.
    let copies = api.list_metadata(&params).await?.items;
    let declared: HashSet<String> = shared.objects.state().iter().map(|user| name(user)).collect();
    for copy in copies {
        if !declared.contains(&copy.name_any()) {
            api.delete(&copy.name_any(), &DeleteParams::default()).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(namespace: &str, name: &str, username: &str) -> User {
        let spec = json!({"clusterRef": {"name": "main", "namespace": "data"}, "username": username});
        let mut user = User::new(name, serde_json::from_value(spec).unwrap());
        user.metadata.namespace = Some(namespace.to_owned());
        user
    }

    #[test]
    fn the_successor_of_a_user_finds_its_credential() {
        let credential = Credential {
            id: "id".to_owned(),
            rotation: None,
            token: "token".to_owned(),
            sqs_secret_key: "key".to_owned(),
        };
        let secret = encode(&user("shop", "app", "shop.app"), &credential, BTreeMap::new());
        assert_eq!(secret.name_any(), name(&user("billing", "moved", "shop.app")));
        assert_ne!(secret.name_any(), name(&user("shop", "app", "shop.other")));
        let copy = decode(secret).unwrap();
        assert_eq!([copy.id, copy.token, copy.sqs_secret_key], ["id", "token", "key"]);
        assert_eq!(copy.rotation, None);
    }
}
