//! Gathers the observations of a health check.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::{HealthReason as Reason, HealthReport, Problem, Severity},
    deadline::Deadline,
    error::RequestError,
    metadata::live_brokers,
    peers::Forwarded,
    routing::{Call, Remote},
};

use super::{
    Diagnostics,
    evaluate::{Observations, evaluate},
    finding::{Finding, Subject},
    rebuild,
};

/// Timeout for the other brokers. It leaves each of them time to report that the quorum does not respond.
pub(super) const PEER_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Timeout for the quorum and the bookies.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a check runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The caller may act on the result, so it reflects every change that was made before.
    Request,
    /// The check repeats, so it relies on the mirror and sends an idle quorum no reads. Other brokers export their own findings.
    Metric,
}

impl Diagnostics {
    /// The health of the cluster, or only of this broker if the request was forwarded. Topics that the caller may not
    /// describe are not named.
    ///
    /// # Errors
    /// The request is not authorized. A member that does not respond is a finding, not an error.
    pub fn health<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<HealthReport, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            Ok(self.check(ctx, Purpose::Request, !ctx.forwarded).await)
        })
    }

    /// The findings of [`Self::health`] that make requests fail.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn problems<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<Problem>, RequestError>> {
        Box::pin(async move { Ok(self.health(ctx).await?.of(Severity::Failure).cloned().collect()) })
    }

    /// Makes this broker find `reason` in place of the one injected before, and updates the metric.
    #[cfg(feature = "test-util")]
    pub fn inject(&self, reason: Reason) -> BoxFuture<'_, ()> {
        *self.injected.lock() = Some(reason);
        Box::pin(self.update_metric())
    }

    /// One live broker checks the whole cluster, so that the members are not asked by all of them.
    pub(super) async fn update_metric(&self) {
        let first = live_brokers(&self.metadata.mirror().table()).map(|broker| broker.id).min();
        let ctx = &RequestContext::system(Deadline::NONE);
        let report = self.check(ctx, Purpose::Metric, first == Some(self.node.member())).await;
        self.node.metrics().health.show(&report);
    }

    fn check<'a>(
        &'a self,
        ctx: &'a RequestContext,
        purpose: Purpose,
        is_cluster_wide: bool,
    ) -> BoxFuture<'a, HealthReport> {
        Box::pin(async move {
            let mut observed = if is_cluster_wide {
                self.observe_cluster(ctx, purpose).await
            } else {
                let findings = self.reach_quorum(ctx, purpose).await.err().into_iter().collect();
                Observations { findings, ..Observations::default() }
            };
            observed.findings.extend(self.local_findings(ctx));
            observed.findings.extend(self.local_warnings());
            #[cfg(feature = "test-util")]
            observed
                .findings
                .extend(self.injected.lock().map(|reason| Finding::new(reason, Subject::InText, "injected")));
            evaluate(observed, &self.node.config().name, |finding| self.message(ctx, finding))
        })
    }

    async fn observe_cluster(&self, ctx: &RequestContext, purpose: Purpose) -> Observations {
        let (mut findings, (members, mut reported), limits, (unreachable, of_others), isolated) = tokio::join!(
            Box::pin(self.metadata_findings(ctx, purpose)),
            Box::pin(self.observe_members(ctx, purpose)),
            Box::pin(self.limit_findings(ctx, purpose)),
            Box::pin(self.ask_other_brokers(ctx, purpose)),
            Box::pin(self.isolated_brokers(purpose))
        );
        findings.extend(limits.into_iter().chain(unreachable).chain(isolated));
        reported.extend(of_others);
        if purpose == Purpose::Request && members.has_filling_bookie() {
            reported.extend(Box::pin(self.largest_topics(ctx)).await);
        }
        Observations { findings, members: Some(members), reported }
    }

    /// All brokers see the same metadata, so only one reports what it shows.
    async fn metadata_findings(&self, ctx: &RequestContext, purpose: Purpose) -> Vec<Finding> {
        let restore = match self.reach_quorum(ctx, purpose).await {
            Ok(()) => {
                self.restore_state(ctx.deadline, purpose).await.map_err(|why| self.without_quorum(&why))
            }
            Err(finding) => Err(finding),
        };
        let (mut findings, is_rebuilding) = match restore {
            Ok(state) => (rebuild::findings(&state), state.rebuild.is_rebuilding()),
            Err(finding) => (vec![finding], false),
        };
        // No partition has an owner during a rebuild.
        if !is_rebuilding {
            findings.extend(self.shared_findings());
        }
        findings.extend(self.stopped_routes().await);
        findings.extend(self.hold_warning());
        findings.extend(self.bucket_wait());
        findings
    }

    pub(super) async fn reach_quorum(&self, ctx: &RequestContext, purpose: Purpose) -> Result<(), Finding> {
        let outcome = match purpose {
            Purpose::Request => {
                let reading = ctx.with_deadline(ctx.deadline.at_most(QUORUM_TIMEOUT));
                self.read_known_bucket(&reading).await.map(drop).map_err(|error| error.to_string())
            }
            Purpose::Metric if self.metadata.may_route() => Ok(()),
            Purpose::Metric => Err("its session is not renewed".to_owned()),
        };
        outcome.map_err(|why| {
            // The quorum that returns may be a restored one.
            *self.restore.lock() = None;
            self.without_quorum(&why)
        })
    }

    fn without_quorum(&self, why: &str) -> Finding {
        let members = self.node.config().meta.join(", ");
        let text = format!("cannot reach the metadata quorum at {members}");
        Finding::new(Reason::QuorumUnavailable, Subject::ThisBroker, text).with_detail(why)
    }

    /// Names only what the caller may describe.
    pub(super) fn message(&self, ctx: &RequestContext, finding: &Finding) -> String {
        let name =
            |id| self.metadata.topic_name_of(id).filter(|name| may_describe(ctx, Resource::Topic(name)));
        let broker = &self.node.config().name;
        match &finding.subject {
            Subject::Queue(Some(queue)) if !may_describe(ctx, Resource::Group(queue.as_str())) => {
                Finding { subject: Subject::Queue(None), ..finding.clone() }.message(broker, name)
            }
            Subject::Group(Some(group)) if !may_describe(ctx, Resource::Group(group.as_str())) => {
                Finding { subject: Subject::Group(None), ..finding.clone() }.message(broker, name)
            }
            _ => finding.message(broker, name),
        }
    }

    /// These brokers have no session, so they are not among the others.
    async fn isolated_brokers(&self, purpose: Purpose) -> Vec<Finding> {
        if purpose == Purpose::Metric {
            return Vec::new();
        }
        let text = "is running, but is cut off from the metadata quorum";
        let names = self.availability.isolated_brokers().await;
        names
            .into_iter()
            .map(|name| Finding::new(Reason::BrokerIsolated, Subject::Broker(name), text))
            .collect()
    }

    /// Returns the brokers that do not respond, and what the others report.
    async fn ask_other_brokers(
        &self,
        ctx: &RequestContext,
        purpose: Purpose,
    ) -> (Vec<Finding>, Vec<Problem>) {
        let others = if purpose == Purpose::Request { self.metadata.other_brokers() } else { Vec::new() };
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(PEER_TIMEOUT));
        let responses = join_all(others.iter().map(|other| self.router.send(ctx, other, AskBroker))).await;
        let (mut unreachable, mut reported) = (Vec::new(), Vec::new());
        for (address, response) in others.iter().zip(responses) {
            match response {
                Ok(problems) => reported.extend(problems),
                Err(error) => unreachable.push(no_report(address, &error)),
            }
        }
        (unreachable, reported)
    }
}

pub(super) fn no_report(address: &str, error: &RequestError) -> Finding {
    let text = format!("gets no report from the broker at {address}");
    Finding::new(Reason::BrokerUnreachable, Subject::ThisBroker, text).with_detail(error.to_string())
}

/// Asks another broker for its own problems and warnings.
struct AskBroker;

impl Call for AskBroker {
    type Response = Vec<Problem>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.problems(to.ctx, to.address)
    }
}
