//! The feature levels that queues need.

use std::time::Duration;

use tidemill_queue::Options;
use tidemill_types::{GroupConfig, QUEUE_ID_LEVEL, meta::QUEUE_CHANGES_LEVEL};

use super::Catalog;
use crate::{access::RequestContext, deadline::Deadline, error::RequestError};

/// How long a check waits for the quorum to report the feature level.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(1);

impl Catalog {
    /// Whether the cluster is known to allow the tally of a queue with this ID. Only feature level 11 assigns IDs.
    pub(in crate::queues) fn allows_tally(&self, queue_id: u64) -> bool {
        queue_id != 0 || self.metadata.known_level() >= QUEUE_ID_LEVEL
    }

    /// Whether the cluster is known to have this feature level. The quorum is asked only until it has been reached.
    pub(in crate::queues) async fn has_level(&self, level: u32) -> bool {
        let ctx = RequestContext::system(Deadline::within(LEVEL_TIMEOUT));
        if self.metadata.known_level() < level
            && let Err(error) = Box::pin(self.metadata.feature_level(&ctx)).await
        {
            tracing::debug!(%error, "cannot read the feature level; will retry");
        }
        self.metadata.known_level() >= level
    }

    /// The quorum is asked only until the level has been reached.
    pub(in crate::queues) async fn check_declare_level(
        &self,
        ctx: &RequestContext,
    ) -> Result<(), RequestError> {
        self.metadata.check_level(ctx, "declared queues and their consumers", QUEUE_CHANGES_LEVEL).await
    }

    /// Refuses the settings that brokers at the cluster's feature level would ignore.
    pub(in crate::queues) async fn check_delivery_level(
        &self,
        ctx: &RequestContext,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        let Some((level, key)) = Options::needed_level(&config.settings) else { return Ok(()) };
        let setting =
            config.settings.get(key).map_or_else(|| format!("{key}*"), |value| format!("{key}={value}"));
        self.metadata.check_level(ctx, &format!("queues with {setting}"), level).await
    }
}
