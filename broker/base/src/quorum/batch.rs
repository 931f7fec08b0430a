//! Sends many small commands as few large ones: what comes while one command is under way goes into the next.

use std::future::Future;

use futures::future::BoxFuture;
use tidemill_ledger::MetaError;
use tidemill_meta_client::MetaClient;
use tidemill_runtime::Supervisor;
use tidemill_types::{
    ErrorCode, LedgerRecord,
    meta::{Command, MAX_BATCH, RecoveryStart, Rejection, Reply, TakeOver},
};
use tokio::sync::{mpsc, oneshot};

use super::errors::of_command;
use crate::{
    access::{RequestContext, Work},
    error::RequestError,
};

/// A command takes no further element after this many bytes, which keeps it below the quorum's limit.
const COMMAND_BYTES: usize = 2 << 20;

/// Output of one element, or why there is none.
type Outcome<V> = Result<Result<V, Rejection>, MetaError>;
type Pending<M> = (<M as Batchable>::Item, oneshot::Sender<Outcome<<M as Batchable>::Output>>);

/// A command whose elements are evaluated one by one.
pub trait Batchable: 'static {
    /// An element.
    type Item: Send;
    /// What is said of one that was taken.
    type Output: Clone + Send;
    /// Of the task that sends.
    const TASK: &'static str;

    /// All in one.
    fn command(items: Vec<Self::Item>) -> Command;

    /// The results in a reply to [`Self::command`]; `None` when it is not such a reply.
    fn results(reply: Reply) -> Option<Vec<Result<Self::Output, Rejection>>>;

    /// An upper bound on the encoded size of an element, if it can be large.
    fn size(_item: &Self::Item) -> usize {
        0
    }
}

/// `TakeOver`.
#[derive(Debug)]
pub(super) struct TakeOvers;

impl Batchable for TakeOvers {
    type Item = TakeOver;
    type Output = ();
    const TASK: &'static str = "take-overs";

    fn command(items: Vec<TakeOver>) -> Command {
        Command::TakeOver(items)
    }

    fn results(reply: Reply) -> Option<Vec<Result<(), Rejection>>> {
        if let Reply::Each(each) = reply { Some(each) } else { None }
    }
}

/// `StartRecoveries`.
#[derive(Debug)]
pub(super) struct Recoveries;

impl Batchable for Recoveries {
    type Item = RecoveryStart;
    type Output = LedgerRecord;
    const TASK: &'static str = "recovery starts";

    fn command(items: Vec<RecoveryStart>) -> Command {
        Command::StartRecoveries(items)
    }

    fn results(reply: Reply) -> Option<Vec<Result<LedgerRecord, Rejection>>> {
        if let Reply::Ledgers(each) = reply { Some(each) } else { None }
    }
}

/// Hands elements to the task that sends them.
#[derive(Debug)]
pub struct Batches<M: Batchable> {
    queue: mpsc::Sender<Pending<M>>,
}

impl<M: Batchable> Batches<M> {
    pub(super) fn start(client: MetaClient, sup: &Supervisor) -> Self {
        let (batches, task) = Self::new(client);
        sup.spawn_until_stop(M::TASK, task);
        batches
    }

    /// Also returns the task that sends, which the caller must run.
    pub fn new(client: MetaClient) -> (Self, BoxFuture<'static, ()>) {
        let (queue, rx) = mpsc::channel(MAX_BATCH);
        (Self { queue }, Box::pin(run::<M>(client, rx)))
    }

    /// Sends one element and waits for its result.
    pub(crate) fn send(&self, item: M::Item) -> impl Future<Output = Outcome<M::Output>> + Send + use<M> {
        let queue = self.queue.clone();
        async move {
            let (tx, rx) = oneshot::channel();
            if queue.send((item, tx)).await.is_err() {
                return Err(MetaError::Unavailable("the broker is stopping".to_owned()));
            }
            // The task may have ended with the command under way.
            rx.await.unwrap_or(Err(MetaError::OutcomeUnknown))
        }
    }

