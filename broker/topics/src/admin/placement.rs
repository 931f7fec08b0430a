//! Moves the partitions of a topic between brokers, and changes its replication factor.

use std::collections::{BTreeSet, HashMap};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::{RequestError, quoted},
    metadata::live_owner,
    topic_config,
    topic_settings::{OWNER_PARTITIONS, Pins, is_annotation},
};
use tidemill_types::{
    TopicId, TopicRecord,
    meta::{Command, Reply},
};

use super::{Admin, topics::EFFECT_TIMEOUT};

impl Admin {
    /// Changes the keys `copies` and `placement.owner.partitions` of `topic`, and its annotations, unless it has changed since it
    /// was read. It needs a grant on the cluster instead of one on the topic.
    ///
    /// # Errors
    /// `CONFLICT` if the topic has changed; otherwise as [`Self::alter_topic`].
    pub fn change_placement<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a TopicRecord,
        changes: &'a HashMap<String, String>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Alter, Resource::Cluster).await?;
            let is_allowed = |key: &str| key == "copies" || key == OWNER_PARTITIONS || is_annotation(key);
            if let Some(key) = changes.keys().find(|key| !is_allowed(key)) {
                return Err(RequestError::invalid(
                    "key",
                    quoted(key),
                    &format!("copies or {OWNER_PARTITIONS}"),
                ));
            }
            self.admit_config(ctx, topic.name.as_str(), changes)?;
            let config = topic_config::apply(topic.config.clone(), changes, self.node.config())?;
            if config == topic.config {
                return Ok(());
            }
            let action = format!("alter topic {}", topic.name);
            let (version, config) = (Some(topic.version), Some(config));
            let command = Command::AlterTopic { topic: topic.id, version, partitions: None, config };
            match self.metadata.propose(ctx, &action, command).await? {
                Reply::Topic(topic) => {
                    // The client's next request to this broker should see the change.
                    let is_seen = || {
                        self.metadata
                            .mirror()
                            .table()
                            .topic(topic.id)
                            .is_none_or(|t| t.version >= topic.version)
                    };
                    self.metadata.wait_until(ctx.deadline.at_most(EFFECT_TIMEOUT), is_seen).await;
                    Ok(())
                }
                _ => Err(RequestError::unexpected_response(&action)),
            }
        })
    }

    /// Waits until each of these partitions has an owner, which is the broker that it is pinned to if it has a pin. Returns at the
    /// deadline otherwise.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub fn await_placement<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: TopicId,
        partitions: &'a BTreeSet<u32>,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let is_placed = || {
                let table = self.metadata.mirror().table();
                let Some(record) = table.topic(topic) else { return true };
                let pins = Pins::of(&record.config.settings);
                table.partitions_of(topic).filter(|p| partitions.contains(&p.id.index)).all(|p| {
                    let pin = pins.0.get(&p.id.index);
                    live_owner(p, &table).is_some_and(|owner| pin.is_none_or(|pin| *pin == owner.name))
                })
            };
            self.metadata.wait_until(ctx.deadline, is_placed).await;
            Ok(())
        })
    }
}
