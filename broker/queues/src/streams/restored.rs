//! Declarations of a stream after a restore. They are newer than the backup, so they replace its settings.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, permits},
    error::RequestError,
    metadata::streams::{STREAM_SETTING, is_stream},
};
use tidemill_queue::keys::DECLARED_PREFIX;
use tidemill_types::{
    GroupName, Settings,
    policy::{QueueType, Target},
};

use super::{Streams, info, policies::with_policy};
use crate::catalog::restored::had_cleanup;

fn declared(settings: &Settings) -> Settings {
    settings.iter().filter(|(key, _)| key.starts_with(DECLARED_PREFIX)).collect()
}

impl Streams {
    /// Gives the held stream `name` other settings, or makes its topic a stream again if a rebuild has lost that. `changes` are the
    /// topic keys of a new stream with these `settings`. It does nothing for any other topic, or for a caller who does not manage
    /// the stream. The hold stays.
    pub(super) fn redeclare_restored<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        settings: &'a Settings,
        changes: &'a HashMap<String, String>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let topic = self.catalog.unclaimed_topic(name.as_str());
            let Some(topic) = topic.filter(|t| t.config.is_held()) else {
                return Ok(());
            };
            if !Declaration::queue(ctx, name.as_str()).may_change()
                || !permits(ctx, Permission::Manage, Resource::Topic(name.as_str()))
            {
                return Ok(());
            }
            let hosts = self.catalog.virtual_hosts();
            let policy =
                hosts.resolve(name.as_str(), settings, Target::Queue(QueueType::Stream)).applied().definition;
            let (_, new) = self.admin.validate_topic(name.as_str(), 1, changes)?;
            if !is_stream(&topic.config) {
                let is_same =
                    had_cleanup(&topic, &new) || had_cleanup(&topic, &with_policy(new.clone(), &policy));
                if topic.partitions != 1 || !is_same {
                    return Ok(());
                }
            } else if declared(&info(&topic, &hosts).settings) == declared(settings) {
                return Ok(());
            }
            self.admin.admit_config(ctx, name.as_str(), changes)?;
            let mut config = topic.config.clone();
            config.settings =
                topic.config.settings.iter().filter(|(key, _)| !key.starts_with(STREAM_SETTING)).collect();
            let config = with_policy(self.admin.validate_topic_changes(config, changes)?, &policy);
            let permit = self.admin.permit_change(ctx, &topic, &config).await?;
            self.catalog.redeclare_topic(ctx, &topic, config, permit).await
        })
    }
}
