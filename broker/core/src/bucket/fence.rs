//! O9: tells a cluster from a copy of its disks, which has the same ID and the same metadata.
//!
//! The bucket has a stamp with the place where the cluster runs, and with a token that changes with every catalog. A token is
//! stored in the metadata before it is written, so a cluster knows all of its own and none that a copy writes.

use std::sync::Arc;

use tidemill_meta_client::MetaClient;
use tidemill_offload::{Stamp, Store, StoreError};
use tidemill_types::{
    recovery::RECOVERY_LEVEL,
    restore::{RestoreCommand, RestoreRecord},
};
use uuid::Uuid;

use super::catalog::CatalogError;
use crate::{config::BrokerConfig, error::RequestError};

const ACTION: &str = "compare the bucket with the metadata";

pub(super) struct Fence {
    client: MetaClient,
    sites: Vec<String>,
    generation: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Own,
    /// The prefix belongs to a deployment in another place.
    Elsewhere,
    /// Another deployment has written to it, and either may be the original.
    Forked,
}

fn compare(stamp: &Stamp, sites: &[String], generation: u64, tokens: &[u64]) -> Verdict {
    // A quorum that was restored from a backup lacks the newest tokens, and may have new addresses.
    if stamp.generation < generation {
        return Verdict::Own;
    }
    match (stamp.sites.iter().any(|site| sites.contains(site)), tokens.contains(&stamp.token)) {
        (true, true) => Verdict::Own,
        // Without tokens, this cluster never had the stamp, so a copy may have been first.
        (false, _) if !tokens.is_empty() => Verdict::Elsewhere,
        _ => Verdict::Forked,
    }
}

impl Fence {
    pub(super) fn new(config: &BrokerConfig, client: MetaClient, record: &RestoreRecord) -> Arc<Self> {
        let named = config.offload_site.as_ref().filter(|site| !site.is_empty());
        let sites = named.map_or_else(|| config.meta.clone(), |site| vec![site.escape_debug().to_string()]);
        Arc::new(Self { client, sites, generation: record.skipped.last().map_or(0, |skipped| skipped.end.0) })
    }

    /// Fails, and stops all writes of `store`, if another deployment has stamped the prefix. Returns the stamp otherwise.
    pub(super) async fn verify(&self, store: &Store) -> Result<Option<Stamp>, CatalogError> {
        let Some(stamp) = store.stamp().await? else { return Ok(None) };
        // After the stamp, so that its token is among them.
        let tokens = if self.is_supported().await? {
            self.client.writer_tokens().await.map_err(|e| RequestError::quorum(ACTION, &e))?
        } else {
            Vec::new()
        };
        let verdict = compare(&stamp, &self.sites, self.generation, &tokens);
        if verdict == Verdict::Own {
            return Ok(Some(stamp));
        }
        store.revoke_claim();
        let why = if verdict == Verdict::Forked {
            store.report_conflict().await?;
            "has been written by another copy of this cluster".to_owned()
        } else {
            format!(
                "belongs to this cluster at {}, so this one runs on a copy of its disks",
                stamp.sites.join(", ")
            )
        };
        Err(shared(
            store,
            &format!(
                "{why}; nothing is written or deleted. If the other one is gone for good, or the cluster has moved, delete the \
                 object `writer` there"
            ),
        ))
    }

    /// Verifies the stamp, and replaces it with a new one.
    pub(super) async fn renew(&self, store: &Store) -> Result<(), CatalogError> {
        let current = self.verify(store).await?;
        if !self.is_supported().await? {
            return Ok(());
        }
        let token = Uuid::new_v4().as_u64_pair().1;
        let command =
            RestoreCommand::AddWriterToken { current: current.as_ref().map_or(0, |s| s.token), next: token };
        let added = self.client.restore(command).await.map_err(|e| RequestError::quorum(ACTION, &e))?;
        added.map_err(|e| RequestError::rejected(ACTION, &e))?;
        let stamp = Stamp { token, generation: self.generation, sites: self.sites.clone() };
        match store.put_stamp(&stamp).await {
            // The old stamp still protects the prefix, and some stores refuse to overwrite an object.
            Err(error) if current.is_some() => {
                tracing::warn!(%error, "cannot replace the bucket's writer object; will retry with the next catalog");
                Ok(())
            }
            written => Ok(written?),
        }
    }

    async fn is_supported(&self) -> Result<bool, RequestError> {
        let level = self.client.cluster_level().await.map_err(|e| RequestError::quorum(ACTION, &e))?;
        Ok(level >= RECOVERY_LEVEL)
    }
}

/// Fails while another copy of the cluster may need the objects that this one would delete.
pub(super) async fn check_no_conflict(store: &Store) -> Result<(), CatalogError> {
    if !store.has_conflict().await? {
        return Ok(());
    }
    Err(shared(
        store,
        "is also used by another copy of this cluster, so no records are deleted from it. Stop the copy for good, and delete the \
         object `conflict` there",
    ))
}

fn shared(store: &Store, what: &str) -> CatalogError {
    let location = store.location().map(ToString::to_string).unwrap_or_default();
    StoreError::Shared(format!("{location} {what}")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_deployment_with_the_same_place_and_token_owns_the_prefix() {
        let sites = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let stamp = Stamp { token: 7, generation: 5, sites: sites(&["meta-0.prod"]) };
        let (grown, test) = (sites(&["meta-0.prod", "meta-1.prod"]), sites(&["meta-0.test"]));
        assert_eq!(compare(&stamp, &grown, 5, &[6, 7, 8]), Verdict::Own);
        assert_eq!(compare(&stamp, &test, 5, &[6, 7]), Verdict::Elsewhere);
        assert_eq!(compare(&stamp, &test, 5, &[6]), Verdict::Elsewhere);
        assert_eq!(compare(&stamp, &grown, 5, &[6]), Verdict::Forked);
        assert_eq!(compare(&stamp, &test, 5, &[]), Verdict::Forked);
        assert_eq!(compare(&stamp, &test, 6, &[6]), Verdict::Own, "a restored quorum takes over");
        assert_eq!(compare(&stamp, &grown, 4, &[6]), Verdict::Forked, "and the lost one comes back");
    }
}
