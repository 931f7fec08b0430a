//! Keeps a bookie with the newest quorum after a restore.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::MetaClient;
use tidemill_types::{BookieId, generation::Served};

use crate::shared::Core;

/// The time between two reports to the quorum's members.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);

/// Lets the members of a replaced quorum learn of it, whenever they return.
pub(crate) async fn report_served(client: MetaClient, bookie: BookieId, served: Served) {
    while served.latest() > 0 {
        client.report_served(bookie, &served).await;
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

/// A bookie changes its quorum only by a boot. Its new incarnation is what shuts the former quorum's brokers out (R26).
pub(crate) async fn stop_when_superseded(core: Arc<Core>, client: MetaClient) {
    client.superseded().await;
    let name = &core.config.name;
    core.sup.fatal(&format!(
        "bookie {name} must stop: the metadata quorum was restored; restart it to join that quorum"
    ));
}
