//! Observes the topics of a queue, and changes the one of its `storage`.

use tidemill_client::{Admin, Client, Control};
use tidemill_crd::{
    Cluster, ConsumerGroup,
    plan::{QueueTopics, StorageAction, topics_to_observe},
    wire,
};

use super::calls::Failed;
use crate::context::Context;

/// What the Cluster has of a queue's own topic and of its dead-letter topic.
pub(super) async fn observe(
    group: &ConsumerGroup,
    context: &Context,
    cluster: &Cluster,
) -> Result<QueueTopics, Failed> {
    let batches = context.connection(cluster).batches;
    let mut topics =
        QueueTopics { topic_defaults: cluster.spec.topic_defaults.clone(), ..QueueTopics::default() };
    for name in topics_to_observe(group) {
        let look = batches.look(name.to_owned()).await.map_err(|error| Failed::NoAnswer(error.0))?;
        let seen = wire::topic::observed(look.topic.as_ref(), &look.page);
        topics.found.extend(seen.topic.map(|topic| (name.to_owned(), topic)));
        topics.defaults = seen.defaults;
    }
    Ok(topics)
}

/// [`observe`] for a deleted object, which leaves its topic to the other queues that read it.
pub(super) async fn observe_for_deletion(
    group: &ConsumerGroup,
    context: &Context,
    cluster: &Cluster,
) -> Result<Option<QueueTopics>, Failed> {
    if group.spec.storage.is_none() {
        return Ok(None);
    }
    let connection = context.connection(cluster);
    let list = |client: Client| async move { client.queues().list().await };
    let queues = connection.groups.run_with(connection.link.client(), list).await?;
    let is_shared = wire::group::is_topic_shared(group.group_name(), &queues);
    Ok(Some(QueueTopics { is_shared, ..observe(group, context, cluster).await? }))
}

/// Carries one action out.
pub(super) async fn carry_out(
    action: StorageAction,
    context: &Context,
    cluster: &Cluster,
) -> Result<(), Failed> {
    let connection = context.connection(cluster);
    let (calls, link) = (&connection.groups, &connection.link);
    match action {
        StorageAction::Create { name, partitions, config } => {
            let create =
                |admin: Admin| async move { admin.create_topic(&name, partitions, config, true).await };
            calls.run_with(link.admin(), create).await.map(drop)
        }
        StorageAction::Grow { name, partitions } => {
            let grow = |admin: Admin| async move { admin.alter_topic(&name, partitions, []).await };
            calls.run_with(link.admin(), grow).await.map(drop)
        }
        StorageAction::Reinstate { name, partitions, config } => {
            let request = wire::topic::reinstate(name, partitions, config);
            let apply = |control: Control| async move { control.apply_topics(request).await };
            let results = calls.run_with(link.control(), apply).await?.results;
            results
                .iter()
                .try_for_each(|result| wire::topic::applied(result).map(drop).map_err(Failed::Refused))
        }
        StorageAction::Delete { name, purge_after_ms } => {
            let request = wire::topic::delete_unclaimed(name, purge_after_ms);
            let delete = |control: Control| async move { control.delete_topics(request).await };
            let results = calls.run_with(link.control(), delete).await?.results;
            // Protection keeps the topic or its queue, and the deletion of a namespace must not wait for that.
            let mut others = results.iter().filter(|result| {
                !wire::topic::is_protected(result) && !wire::topic::is_kept_for_queue(result)
            });
            others.try_for_each(|result| wire::topic::deleted(result).map_err(Failed::Refused))
        }
    }
}
