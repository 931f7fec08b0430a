//! The bucket of `tidemill up`: checks that give the store's error before anything waits for it.

use tidemill_cli_common::{error::CliError, output, store::store_failed};
use tidemill_offload::{Store, StoreError};

use super::{args::BucketArgs, members::config, plan::Plan};
use crate::roles::broker::Broker;

impl BucketArgs {
    /// The same as configuration keys of a broker.
    pub(super) fn broker_keys(&self) -> impl Iterator<Item = (String, String)> {
        let keys = [
            ("offload", self.offload.as_ref().map(ToString::to_string)),
            ("offload-endpoint", self.store.offload_endpoint.clone()),
            ("offload-region", self.store.offload_region.clone()),
            ("offload-credentials", self.store.offload_credentials.clone()),
            ("offload-ca-file", self.store.offload_ca_file.clone()),
            ("offload-kms-key", self.offload_kms_key.clone()),
            ("offload-checksums", self.offload_checksums.clone()),
            ("restore-from", self.restore_from.as_ref().map(ToString::to_string)),
            ("restore-accept-gaps", self.restore_accept_gaps.then(|| true.to_string())),
            ("restore-drill", self.drill.then(|| true.to_string())),
        ];
        keys.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)))
    }
}

/// Fails if a new cluster could not use its bucket, or could not be restored. An existing cluster starts without its bucket,
/// and its brokers report the error.
pub(super) async fn check(plan: &Plan, is_new: bool) -> Result<(), CliError> {
    let Some(broker) = plan.brokers.first() else { return Ok(()) };
    let config = config::<Broker>(broker)?;
    let usage = |e: tidemill_broker::ConfigError| CliError::usage("configuration", e.to_string());
    if is_new && config.restore_drill && config.restore_from.is_none() {
        return Err(CliError::usage("start a drill", "--drill needs --restore-from or --restore-metadata"));
    }
    let store_config = config.store_config();
    if let Some(source) = config.restore_location().map_err(usage)?.filter(|_| is_new) {
        let accept_gaps = config.restore_accept_gaps;
        tidemill_cli_admin::offload::check_restore(&store_config, &source, accept_gaps, plan.bookies.len())
            .await?;
    }
    if let Some(own) = config.offload_location().map_err(usage)?.filter(|_| !config.restore_drill) {
        let failed = |e| store_failed(&own, &e);
        // Nothing is claimed until the cluster has its ID.
        let store = Store::open(&store_config, tidemill_types::ClusterId(uuid::Uuid::nil()), Some(&own), &[])
            .map_err(failed)?;
        if is_new && let Some(owner) = store.owner().await.map_err(failed)? {
            return Err(failed(StoreError::PrefixInUse {
                location: own.to_string(),
                owner: owner.to_string(),
            }));
        }
        if is_new {
            store.check_writes().await.map_err(failed)?;
        }
    }
    Ok(())
}

/// Says what a restore found, from the quorum's record.
pub(super) async fn announce_restore(
    args: &BucketArgs,
    quorum: &tidemill_meta_client::MetaClient,
) -> Result<(), CliError> {
    if args.restore_from.is_none() {
        return Ok(());
    }
    let record =
        quorum.restore_record().await.map_err(|e| CliError::new("restore", e.to_string(), e.code()))?;
    if let Some(source) = record.sources.last() {
        output::note(&format!(
            "restored from {} as of {}; {} committed offsets were moved back to the end of their partition",
            source.location,
            tidemill_cli_common::progress::time(source.catalog_ms),
            record.offsets_moved,
        ));
    }
    Ok(())
}
