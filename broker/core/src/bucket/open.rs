//! Opens the bucket when the broker starts, after restoring from it if that is configured.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_broker_base::{
    config::{BrokerConfig, ConfigError},
    memory::Memory,
};
use tidemill_meta_client::{MetaClient, MetaError};
use tidemill_offload::{BlockCache, Source, Store, StoreError};
use tidemill_types::ClusterId;

use super::{Bucket, fence::Fence, guard::PrefixGuard, recovery, restore};

/// Why the bucket was not opened.
pub(crate) enum OpenError {
    /// It may succeed later.
    Retry(String),
    /// The configuration has to change.
    Fatal(String),
}

impl From<MetaError> for OpenError {
    fn from(error: MetaError) -> Self {
        Self::Retry(error.to_string())
    }
}

impl From<ConfigError> for OpenError {
    fn from(error: ConfigError) -> Self {
        Self::Fatal(error.to_string())
    }
}

impl From<StoreError> for OpenError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Config(why) => Self::Fatal(why),
            other => Self::Retry(other.to_string()),
        }
    }
}

/// `None` if the cluster neither offloads nor was restored. Only a restore sends requests to the store, so a store that is down
/// does not keep a broker from serving the records on the bookies.
pub(crate) async fn open(
    config: &BrokerConfig,
    memory: &Memory,
    client: &MetaClient,
    cluster: ClusterId,
) -> Result<Option<Bucket>, OpenError> {
    if let Some(source) = config.restore_location()? {
        restore::run(config, client, &source).await?;
    }
    let is_drill = client.is_drill().await?;
    if config.restore_drill && !is_drill {
        let why = "restore-drill is set, but the cluster was not restored as a drill; only a restore into a new quorum starts one";
        return Err(OpenError::Fatal(why.to_owned()));
    }
    let (own, record) = (config.offload_location()?, client.restore_record().await?);
    if own.is_none() && record.sources.is_empty() {
        return Ok(None);
    }
    let mut sources = Vec::new();
    for source in &record.sources {
        sources.push(Source { location: source.location.parse()?, next_ledger: source.next_ledger });
    }
    let pending = if sources.is_empty() { Vec::new() } else { client.pending_offsets().await? };
    let lost = if sources.is_empty() { Vec::new() } else { client.lost_ledgers().await? };
    let fence = Fence::new(config, client.clone());
    let guard = PrefixGuard::new(client.clone(), record.clone(), fence.clone(), is_drill);
    let store = Store::open(&config.store_config(), cluster, own.as_ref(), &sources)?.guarded_by(guard);
    if is_drill {
        store.suspend();
    }
    Ok(Some(Bucket {
        store,
        cache: BlockCache::new(memory.take_bucket_cache(config)),
        record,
        pending_groups: pending.into_iter().map(|g| g.group).collect(),
        lost_ledgers: Arc::new(lost.into_iter().collect()),
        fence: own.is_some().then_some(fence),
        point_requests: recovery::Requests::default(),
        health: Mutex::default(),
        writing: tokio::sync::Mutex::default(),
    }))
}
