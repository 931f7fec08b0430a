//! Releases the claims on mirrors whose Mirror is gone, because it was deleted with its Cluster or lost its finalizer. Such a claim would
//! keep everybody from changing or deleting the mirror (rule 8). The mirror continues.

use std::{sync::Arc, time::Duration};

use kube::{Api, ResourceExt, api::ListParams, runtime::reflector::Store};
use tidemill_client::{ErrorCode, v1};
use tidemill_crd::{Cluster, Mirror, plan::is_manifest_uid};

use crate::{context::Context, controller::jittered};

const INTERVAL: Duration = Duration::from_secs(120);

/// Runs until it is dropped.
pub(super) async fn run(context: Arc<Context>, clusters: Store<Cluster>) {
    loop {
        tokio::time::sleep(jittered(INTERVAL)).await;
        for cluster in clusters.state() {
            let has_quorum = cluster.status.as_ref().is_some_and(|s| s.cluster_id.is_some());
            if has_quorum
                && cluster.metadata.deletion_timestamp.is_none()
                && let Err(error) = Box::pin(sweep(&context, &cluster)).await
            {
                let (namespace, cluster) = (cluster.namespace(), cluster.name_any());
                tracing::warn!(cluster, namespace, error, "cannot check for mirrors whose Mirror is gone");
            }
        }
    }
}

async fn sweep(context: &Context, cluster: &Cluster) -> Result<(), String> {
    let (link, namespace) = (context.connection(cluster).link, cluster.namespace().unwrap_or_default());
    let mirrors = link.mirrors().await?;
    let all = match mirrors.list().await {
        Err(e) if e.code == Some(ErrorCode::Unsupported) => return Ok(()),
        listed => listed.map_err(|e| link.unanswered(&e))?,
    };
    let prefix = format!("Mirror {namespace}/");
    let mut held = Vec::new();
    for mirror in all.into_iter().filter_map(|status| status.mirror) {
        if let Some(claim) = mirror.claim.filter(|c| c.owner.starts_with(&prefix) && !is_manifest_uid(&c.uid))
        {
            held.push(v1::ReleaseMirrorRequest { name: mirror.name, claim_uid: claim.uid });
        }
    }
    if held.is_empty() {
        return Ok(());
    }
    // An object is older than its claim, so one that this later listing lacks was deleted.
    let api: Api<Mirror> = Api::namespaced(context.client.clone(), &namespace);
    let present = api.list_metadata(&ListParams::default()).await.map_err(|e| e.to_string())?.items;
    // An object with the same name takes the claim over by itself, whatever its adoption policy.
    held.retain(|request| {
        !present.iter().any(|object| object.metadata.name.as_deref() == Some(request.name.as_str()))
    });
    for request in held {
        let mirror = request.name.clone();
        mirrors.release(request).await.map_err(|e| link.unanswered(&e))?;
        tracing::info!(cluster = cluster.name_any(), mirror, "released the claim of a deleted Mirror");
    }
    Ok(())
}
