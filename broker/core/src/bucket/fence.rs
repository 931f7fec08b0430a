//! O9: tells a cluster from a copy of its disks, which has the same ID and the same metadata.
//!
//! The bucket has a stamp with the place where the cluster runs, and with a token that changes with every renewal. A token is
//! stored in the metadata before it is written, so a cluster knows all of its own and none that a copy writes.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::{config::BrokerConfig, error::RequestError};
use tidemill_meta_client::MetaClient;
use tidemill_offload::{Stamp, Store, StoreError};
use tidemill_types::{
    meta::{Answer, Query},
    restore::{OutsideAccess, RestoreCommand, Takeover},
};
use uuid::Uuid;

use super::{
    catalog::CatalogError,
    takeover::{self, RENEWAL_INTERVAL, Silence},
};

const ACTION: &str = "compare the bucket with the metadata";

pub(super) struct Fence {
    client: MetaClient,
    sites: Vec<String>,
    /// The time between two renewals by this broker.
    pub(super) interval: Duration,
    silence: Mutex<Silence>,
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
    // A quorum that was restored from a backup lacks the newest tokens, and may have new addresses. O10 has
    // made it wait.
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
    pub(super) fn new(config: &BrokerConfig, client: MetaClient) -> Arc<Self> {
        let named = config.offload_site.as_ref().filter(|site| !site.is_empty());
        Arc::new(Self {
            client,
            sites: named.map_or_else(|| config.meta.clone(), |site| vec![site.escape_debug().to_string()]),
            interval: config.catalog_interval().min(RENEWAL_INTERVAL),
            silence: Mutex::default(),
        })
    }

    /// Also returns the generation, which may have risen since the broker started.
    async fn access(&self) -> Result<(OutsideAccess, u64), RequestError> {
        self.client.outside_access().await.map_err(|e| RequestError::quorum(ACTION, &e))
    }

    /// Fails, and stops all writes of `store`, unless this deployment may write to the prefix. Returns the stamp otherwise.
    pub(super) async fn verify(&self, store: &Store) -> Result<Option<Stamp>, CatalogError> {
        let stamp = store.stamp().await.inspect_err(|_| *self.silence.lock() = Silence::default())?;
        // After the stamp, so that they include its token and the takeover that preceded it.
        let (access, generation) = self.access().await?;
        let tokens = self.client.writer_tokens().await.map_err(|e| RequestError::quorum(ACTION, &e))?;
        if generation > 0 {
            Box::pin(self.take_over(store, stamp.as_ref(), access.takeover, generation)).await?;
        }
        let Some(stamp) = stamp else { return Ok(None) };
        let verdict = compare(&stamp, &self.sites, generation, &tokens);
        if verdict == Verdict::Own {
            return Ok(Some(stamp));
        }
        store.revoke_claim();
        if tokens.contains(&stamp.token) && self.was_readdressed(&stamp).await {
            Box::pin(self.take_after_move(store, &stamp, access.takeover)).await?;
            return Ok(Some(stamp));
        }
        let why = if stamp.generation > generation {
            // The other cluster may be a rehearsal that ran while this one was down.
            store.report_conflict().await?;
            format!("was taken over by a restore of this cluster at {}", stamp.sites.join(", "))
        } else if verdict == Verdict::Forked {
            store.report_conflict().await?;
            "has been written by another copy of this cluster".to_owned()
        } else {
            format!(
                "belongs to this cluster at {}, so this one runs on a copy of its disks",
                stamp.sites.join(", ")
            )
        };
        Err(refused(store, &why))
    }

    /// O10: fails until the writer from before the restore has stopped, and for good if it was seen to continue.
    async fn take_over(
        &self,
        store: &Store,
        stamp: Option<&Stamp>,
        known: Option<Takeover>,
        generation: u64,
    ) -> Result<(), CatalogError> {
        let is_complete = known.is_some_and(|known| known.is_complete);
        match stamp {
            Some(stamp) if stamp.generation == generation && (is_complete || known.is_none()) => {
                return Ok(());
            }
            Some(stamp) if stamp.generation > generation && is_complete => return Ok(()),
            Some(stamp) if stamp.generation > generation || known.is_some_and(|k| k.token != stamp.token) => {
                store.suspend();
                let sites = stamp.sites.join(", ");
                let why = format!("is still written by this cluster at {sites}, so this one is a copy of it");
                return Err(refused(store, &why));
            }
            _ if is_complete => return Ok(()),
            _ => {}
        }
        let token = stamp.map_or(0, |stamp| stamp.token);
        if stamp.is_some() && known.is_none() {
            self.propose(RestoreCommand::RecordTakeover(Takeover { token, is_complete: false })).await?;
        }
        // A prefix without either has had no writer.
        if stamp.is_some() || store.latest_catalog().await?.is_some() {
            self.check_silence(store, stamp).await?;
            store.keep_point(generation).await?;
        }
        Ok(self.propose(RestoreCommand::RecordTakeover(Takeover { token, is_complete: true })).await?)
    }

