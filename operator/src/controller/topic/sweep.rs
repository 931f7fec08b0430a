//! Frees claims whose objects are gone without a word: a Topic with `Retain` has no finalizer (rule 8). Data is not touched.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use kube::ResourceExt;
use tidemill_client::v1;
use tidemill_crd::{Cluster, Topic};

use super::Shared;
use crate::{
    context::Context,
    controller::{jittered, periodic},
};

/// Topics read at once.
const PAGE: u32 = 1_000;

/// Runs until it is dropped. A claim is freed when its uid was absent in two sweeps.
pub(super) async fn run(shared: Arc<Shared>) {
    shared.listed().await;
    let context = &*shared.context;
    let mut missing: HashMap<String, HashSet<String>> = HashMap::new();
    loop {
        tokio::time::sleep(jittered(periodic::INTERVAL)).await;
        let Ok(present) = periodic::uids::<Topic>(context).await else { continue };
        let mut earlier = std::mem::take(&mut missing);
        for cluster in shared.parents.serving() {
            let uid = cluster.uid().unwrap_or_default();
            let before = earlier.remove(&uid).unwrap_or_default();
            let Some(mut orphans) = orphans(context, &cluster, &present).await else { continue };
            orphans.retain(|orphan| !shared.is_reserved(&cluster, &orphan.name, &orphan.claim_uid));
            let (again, first): (Vec<_>, Vec<_>) =
                orphans.into_iter().partition(|c| before.contains(&c.claim_uid));
            missing.insert(uid, first.iter().map(|c| c.claim_uid.clone()).collect());
            release(context, &cluster, again).await;
        }
    }
}

/// Claims of watched namespaces whose objects are not there; `None` without a complete list.
async fn orphans(
    context: &Context,
    cluster: &Cluster,
    present: &HashSet<String>,
) -> Option<Vec<v1::ClaimRelease>> {
    let control = context.connection(cluster).link.control().await.ok()?;
    let (mut out, mut after) = (Vec::new(), 0);
    loop {
        let r = v1::ListTopicsRequest { after, limit: PAGE, claimed_only: true, ..Default::default() };
        let page = control.list_topics(r).await.ok()?;
        for topic in page.topics {
            let Some(claim) = topic.claim else { continue };
            let Some((namespace, _)) = claim.owner.strip_prefix("Topic ").and_then(|o| o.split_once('/'))
            else {
                continue;
            };
            let watched = context.settings.namespace.as_deref().is_none_or(|n| n == namespace);
            if watched && !present.contains(&claim.uid) {
                out.push(v1::ClaimRelease { name: topic.name, claim_uid: claim.uid });
            }
        }
        if page.next_after == 0 {
            return Some(out);
        }
        after = page.next_after;
    }
}

async fn release(context: &Context, cluster: &Cluster, mut claims: Vec<v1::ClaimRelease>) {
    if claims.is_empty() {
        return;
    }
    let Ok(control) = context.connection(cluster).link.control().await else { return };
    while !claims.is_empty() {
        let rest = claims.split_off(claims.len().min(PAGE as usize));
        let names: Vec<String> = claims.iter().map(|c| c.name.clone()).collect();
        match control.release_claims(v1::ReleaseClaimsRequest { claims }).await {
            Ok(_) => tracing::info!(
                cluster = cluster.name_any(),
                topics = names.join(","),
                "released the claims of deleted Topics"
            ),
            Err(e) => tracing::debug!(error = %e, "cannot release the claims of deleted Topics"),
        }
        claims = rest;
    }
}
