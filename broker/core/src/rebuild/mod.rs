//! Runs the [rebuild](tidemill_partition_log::rebuild) after a restore of the quorum, and surveys the bookies that come later.
//!
//! The live broker with the lowest ID begins, and the others try when it fails (`turn`). Two that do so at once are harmless,
//! because the quorum accepts only one import.

mod late;
mod run;
mod turn;

use std::{sync::Arc, time::Duration};

use futures::{Stream, stream};
use tidemill_broker_base::{
    metadata::{Metadata, live_brokers},
    node::Node,
};
use tidemill_meta_client::{MetaClient, MetaError};
use tidemill_metadata::State;
use tidemill_partition_log::{LogContext, rebuild::SurveyFailure};
use tidemill_runtime::{background::Next, work};
use tidemill_types::{MemberId, SessionId, meta::Rejection, rebuild::NO_BOOKIE_DATA};
use tokio::time::Instant;

use self::{
    run::Run,
    turn::{NEEDS_BUCKET, Turn},
};

/// How long the other brokers leave a late bookie to the one with the lowest ID.
const LATE_SURVEY_DELAY: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
enum RebuildError {
    #[error(transparent)]
    Quorum(#[from] MetaError),
    #[error("the metadata quorum rejected the rebuild: {0}")]
    Rejected(#[from] Rejection),
    #[error(transparent)]
    Survey(#[from] SurveyFailure),
    #[error("cannot rebuild the metadata: {0}")]
    State(String),
    #[error(
        "{NEEDS_BUCKET} that the cluster has offloaded records to; restart the brokers with --offload {0}, or set \
         restore-accept-gaps to continue without those records"
    )]
    NeedsBucket(String),
    #[error("{NO_BOOKIE_DATA}")]
    NoData,
}

/// The members that have a session.
type Sessions = Vec<(MemberId, SessionId)>;

struct Task {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    logs: Arc<LogContext>,
    run: Option<Run>,
    /// When this broker surveys the late bookies, unless another one has.
    survey_at: Option<Instant>,
}

/// Ends as soon as it is known that the quorum was never restored, which cannot change while a broker has a session.
pub(crate) async fn run(node: Arc<Node>, metadata: Arc<Metadata>, logs: Arc<LogContext>) {
    let task = node.background().task("metadata rebuild").on(session_changes(metadata.clone()));
    let state = Task { node: node.clone(), metadata, logs, run: None, survey_at: None };
    task.run_with(state, |task| Box::pin(task.round())).await;
}

fn sessions(metadata: &Metadata) -> Sessions {
    metadata.mirror().table().members().filter_map(|member| Some((member.id, member.session?))).collect()
}

fn session_changes(metadata: Arc<Metadata>) -> impl Stream<Item = ()> + Send + 'static {
    let start = (metadata.mirror().changed(), sessions(&metadata), metadata);
    stream::unfold(start, |(mut changes, seen, metadata)| async move {
        loop {
            changes.changed().await.ok()?;
            let now = sessions(&metadata);
            if now != seen {
                return Some(((), (changes, now, metadata)));
            }
        }
    })
}

/// The quorum's state as of now.
async fn export(client: &MetaClient) -> Result<Arc<State>, RebuildError> {
    let bytes = client.export().await?.bytes;
    blocking(move || State::decode(&bytes).map(Arc::new).map_err(|error| error.to_string())).await
}

async fn blocking<T: Send + 'static>(
    job: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, RebuildError> {
    work::blocking(job).await.map_err(|_| SurveyFailure::Interrupted)?.map_err(RebuildError::State)
}

impl Task {
    fn turn(&self) -> Turn {
        let me = self.node.member();
        let mut turn = Turn { me: self.node.config().name.clone(), others: Vec::new(), is_first: true };
        let table = self.metadata.mirror().table();
        for broker in live_brokers(&table).filter(|broker| broker.id != me) {
            turn.is_first &= me < broker.id;
            turn.others.push(broker.name.clone());
        }
        turn
    }

    async fn round(&mut self) -> Result<Next, RebuildError> {
        let (client, me) = (self.metadata.client(), self.node.member());
        let sessions = sessions(&self.metadata);
        if !sessions.iter().any(|(member, _)| *member == me) {
            return Ok(Next::Idle);
        }
        if self.run.is_none() && client.restore_record().await?.skipped.is_empty() {
            return Ok(Next::Done);
        }
        let turn = self.turn();
        let status = client.rebuild_status().await?;
        if let Some(record) = status.record.filter(|record| record.report.is_none()) {
            let run = self.run.get_or_insert_with(|| Run::new(&self.node, &self.logs));
            return Box::pin(run.round(client, &turn, record, sessions)).await;
        }
        self.run = None;
        if status.unsurveyed.iter().any(|bookie| sessions.iter().any(|(member, _)| member == bookie)) {
            let now = Instant::now();
            let at = *self.survey_at.get_or_insert(now + LATE_SURVEY_DELAY);
            if !turn.is_first && now < at {
                return Ok(Next::After(at - now));
            }
            Box::pin(late::survey(client, &self.logs)).await?;
        }
        self.survey_at = None;
        Ok(Next::Idle)
    }
}
