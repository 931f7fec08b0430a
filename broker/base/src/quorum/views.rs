//! Reads of many partitions share one query. The query is sent after all of them were requested, so each read is linearizable.

use futures::{StreamExt, future::join_all};
use tidemill_ledger::MetaError;
use tidemill_meta_client::{MetaClient, MetaError as ClientError};
use tidemill_runtime::Supervisor;
use tidemill_types::{
    PartitionId,
    meta::{MAX_VIEWS, PartitionView},
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::errors::of_read;

/// Queries under way; what comes meanwhile goes into the next.
const CONCURRENCY: usize = 4;

type Outcome = Result<Option<PartitionView>, MetaError>;
type Pending = (PartitionId, oneshot::Sender<Outcome>);

/// Hands reads to the task that sends them.
#[derive(Debug)]
pub(super) struct Views {
    queue: mpsc::Sender<Pending>,
}

impl Views {
    pub(super) fn start(client: MetaClient, sup: &Supervisor) -> Self {
        let (queue, rx) = mpsc::channel(MAX_VIEWS);
        sup.spawn_until_stop("partition reads", async move {
            let queries = ReceiverStream::new(rx).ready_chunks(MAX_VIEWS);
            queries.for_each_concurrent(CONCURRENCY, |asked| read_all(&client, asked)).await;
        });
        Self { queue }
    }

    pub(super) async fn read(&self, id: PartitionId) -> Outcome {
        let stopping = || MetaError::Unavailable("the broker is stopping".to_owned());
        let (tx, rx) = oneshot::channel();
        self.queue.send((id, tx)).await.map_err(|_| stopping())?;
        rx.await.map_err(|_| stopping())?
    }
}

async fn read_all(client: &MetaClient, asked: Vec<Pending>) {
    // A receiver that is gone had its partition dropped.
    let (ids, waiting): (Vec<_>, Vec<_>) = asked.into_iter().filter(|(_, tx)| !tx.is_closed()).unzip();
    let each = outcomes(&ids, client.partitions(&ids), |id| client.partition(id)).await;
    for (outcome, tx) in each.into_iter().zip(waiting) {
        let _gone = tx.send(outcome);
    }
}

async fn outcomes<V: Clone, One: Future<Output = Result<V, ClientError>>>(
    ids: &[PartitionId],
    all: impl Future<Output = Result<Vec<V>, ClientError>>,
    one: impl Fn(PartitionId) -> One,
) -> Vec<Result<V, MetaError>> {
    if ids.len() > 1 {
        match all.await {
            Ok(each) => return each.into_iter().map(Ok).collect(),
            // The response would be too large.
            Err(ClientError::Refused { .. }) => {}
            Err(e) => return vec![Err(of_read(e)); ids.len()],
        }
    }
    join_all(ids.iter().copied().map(one)).await.into_iter().map(|r| r.map_err(of_read)).collect()
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tidemill_types::{ErrorCode, TopicId};

    use super::*;

    #[tokio::test]
    async fn only_a_refused_query_is_asked_again_one_by_one() {
        let ids = [1, 2].map(|index| PartitionId { topic: TopicId(1), index });
        let with = |all| outcomes(&ids, ready(all), |id| ready(Ok(id.index)));
        assert_eq!(with(Ok(vec![7, 8])).await, [Ok(7), Ok(8)]);
        let refused = ClientError::Refused { code: ErrorCode::InvalidArgument, why: "x".into() };
        assert_eq!(with(Err(refused)).await, [Ok(1), Ok(2)]);
        let away = with(Err(ClientError::Unavailable { why: "x".into() })).await;
        assert!(matches!(away[..], [Err(MetaError::Unavailable(_)), Err(MetaError::Unavailable(_))]));
    }
}
