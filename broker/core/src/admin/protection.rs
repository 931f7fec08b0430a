//! Refuses the changes that would delete records of a protected topic.

use futures::future::BoxFuture;
use tidemill_topic_config::{Defaults, deletions};
use tidemill_types::{TopicConfig, TopicRecord, protection::Protector};

use super::Admin;
use crate::{access::RequestContext, error::RequestError, metadata::protection::refuse_deletions};

impl Admin {
    /// Checks that the topic `old` may get `config`, which may itself lift the topic's protection. The result holds only for this
    /// version of the topic, so the change must name that.
    ///
    /// # Errors
    /// `WRONG_STATE` with `DELETION_PROTECTED`, or the quorum is unavailable.
    pub fn check_protection<'a>(
        &'a self,
        ctx: &'a RequestContext,
        old: &'a TopicRecord,
        config: &'a TopicConfig,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let deletions = deletions(&old.config, config, Defaults::new(self.node.config().retention_ms));
            if deletions.is_empty() {
                return Ok(());
            }
            let protector = if old.config.is_protected() && config.is_protected() {
                Some(Protector::Topic(old.name.clone()))
            } else {
                self.metadata.refresh_metadata(ctx).await?;
                self.metadata.protected_reader(ctx, old.name.as_str())
            };
            refuse_deletions(&format!("change topic {}", old.name), &deletions, protector)
        })
    }
}
