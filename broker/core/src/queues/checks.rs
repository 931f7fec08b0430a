//! Checks a change to a queue or group against the cluster's metadata before it is stored.

use std::sync::Arc;

use tidemill_queue::{Options, keys};
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, GroupRecord, SETTINGS_LEVEL, meta::Rejection,
};

use super::{
    Queues,
    definition::{self, Definition, is_queue},
    grants::authorize_config,
};
use crate::{access::RequestContext, error::RequestError};

impl Queues {
    /// Refuses to delete a queue as a consumer group if that would leave its own topic behind.
    pub(super) fn check_group_deletion(&self, record: GroupRecord) -> Result<(), RequestError> {
        let name = record.name.clone();
        if is_queue(&record) && self.has_own_topic(&Definition::of(self, Arc::new(record))) {
            let why =
                format!("group {name} is a queue with its own topic: use `tidemill queue delete {name}`");
            return Err(RequestError::new(ErrorCode::Unsupported, why));
        }
        Ok(())
    }

    /// Validates a group's configuration before it is stored.
    pub(super) async fn check_group_config(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        definition::validate(name, config)?;
        let old = self.metadata.mirror().table().group(name).cloned();
        authorize_config(ctx, name, old.as_ref().map(|group| &group.config), config)?;
        let old = old.map(|group| group.config.mode);
        if old.is_some_and(|mode| mode != config.mode)
            && self
                .groups
                .group_config(ctx, name)
                .await?
                .is_some_and(|group| group.config.mode != config.mode)
        {
            let why = format!("group {name} exists with another mode");
            return Err(RequestError::field(ErrorCode::InvalidArgument, "mode", &why, "its current mode"));
        }
        if old == Some(config.mode) { Ok(()) } else { self.check_queue_level(ctx, config).await }
    }

    pub(super) async fn check_queue_level(
        &self,
        ctx: &RequestContext,
        config: &GroupConfig,
    ) -> Result<(), RequestError> {
        if config.mode == GroupMode::Stream {
            return Ok(());
        }
        match self.admin.feature_level(&ctx.elevated()).await?.level {
            SETTINGS_LEVEL.. => Ok(()),
            level => Err(RequestError::rejected(
                "create a queue",
                &Rejection::FeatureLevel { needed: SETTINGS_LEVEL, level },
            )),
        }
    }

    pub(super) fn check_topic(&self, field: &str, topic: &str) -> Result<(), RequestError> {
        self.metadata.topic(topic).map(drop).map_err(|e| e.with_field(field, "an existing topic"))
    }

    pub(super) fn check_dead_letter_topic(&self, options: &Options) -> Result<(), RequestError> {
        options
            .dead_letter_topic
            .iter()
            .try_for_each(|dead| self.check_topic(keys::DEAD_LETTER_TOPIC, dead.as_str()))
    }
}
