//! Brings stored queues in line with their policies. A request does that for its own change. One broker also does it in the
//! background, for a request that was cut off and for a queue that was created during a change.

use std::{sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_meta_client::Changed;
use tidemill_routing::{policy::VirtualHosts, prefix_of};
use tidemill_types::{GroupMode, GroupName, MemberRole, Revision};

use super::Policies;
use crate::{access::RequestContext, deadline::Deadline, error::RequestError, metadata::streams::is_stream};

const INTERVAL: Duration = Duration::from_secs(1);
/// The next round continues one that takes longer.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
/// Queues that change at once. They share commands to the quorum.
pub(super) const CONCURRENCY: usize = 256;

type Step<'a> = BoxFuture<'a, Result<(), RequestError>>;

/// Runs `step` for every queue, so that one which fails holds up no other, and returns the first error.
pub(super) async fn for_each<'a>(
    names: &'a [GroupName],
    step: &(dyn Fn(&'a GroupName) -> Step<'a> + Sync + '_),
) -> Result<(), RequestError> {
    let mut result = Ok(());
    for chunk in names.chunks(CONCURRENCY) {
        let steps: Vec<Step<'a>> = chunk.iter().map(step).collect();
        result = join_all(steps).await.into_iter().fold(result, Result::and);
        tokio::task::yield_now().await;
    }
    result
}

impl Policies {
    /// The stored queues and the streams of the virtual host with this prefix, or all.
    pub(super) fn queue_names(&self, prefix: Option<&str>) -> Vec<GroupName> {
        let table = self.metadata.mirror().table();
        let names =
            table.groups().filter(|group| group.config.mode != GroupMode::Stream).map(|queue| &queue.name);
        let streams = table.topics().filter(|topic| is_stream(&topic.config));
        let names =
            names.cloned().chain(streams.filter_map(|topic| GroupName::new(topic.name.as_str()).ok()));
        names.filter(|name| prefix.is_none_or(|prefix| prefix_of(name.as_str()) == prefix)).collect()
    }

    pub(super) async fn apply_to(
        &self,
        ctx: &RequestContext,
        names: &[GroupName],
    ) -> Result<(), RequestError> {
        let streams = for_each(names, &|name| self.queues.streams().apply_policies(ctx, name)).await;
        for_each(names, &|name| self.queues.configs().apply_policies(ctx, name)).await.and(streams)
    }

    /// Whether this is the live broker with the lowest ID. Two brokers that both think so only repeat each other's work.
    fn is_responsible(&self) -> bool {
        let table = self.metadata.mirror().table();
        let live = table.members_of(MemberRole::Broker).filter(|broker| broker.session.is_some());
        live.map(|broker| broker.id).min() == Some(self.node.member())
    }

    /// The groups and topics that have changed after a revision, unless the mirror no longer knows.
    fn changed_since(&self, revision: Revision) -> Option<Vec<GroupName>> {
        let table = self.metadata.mirror().table();
        let names = table.changed_since(revision)?.filter_map(|changed| match changed {
            Changed::Group(name) => Some(name.clone()),
            Changed::Topic(_, name) => GroupName::new(name.as_str()).ok(),
        });
        Some(names.collect())
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(policies: Arc<Policies>) {
    // All queues had these policies at this revision.
    let mut applied: Option<(VirtualHosts, Revision)> = None;
    let mut is_failing = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let last = applied.take();
        if !policies.is_responsible() {
            continue;
        }
        let revision = policies.metadata.mirror().table().revision();
        let (hosts, ctx) = (
            policies.queues.catalog().virtual_hosts(),
            RequestContext::system(Deadline::within(ROUND_TIMEOUT)),
        );
        let changed =
            last.filter(|(old, _)| old.is_same(&hosts)).and_then(|(_, since)| policies.changed_since(since));
        let result = match changed {
            Some(names) => policies.apply_to(&ctx, &names).await,
            None => policies.apply_to(&ctx, &policies.queue_names(None)).await,
        };
        match &result {
            Ok(()) => applied = Some((hosts, revision)),
            Err(error) if is_failing => {
                tracing::debug!(%error, "still cannot apply the policies to every queue");
            }
            Err(error) => tracing::warn!(%error, "cannot apply the policies to every queue; will retry"),
        }
        is_failing = result.is_err();
    }
}
