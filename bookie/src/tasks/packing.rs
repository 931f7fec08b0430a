//! Allows packing and the reuse of segment files once the cluster's feature level does, because earlier versions cannot read their results.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::MetaClient;
use tidemill_pack::PACK_LEVEL;
use tidemill_types::meta::{Answer, Query};

use crate::shared::{Core, Serving};

/// Between two questions to the quorum.
const EVERY: Duration = Duration::from_secs(10);

/// Runs until the level is reached, which never decreases.
pub(crate) async fn run(core: Arc<Core>, client: MetaClient, serving: Arc<Serving>) {
    if !core.config.pack_entries && !core.config.reuse_segments {
        return;
    }
    loop {
        match client.read(&Query::Cluster).await {
            Ok((Answer::Cluster(info), _)) if info.feature_level >= PACK_LEVEL => {
                if core.config.pack_entries {
                    serving.engine.allow_packing();
                }
                serving.engine.allow_reuse();
                break;
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot read the feature level"),
        }
        tokio::time::sleep(EVERY.min(core.config.gc_pass())).await;
    }
}
