//! Plans the rebuild, reports what it waits for, and imports its result.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::node::Node;
use tidemill_broker_topics::{groups, transactions};
use tidemill_meta_client::MetaClient;
use tidemill_metadata::State;
use tidemill_partition_log::{
    LogContext,
    rebuild::{Planned, Setup, Survey},
};
use tidemill_runtime::background::Next;
use tidemill_types::{
    Replication,
    rebuild::{FindingKind, RebuildCommand, RebuildPlan, RebuildProgress, RebuildRecord, Waiver},
    restore::ImportScope,
};

use super::{
    RebuildError, Sessions, blocking, export,
    turn::{READING, STORING, Turn, WAITING},
};
use crate::exchanges;

/// No event tells that an administrator continues without bookies, or that another broker has failed.
const WAIVER_INTERVAL: Duration = Duration::from_secs(1);

/// The progress of this broker in a rebuild.
pub(super) struct Run {
    setup: Setup,
    survey: Survey,
    /// The members and the waiver with which the last plan had to wait.
    waited_with: Option<(Sessions, Waiver)>,
    has_failed: bool,
    /// Whether it has replaced the report of another broker in order to import its plan.
    has_taken_over: bool,
}

fn setup(node: &Node, logs: &LogContext) -> Setup {
    let (has_bucket, accepts_gaps) = (logs.tier.writable().is_some(), node.config().restore_accept_gaps);
    let mut setup = Setup { has_bucket, accepts_gaps, needs_data: !accepts_gaps, ..Setup::default() };
    for topic in
        [groups::OFFSETS, transactions::TRANSACTIONS, tidemill_broker_queues::STATE, exchanges::JOURNAL]
    {
        for policy in [topic.cleanup].into_iter().chain(topic.older_cleanup) {
            setup.internal_topics.push((topic.name, topic.config(policy, Replication::default())));
        }
    }
    setup
}

impl Run {
    pub(super) fn new(node: &Node, logs: &LogContext) -> Self {
        Self {
            setup: setup(node, logs),
            survey: Survey::new(logs),
            waited_with: None,
            has_failed: false,
            has_taken_over: false,
        }
    }

    pub(super) async fn round(
        &mut self,
        client: &MetaClient,
        turn: &Turn,
        mut record: RebuildRecord,
        sessions: Sessions,
    ) -> Result<Next, RebuildError> {
        if !turn.may_try(&record.progress) {
            (self.waited_with, self.has_failed) = (None, false);
            return Ok(Next::After(WAIVER_INTERVAL));
        }
        // Until the next plan, the status keeps naming only the bookies that are still missing.
        record.progress.missing.retain(|bookie| !sessions.iter().any(|(member, _)| *member == bookie.id));
        let inputs = Some((sessions, record.waived));
        if self.waited_with == inputs && record.progress.broker == turn.me {
            return Ok(Next::After(WAIVER_INTERVAL));
        }
        // The last error stays visible while the attempt is repeated.
        if !self.has_failed && !turn.is_helping(&record.progress) {
            report(client, turn, record.progress.clone(), READING).await?;
        }
        let attempt = self.attempt(client, turn).await;
        (self.waited_with, self.has_failed) = (None, attempt.is_err());
        match attempt {
            Ok(Some(progress)) => {
                report(client, turn, progress, WAITING).await?;
                self.waited_with = inputs;
                Ok(Next::After(WAIVER_INTERVAL))
            }
            Ok(None) => Ok(Next::After(Duration::ZERO)),
            Err(error) => {
                if matches!(error, RebuildError::NeedsBucket(_) | RebuildError::NoData) {
                    record.progress = RebuildProgress::default();
                }
                report(client, turn, record.progress, &error.to_string()).await?;
                Err(error)
            }
        }
    }

    /// Returns what it waits for, or `None` once the rebuild is over or another broker ends it.
    async fn attempt(
        &mut self,
        client: &MetaClient,
        turn: &Turn,
    ) -> Result<Option<RebuildProgress>, RebuildError> {
        let state = export(client).await?;
        let Some(record) = state.rebuild_record().filter(|_| state.is_rebuilding()) else { return Ok(None) };
        match self.survey.plan(&state, record, &self.setup).await? {
            Planned::Waiting(progress) => {
                let missing: Vec<String> =
                    progress.missing.iter().map(|b| format!("{} {}", b.name, b.id)).collect();
                tracing::warn!(
                    joined = progress.joined,
                    ?missing,
                    unnamed = progress.unnamed,
                    "the rebuild of the metadata waits for bookies"
                );
                Ok(Some(progress))
            }
            Planned::NeedsBucket(url) => {
                Err(RebuildError::NeedsBucket(url.unwrap_or_else(|| "URL".to_owned())))
            }
            Planned::NoData => Err(RebuildError::NoData),
            Planned::Ready(plan) => {
                // The pieces of two imports displace each other. It takes over only once, so an import that fails on
                // every broker does not pass the report around.
                if turn.is_helping(&record.progress) && !self.has_taken_over {
                    if !report(client, turn, RebuildProgress::default(), STORING).await? {
                        return Ok(None);
                    }
                    self.has_taken_over = true;
                }
                import(client, state.clone(), plan).await.map(|()| None)
            }
        }
    }
}

/// Returns false if the rebuild is over, or the report of another broker stays.
async fn report(
    client: &MetaClient,
    turn: &Turn,
    progress: RebuildProgress,
    activity: &str,
) -> Result<bool, RebuildError> {
    let running = client.rebuild_status().await?.record.filter(|record| record.report.is_none());
    let Some(stored) = running.map(|record| record.progress) else { return Ok(false) };
    if !turn.may_report(&stored, activity) {
        return Ok(false);
    }
    let progress = RebuildProgress { broker: turn.me.clone(), activity: activity.to_owned(), ..progress };
    if progress != stored {
        client.rebuild(RebuildCommand::Progress(progress)).await??;
    }
    Ok(true)
}

async fn import(client: &MetaClient, state: Arc<State>, plan: Box<RebuildPlan>) -> Result<(), RebuildError> {
    let (ledgers, bytes, orphans) = (plan.report.ledgers, plan.report.bytes, plan.orphans.len());
    let gaps = plan.report.findings.iter().filter(|finding| finding.kind == FindingKind::Gap).count();
    let encode = move || {
        let mut state = State::clone(&state);
        state.install_rebuild(*plan)?;
        state.snapshot().encode().map_err(|error| error.to_string())
    };
    let snapshot = blocking(encode).await?;
    client.import(&snapshot, ImportScope::Rebuild).await??;
    tracing::info!(ledgers, bytes, gaps, orphans, "rebuilt the metadata from the bookies");
    Ok(())
}