    /// `Self::send` for a client's request, which pays for it. `action` names it in errors.
    pub async fn propose(
        &self,
        ctx: &RequestContext,
        action: &str,
        item: M::Item,
    ) -> Result<Result<M::Output, Rejection>, RequestError> {
        ctx.principal.charge_work(Work::Lookups(1));
        let sent = ctx.deadline.bound(self.send(item)).await;
        sent.map_err(|_| RequestError::deadline_unknown())?.map_err(|error| {
            let code = match error {
                MetaError::OutcomeUnknown => ErrorCode::OutcomeUnknown,
                MetaError::Unavailable(_) => ErrorCode::QuorumUnavailable,
                MetaError::SessionExpired => ErrorCode::SessionExpired,
            };
            RequestError::new(code, format!("{action}: {error}"))
        })
    }
}

async fn run<M: Batchable>(client: MetaClient, mut rx: mpsc::Receiver<Pending<M>>) {
    let mut batch = Vec::new();
    while !batch.is_empty() || rx.recv_many(&mut batch, MAX_BATCH).await > 0 {
        let count = fitting::<M>(&batch);
        let (items, waiting): (Vec<_>, Vec<_>) = batch.drain(..count).unzip();
        respond::<M>(client.propose(M::command(items)).await.map_err(of_command), waiting);
    }
}

/// How many of the first elements go into one command.
fn fitting<M: Batchable>(batch: &[Pending<M>]) -> usize {
    let mut bytes = 0;
    let fitting = batch.iter().take_while(|(item, _)| {
        bytes += M::size(item);
        bytes <= COMMAND_BYTES
    });
    fitting.count().max(1)
}

/// Gives every element its result. A receiver that is gone had its partition dropped.
fn respond<M: Batchable>(
    outcome: Result<Result<Reply, Rejection>, MetaError>,
    waiting: Vec<oneshot::Sender<Outcome<M::Output>>>,
) {
    let all: Outcome<M::Output> = match outcome {
        Ok(Ok(reply)) => match M::results(reply) {
            Some(each) if each.len() == waiting.len() => {
                for (result, tx) in each.into_iter().zip(waiting) {
                    let _gone = tx.send(Ok(result));
                }
                return;
            }
            // Applied, and nothing can be said of the elements.
            _ => Err(MetaError::OutcomeUnknown),
        },
        Ok(Err(r)) => Ok(Err(r)),
        Err(e) => Err(e),
    };
    for tx in waiting {
        let _gone = tx.send(all.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Both<V> = (Vec<oneshot::Sender<Outcome<V>>>, Vec<oneshot::Receiver<Outcome<V>>>);

    fn asked<V>(n: usize) -> Both<V> {
        (0..n).map(|_| oneshot::channel()).unzip()
    }

    #[test]
    fn each_element_gets_its_own_result() {
        let (tx, mut rx) = asked(2);
        let no = Rejection::Conflict { why: "x".into() };
        respond::<TakeOvers>(Ok(Ok(Reply::Each(vec![Ok(()), Err(no.clone())]))), tx);
        assert_eq!(rx[0].try_recv().unwrap(), Ok(Ok(())));
        assert_eq!(rx[1].try_recv().unwrap(), Ok(Err(no)));
    }

    #[test]
    fn a_reply_of_another_length_or_kind_settles_nothing() {
        for reply in [Reply::Each(vec![Ok(())]), Reply::Done] {
            let (tx, mut rx) = asked(2);
            respond::<TakeOvers>(Ok(Ok(reply)), tx);
            for r in &mut rx {
                assert_eq!(r.try_recv().unwrap(), Err(MetaError::OutcomeUnknown));
            }
        }
        let (tx, mut rx) = asked(1);
        respond::<Recoveries>(Ok(Ok(Reply::Each(vec![Ok(())]))), tx);
        assert_eq!(rx[0].try_recv().unwrap(), Err(MetaError::OutcomeUnknown));
    }
}
