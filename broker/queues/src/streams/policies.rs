//! Gives streams the retention of their policies. As in RabbitMQ, a policy replaces the stream's own limit, even a lower one.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext, api::policies::PolicyEffect, error::RequestError, limits::MAX_MS,
};
use tidemill_queue::Options;
use tidemill_routing::policy::VirtualHosts;
use tidemill_topic_config::{Row, deletions};
use tidemill_types::{
    ErrorCode, GroupName, Settings, TopicConfig, TopicRecord, meta::Command, policy::max_age_ms,
};

use super::{Streams, info};
use crate::configs::change::ATTEMPTS;

/// The stream's own limits, while a policy replaces them.
const OWN_AGE: &str = "annotation.stream.own.retention.ms";
const OWN_BYTES: &str = "annotation.stream.own.retention.bytes";

/// Returns the limit that applies, and saves or restores the own one under `key`.
fn replace(settings: &mut Settings, key: &str, current: Option<u64>, policy: Option<u64>) -> Option<u64> {
    let own =
        settings.get(key).map_or(current, |own| own.parse().ok().filter(|n| (1..=u64::MAX >> 1).contains(n)));
    settings.set(key, policy.map(|_| own.map_or_else(|| "none".to_owned(), |own| own.to_string())));
    policy.or(own)
}

pub(super) fn with_policy(mut config: TopicConfig, definition: &Settings) -> TopicConfig {
    let age = definition.get("max-age").and_then(max_age_ms).map(|ms| ms.min(MAX_MS));
    let bytes = definition.parse::<u64>("max-length-bytes").map(|bytes| bytes.max(1));
    let current_age = config.retention_ms.map(i64::cast_unsigned);
    config.retention_ms = replace(&mut config.settings, OWN_AGE, current_age, age).map(u64::cast_signed);
    config.retention_bytes = replace(&mut config.settings, OWN_BYTES, config.retention_bytes, bytes);
    config
}

impl Streams {
    /// The command that configures a stream for `hosts`, or else for the current policies. A manifest's topic has none.
    async fn plan(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        hosts: Option<&VirtualHosts>,
    ) -> Result<Option<Command>, RequestError> {
        let Ok(topic) = self.catalog.stream(name) else { return Ok(None) };
        // They are read after the topic, so they are never older than those that it has.
        let current = self.catalog.virtual_hosts();
        let config =
            with_policy(topic.config.clone(), &info(&topic, hosts.unwrap_or(&current)).policies.definition);
        // A rebuild has lifted the limits of a stream with unknown settings, and its policies may be as old as those.
        if self.is_claimed(&topic) || topic.config.is_unknown() || config == topic.config {
            return Ok(None);
        }
        let permit = self.admin.permit_change(ctx, &topic, &config).await?;
        self.admin.check_queues(ctx, &topic.name, Some(&topic), (1, &config)).await?;
        Ok(Some(permit.alter_topic(&topic, None, Some(config))))
    }

    /// Fails if the policies in `hosts` would endanger the messages of a queue that reads the stream's topic.
    pub fn check_policies<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        hosts: &'a VirtualHosts,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move { self.plan(ctx, name, Some(hosts)).await.map(drop) })
    }

    /// What the policies in `hosts` would do to the stream with this name, if they lower its retention.
    pub fn policy_effect(&self, name: &GroupName, hosts: &VirtualHosts) -> Option<PolicyEffect> {
        let topic = self.catalog.stream(name).ok()?;
        let policies = info(&topic, hosts).policies;
        let new = with_policy(topic.config.clone(), &policies.definition);
        let deleting = deletions(&topic.config, &new, self.admin.topic_defaults());
        let stricter: Vec<&'static str> =
            deleting.iter().filter_map(|deletion| Row::find(deletion.key)?.setting.policy).collect();
        (!stricter.is_empty() && !self.is_claimed(&topic)).then(|| PolicyEffect {
            queue: name.to_string(),
            policies,
            stricter,
            over_limit: None,
            options: Options::default(),
            is_temporary: false,
        })
    }

    fn is_claimed(&self, topic: &TopicRecord) -> bool {
        self.metadata.mirror().table().topic_control(topic.id).is_some_and(|c| c.claim.is_some())
    }

    /// Updates the stream with this name, if there is one. No grant is checked.
    pub fn apply_policies<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let mut attempts = 0;
            let unless_protected = |error: RequestError| {
                if !error.is_protected() {
                    return Err(error);
                }
                tracing::warn!(stream = %name, %error, "a policy is not applied to a protected stream");
                Ok(None)
            };
            while let Some(command) = self.plan(ctx, name, None).await.or_else(unless_protected)? {
                attempts += 1;
                let result = self
                    .metadata
                    .propose(ctx, &format!("apply the policies of stream {name}"), command)
                    .await;
                self.metadata.refresh_metadata(ctx).await?;
                match result {
                    Err(e)
                        if matches!(e.code(), ErrorCode::Conflict | ErrorCode::UnknownTopic)
                            && attempts < ATTEMPTS => {}
                    result => return result.map(drop),
                }
            }
            Ok(())
        })
    }
}
