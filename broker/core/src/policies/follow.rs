//! Brings stored queues in line with their policies. A request does that for its own change. One broker also does it in the
//! background, for a request that was cut off and for a queue that was created during a change.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::RequestContext, deadline::Deadline, error::RequestError, metadata::streams::is_stream,
};
use tidemill_meta_client::Changed;
use tidemill_routing::{policy::VirtualHosts, prefix_of};
use tidemill_types::{GroupMode, GroupName, MemberRole, Revision};

use super::Policies;

/// The shortest pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// The next round continues one that takes longer.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
/// Queues that change at once. They share commands to the quorum.
pub(super) const CONCURRENCY: usize = 256;

type Step<'a> = BoxFuture<'a, Result<(), RequestError>>;
type Failure<'a> = (&'a GroupName, RequestError);

/// Runs `step` for every queue, so that one which fails holds up no other, and returns those that have failed.
async fn failures<'a>(
    names: &'a [GroupName],
    step: &(dyn Fn(&'a GroupName) -> Step<'a> + Sync + '_),
) -> Vec<Failure<'a>> {
    let mut failures = Vec::new();
    for chunk in names.chunks(CONCURRENCY) {
        let steps: Vec<Step<'a>> = chunk.iter().map(step).collect();
        let results = join_all(steps).await;
        failures.extend(chunk.iter().zip(results).filter_map(|(name, result)| Some((name, result.err()?))));
        tokio::task::yield_now().await;
    }
    failures
}

fn first_error(failures: Vec<Failure<'_>>) -> Result<(), RequestError> {
    failures.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
}

/// As [`failures`], but it returns the first error.
pub(super) async fn for_each<'a>(
    names: &'a [GroupName],
    step: &(dyn Fn(&'a GroupName) -> Step<'a> + Sync + '_),
) -> Result<(), RequestError> {
    first_error(failures(names, step).await)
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
        first_error(self.apply_each(ctx, names).await)
    }

    async fn apply_each<'a>(&'a self, ctx: &'a RequestContext, names: &'a [GroupName]) -> Vec<Failure<'a>> {
        let streams = failures(names, &|name| self.queues.streams().apply_policies(ctx, name)).await;
        let mut all = failures(names, &|name| self.queues.configs().apply_policies(ctx, name)).await;
        all.extend(failures(names, &|name| self.queues.configs().apply_target_size(ctx, name)).await);
        all.extend(streams);
        all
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

/// All queues except the failed ones had these policies at this revision.
struct Applied {
    hosts: VirtualHosts,
    revision: Revision,
    failed: BTreeSet<GroupName>,
}

/// Runs until the broker stops.
pub(crate) async fn run(policies: Arc<Policies>) {
    let task = policies.node.background().task("policies").on_change(policies.metadata.mirror().changed());
    let task = task.first_after(PAUSE).min_pause(PAUSE);
    task.run_with((&*policies, None), |(policies, applied)| Box::pin(round(policies, applied))).await;
}

async fn round(policies: &Policies, applied: &mut Option<Applied>) -> Result<(), RequestError> {
    let last = applied.take();
    if !policies.is_responsible() {
        return Ok(());
    }
    let revision = policies.metadata.mirror().table().revision();
    let hosts = policies.queues.catalog().virtual_hosts();
    let due = last.filter(|last| last.hosts.is_same(&hosts)).and_then(|mut last| {
        last.failed.extend(policies.changed_since(last.revision)?);
        Some(Vec::from_iter(last.failed))
    });
    let names = due.unwrap_or_else(|| policies.queue_names(None));
    let ctx = RequestContext::system(Deadline::within(ROUND_TIMEOUT));
    let failures = policies.apply_each(&ctx, &names).await;
    let failed = failures.iter().map(|(name, _)| (*name).clone()).collect();
    *applied = Some(Applied { hosts, revision, failed });
    first_error(failures)
}
