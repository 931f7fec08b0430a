//! The virtual host `/` shares its names with the other protocols. An imported permission must not open their topics.

use std::collections::BTreeSet;

use tidemill_broker_core::{
    Expressions,
    api::{TopicQuery, queue_keys::DECLARED_DURABLE},
};
use tidemill_types::user::{Permission, ResourceKind, rabbitmq::RabbitAccess};

use super::file::QueueEntry;
use crate::management::{Call, error::Result};

/// The topics of `/` that belong neither to a queue of the file nor to one that AMQP has declared.
#[derive(Default)]
pub(super) struct ForeignTopics(BTreeSet<String>);

impl ForeignTopics {
    pub(super) async fn read(call: Call<'_>, of_file: &[QueueEntry]) -> Result<Self> {
        let mut names = BTreeSet::new();
        let mut query = TopicQuery { names: Vec::new(), after: None, limit: 0, claimed_only: false };
        loop {
            let page = call.broker.control().list_topics(call.ctx, &query).await?;
            let listed = page.topics.iter().map(|state| state.topic.name.to_string());
            names.extend(listed.filter(|name| !name.contains("--")));
            query.after = page.next_after;
            if query.after.is_none() {
                break;
            }
        }
        let of_file: BTreeSet<String> =
            of_file.iter().map(|entry| entry.vhost.queue(&entry.method.queue)).collect();
        let mut queues = call.broker.queues().catalog().list_queues(call.ctx).await?;
        queues
            .retain(|queue| queue.settings.get(DECLARED_DURABLE).is_some() || of_file.contains(&queue.name));
        queues.extend(call.broker.queues().streams().known_streams(call.ctx));
        for topic in queues.iter().flat_map(|queue| &queue.topics) {
            names.remove(&topic.name);
        }
        Ok(Self(names))
    }

    /// The first one that `access` could read, write or manage.
    pub(super) fn reached_by(&self, access: &RabbitAccess) -> Option<&str> {
        let uses = [Permission::Read, Permission::Write, Permission::Manage];
        let expressions = Expressions::of(access);
        self.0.iter().map(String::as_str).find(|name| {
            access.binds_to(&expressions, name)
                || uses
                    .iter()
                    .any(|permission| access.allows(&expressions, *permission, ResourceKind::Topic, name))
        })
    }
}
