//! Asks all brokers what keeps failing.

use std::{collections::BTreeMap, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_types::rebuild::RebuildStatus;

use super::{
    Diagnostics,
    finding::{Finding, Subject, summarize},
    local::BROKER_ISOLATED,
    logs::{LOG_BEHIND, log_behind},
    rebuild,
    tasks::TASK_FAILING,
};
use crate::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::Problem,
    error::RequestError,
    peers::Forwarded,
    routing::{Call, Remote},
};

/// Timeout for the other brokers. It leaves each of them time to report that the quorum does not respond.
const PEER_TIMEOUT: Duration = Duration::from_millis(2_500);
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// The most problems of one reason, over all brokers.
const MAX_PER_REASON: usize = 10;

/// Problems and warnings.
type Reported = Result<(Vec<Problem>, Vec<Problem>), RequestError>;

impl Diagnostics {
    /// What keeps failing in the cluster, or only on this broker if the request was forwarded. Topics that the caller may not
    /// describe are not named.
    ///
    /// # Errors
    /// The request is not authorized. A quorum or a broker that does not respond is a problem, not an error.
    pub fn problems<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<Problem>, RequestError>> {
        Box::pin(async move { Ok(self.ask_members(ctx).await?.0) })
    }

    /// The [problems](Self::problems), and the warnings: risks that make no request fail.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn problems_and_warnings<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Reported> {
        Box::pin(async move {
            let (reported, warnings) = tokio::join!(self.ask_members(ctx), self.warnings(ctx));
            let ((problems, of_members), mut warnings) = (reported?, warnings?);
            warnings.extend(of_members);
            Ok((problems, warnings))
        })
    }

    fn ask_members<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Reported> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let (mut problems, others, isolated, damaged, stalled) = tokio::join!(
                self.own_problems(ctx),
                self.problems_of_others(ctx),
                self.isolated_brokers(ctx),
                self.damaged_bookies(ctx),
                self.stalled_quorum_members(ctx)
            );
            for problem in others.into_iter().chain(isolated).chain(damaged).chain(stalled) {
                // Several brokers can report the same recovery point.
                if !problems.contains(&problem) {
                    problems.push(problem);
                }
            }
            // A task often fails because of another problem, on any broker.
            problems.sort_by_key(|problem| problem.reason == TASK_FAILING);
            let mut counts: BTreeMap<String, usize> = BTreeMap::new();
            problems.retain(|problem| {
                let count = counts.entry(problem.reason.clone()).or_default();
                *count += 1;
                *count <= MAX_PER_REASON
            });
            Ok(problems.into_iter().partition(|problem| problem.reason != LOG_BEHIND))
        })
    }

    async fn own_problems(&self, ctx: &RequestContext) -> Vec<Problem> {
        let mut findings = Vec::new();
        let reading = ctx.with_deadline(ctx.deadline.at_most(QUORUM_TIMEOUT));
        let status = match self.read_known_bucket(&reading).await {
            Ok(_) if ctx.forwarded => Ok(RebuildStatus::default()),
            Ok(_) => self.rebuild_status(ctx.deadline).await,
            Err(error) => Err(error.to_string()),
        };
        let status = status.unwrap_or_else(|error| {
            let members = self.node.config().meta.join(", ");
            let text = format!("cannot reach the metadata quorum at {members}: {error}");
            findings.push(Finding::new("QuorumUnavailable", Subject::ThisBroker, text));
            RebuildStatus::default()
        });
        // All brokers see the same metadata, so only the one that was asked reports what it shows.
        if !ctx.forwarded {
            findings.extend(rebuild::findings(&status));
            // No partition has an owner during a rebuild.
            if !status.is_rebuilding() {
                findings.extend(self.shared_findings());
            }
            findings.extend(self.stopped_routes().await);
        }
        findings.extend(self.local_findings(ctx));
        findings.extend(tidemill_runtime::logs::is_behind().then(|| log_behind(Subject::ThisBroker)));
        self.describe(ctx, &findings)
    }

    pub(super) fn describe(&self, ctx: &RequestContext, findings: &[Finding]) -> Vec<Problem> {
        let name =
            |id| self.metadata.topic_name_of(id).filter(|name| may_describe(ctx, Resource::Topic(name)));
        let broker = &self.node.config().name;
        summarize(findings, |finding| match &finding.subject {
            Subject::Queue(Some(queue)) if !may_describe(ctx, Resource::Group(queue.as_str())) => {
                Finding { subject: Subject::Queue(None), ..finding.clone() }.message(broker, name)
            }
            _ => finding.message(broker, name),
        })
    }

    /// These brokers have no session, so they are not among the others.
    async fn isolated_brokers(&self, ctx: &RequestContext) -> Vec<Problem> {
        let names =
            if ctx.forwarded { Vec::new() } else { Box::pin(self.availability.isolated_brokers()).await };
        let problem = |name: String| Problem {
            reason: BROKER_ISOLATED.to_owned(),
            message: format!("broker {name} is running, but is cut off from the metadata quorum"),
            offload: false,
        };
        names.into_iter().map(problem).collect()
    }

    async fn problems_of_others(&self, ctx: &RequestContext) -> Vec<Problem> {
        let others = if ctx.forwarded { Vec::new() } else { self.metadata.other_brokers() };
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(PEER_TIMEOUT));
        let responses = join_all(others.iter().map(|other| self.router.send(ctx, other, AskBroker))).await;
        let mut problems = Vec::new();
        for (address, response) in others.iter().zip(responses) {
            match response {
                Ok(reported) => problems.extend(reported),
                Err(error) => {
                    let text = format!("gets no report from the broker at {address}: {error}");
                    let finding = Finding::new("BrokerUnreachable", Subject::ThisBroker, text);
                    problems.extend(self.describe(ctx, &[finding]));
                }
            }
        }
        problems
    }
}

/// Asks another broker for its own problems.
struct AskBroker;

impl Call for AskBroker {
    type Response = Vec<Problem>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.problems(to.ctx, to.address)
    }
}
