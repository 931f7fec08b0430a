//! The virtual hosts and policies of a Cluster, planned by the operator's own code.

use tidemill_cli_common::error::CliError;
use tidemill_client::{Client, ClientError};
use tidemill_crd::{Cluster, plan::plan_policies};

use super::{
    exchanges::refusal,
    read::{Manifest, Object},
    topics::Done,
};

/// Returns a result for each Cluster. One without the field `virtualHosts` changes nothing.
pub(super) async fn apply<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let mut all = Vec::new();
    for m in manifests {
        let Object::Cluster(cluster, raw) = &m.object else { continue };
        let done = if raw["spec"]["virtualHosts"].is_null() {
            Done::Unchanged
        } else {
            apply_one(client, m, cluster, dry_run).await.or_else(|e| refusal(&e))?
        };
        all.push((m, done));
    }
    Ok(all)
}

async fn apply_one(
    client: &Client,
    m: &Manifest,
    cluster: &Cluster,
    dry_run: bool,
) -> Result<Done, ClientError> {
    if cluster.spec.paused {
        return Ok(Done::Paused);
    }
    let exchanges = client.exchanges();
    let changes =
        match plan_policies(&cluster.spec.virtual_hosts, &m.claim().owner, &exchanges.policies().await?) {
            Ok(changes) if changes.is_empty() => return Ok(Done::Unchanged),
            Ok(changes) => changes,
            Err(why) => return Ok(Done::Refused("InvalidSpec".to_owned(), why)),
        };
    for change in &changes {
        if let tidemill_client::PolicyChange::Set(policy) = change
            && let Err(why) = tidemill_routing::policy::Pattern::for_names(&policy.pattern)
        {
            return Ok(Done::Refused("InvalidSpec".to_owned(), format!("{change}: invalid pattern: {why}")));
        }
    }
    for change in &changes {
        exchanges.change_policy(change.clone(), dry_run).await?;
    }
    Ok(Done::Configured(changes.iter().map(ToString::to_string).collect()))
}
