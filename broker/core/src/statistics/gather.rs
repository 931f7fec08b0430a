//! Asks all brokers one question.

use std::{sync::Arc, time::Duration};

use futures::future::{BoxFuture, join, join_all};
use tidemill_broker_base::{
    access::RequestContext,
    api::MissingBroker,
    deadline::Deadline,
    error::RequestError,
    routing::{Request, Scoped},
};
use tokio::{sync::Mutex, time::Instant};

use super::{
    Statistics,
    report::{Ask, Question, Report},
};

/// Timeout for the other brokers. It leaves each of them time to report without a broker that hangs.
pub(super) const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// The reports of all brokers that responded, by name.
pub(super) struct Gathered {
    pub(super) reports: Vec<(String, Report)>,
    pub(super) missing: Vec<MissingBroker>,
}

/// The last result of each question that concerns the whole cluster, with the time at which it was asked.
#[derive(Default)]
pub(super) struct Latest([LatestResult; 4]);

type LatestResult = Mutex<Option<(Instant, Arc<Gathered>)>>;

impl Latest {
    fn of(&self, question: &Question) -> Option<&LatestResult> {
        let [topics, groups, queues, connections] = &self.0;
        match question {
            Question::Topics => Some(topics),
            Question::Groups => Some(groups),
            Question::Queues => Some(queues),
            Question::Connections => Some(connections),
            Question::Workers { .. }
            | Question::Traffic { .. }
            | Question::Backlog { .. }
            | Question::RecentBacklogs { .. }
            | Question::PartitionLags { .. } => None,
        }
    }

    /// Frees the results that no request is waiting for.
    pub(super) fn clear(&self) {
        for result in &self.0 {
            if let Ok(mut result) = result.try_lock() {
                *result = None;
            }
        }
    }
}

impl Statistics {
    /// The figures of all brokers, none older than this call. Callers that wait at the same time share one round, so their
    /// number does not multiply the work. No grant is checked.
    pub(super) fn gather(
        &self,
        deadline: Deadline,
        question: Question,
    ) -> BoxFuture<'_, Result<Arc<Gathered>, RequestError>> {
        let arrived = Instant::now();
        let shared = async move {
            let Some(latest) = self.latest.of(&question) else {
                return Arc::new(self.ask_all(&question).await);
            };
            let mut latest = latest.lock().await;
            if let Some((asked, gathered)) = &*latest
                && *asked > arrived
            {
                return gathered.clone();
            }
            let asked = Instant::now();
            let gathered = Arc::new(self.ask_all(&question).await);
            *latest = Some((asked, gathered.clone()));
            gathered
        };
        Box::pin(async move { deadline.bound(shared).await.map_err(|_| RequestError::deadline()) })
    }

    fn ask_all<'a>(&'a self, question: &'a Question) -> BoxFuture<'a, Gathered> {
        Box::pin(async move {
            let others = self.ask_others(Deadline::NONE, Ask(question.clone()));
            let (own, (names, responses)) = join(self.report(question), others).await;
            let (mut reports, mut missing) = (vec![(self.node.config().name.clone(), own)], Vec::new());
            for (name, response) in names.into_iter().zip(responses) {
                match response {
                    Ok(report) => reports.push((name, report)),
                    Err(error) => missing.push(MissingBroker { name, reason: error.to_string() }),
                }
            }
            Gathered { reports, missing }
        })
    }

    /// Sends a request to the other brokers that have a session. Returns their names, and their responses in the same order.
    pub(super) async fn ask_others<R: Request<Scope = ()>>(
        &self,
        deadline: Deadline,
        request: R,
    ) -> (Vec<String>, Vec<Result<R::Response, RequestError>>) {
        let (names, addresses): (Vec<String>, Vec<String>) =
            self.metadata.named_other_brokers().into_iter().unzip();
        let ctx = RequestContext::system(deadline.at_most(PEER_TIMEOUT));
        let mut requests = Vec::new();
        for address in &addresses {
            requests.push(self.router.send(&ctx, address, Scoped((), request.clone())));
        }
        let responses = join_all(requests).await;
        (names, responses)
    }
}