    /// A readdressed quorum may be a copy whose original is only stopped, so it keeps what a restore would (O11).
    async fn take_after_move(
        &self,
        store: &Store,
        stamp: &Stamp,
        known: Option<Takeover>,
    ) -> Result<(), CatalogError> {
        if known == Some(Takeover { token: stamp.token, is_complete: true }) {
            return Ok(());
        }
        self.check_silence(store, Some(stamp)).await?;
        let read = self.client.read(&Query::Cluster).await.map_err(|e| RequestError::quorum(ACTION, &e))?;
        let Answer::Cluster(info) = read.0 else {
            return Err(StoreError::Unavailable("the quorum did not describe the cluster".to_owned()).into());
        };
        store.keep_point(info.next_ledger.0).await?;
        Ok(self.propose(RestoreCommand::RecordMove { token: stamp.token }).await?)
    }

    /// Fails until the stamp has stayed the same for several of its writer's intervals.
    async fn check_silence(&self, store: &Store, stamp: Option<&Stamp>) -> Result<(), StoreError> {
        let interval = match stamp.map(|stamp| stamp.renewal_ms) {
            Some(Some(renewal_ms)) => Duration::from_millis(renewal_ms),
            Some(None) => takeover::interval_of_catalogs(&store.catalogs().await?),
            None => RENEWAL_INTERVAL,
        };
        let required = takeover::required_silence(interval);
        let left = required.saturating_sub(self.silence.lock().observe(stamp.map(|stamp| stamp.token)));
        if left.is_zero() {
            return Ok(());
        }
        store.suspend();
        Err(StoreError::Waiting(format!(
            "waiting for the bucket's former writer to stop: nothing is uploaded or deleted unless its stamp stays the same \
             for another {} s",
            left.as_secs() + 1
        )))
    }

    /// Whether the quorum's members have left the stamp's addresses for those that this broker uses.
    async fn was_readdressed(&self, stamp: &Stamp) -> bool {
        // A member that does not respond proves nothing, and the next check asks again.
        self.client.status_of_all().await.iter().filter_map(|(_, status)| status.as_ref().ok()).any(
            |status| {
                let is_at =
                    |sites: &[String]| status.voters.iter().any(|voter| sites.contains(&voter.address));
                is_at(&self.sites) && !is_at(&stamp.sites)
            },
        )
    }

    /// Verifies the stamp, and replaces it with a new one.
    pub(super) async fn renew(&self, store: &Store) -> Result<(), CatalogError> {
        let current = self.verify(store).await?;
        let (_, generation) = self.access().await?;
        let token = Uuid::new_v4().as_u64_pair().1;
        let current_token = current.as_ref().map_or(0, |s| s.token);
        self.propose(RestoreCommand::AddWriterToken { current: current_token, next: token }).await?;
        let stamp = Stamp {
            token,
            generation,
            renewal_ms: u64::try_from(self.interval.as_millis()).ok(),
            sites: self.sites.clone(),
        };
        match store.put_stamp(&stamp).await {
            // The old stamp still protects the prefix, and some stores refuse to overwrite an object.
            Err(error) if current.is_some() => {
                tracing::warn!(%error, "cannot replace the bucket's writer object; will retry");
                Ok(())
            }
            written => Ok(written?),
        }
    }

    async fn propose(&self, command: RestoreCommand) -> Result<(), RequestError> {
        let applied = self.client.restore(command).await.map_err(|e| RequestError::quorum(ACTION, &e))?;
        applied.map_err(|e| RequestError::rejected(ACTION, &e))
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

fn refused(store: &Store, why: &str) -> CatalogError {
    shared(
        store,
        &format!(
            "{why}; nothing is written or deleted. If the other one is gone for good, or the cluster has moved, delete the \
             object `writer` there"
        ),
    )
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
        let stamp = Stamp { token: 7, generation: 5, renewal_ms: None, sites: sites(&["meta-0.prod"]) };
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
