//! The Transactions service together with Messages, as a client with only generated stubs uses them.

mod bad_input;
mod flows;

use tidemill_proto::v1::transactions_client::TransactionsClient;
use tidemill_types::ErrorCode;
use tonic::{Code, Response, Status};

use super::*;
use crate::harness::{code, field};

pub(super) async fn start() -> Three {
    let t = Three::start().await;
    t.brokers[0].control().raise_feature_level(v1::RaiseFeatureLevelRequest::default()).await.unwrap();
    t
}

fn transactions(b: &Broker) -> TransactionsClient<Channel> {
    TransactionsClient::new(b.channel())
}

/// Repeats a request while its status is `UNAVAILABLE`.
async fn retried<T>(request: impl AsyncFn() -> Result<Response<T>, Status>) -> Result<T, Status> {
    let settled = |result: &Result<_, Status>| !matches!(result, Err(s) if s.code() == Code::Unavailable);
    eventually("a response", async || Some(request().await).filter(settled)).await.map(Response::into_inner)
}

pub(super) async fn init(b: &Broker, id: &str, timeout_ms: u32) -> Result<v1::Transaction, Status> {
    let request = v1::InitTransactionsRequest { transactional_id: id.into(), timeout_ms };
    Ok(retried(async || transactions(b).init_transactions(request.clone()).await).await?.transaction.unwrap())
}

pub(super) async fn publish_in(
    b: &Broker,
    t: &v1::Transaction,
    topic: &str,
    records: Vec<v1::Record>,
) -> Result<v1::Transaction, Status> {
    let request = v1::PublishRequest { transaction: Some(t.clone()), ..to_topic(topic, records) };
    Ok(stub(b).publish(request).await?.into_inner().transaction.unwrap())
}

pub(super) async fn commit_with(
    b: &Broker,
    t: &v1::Transaction,
    token: &[u8],
) -> Result<v1::Transaction, Status> {
    let request =
        v1::CommitTransactionRequest { transaction: Some(t.clone()), token: token.to_vec(), no_wait: false };
    Ok(retried(async || transactions(b).commit_transaction(request.clone()).await)
        .await?
        .transaction
        .unwrap())
}

pub(super) async fn abort(b: &Broker, t: &v1::Transaction) -> Result<v1::Transaction, Status> {
    let request = v1::AbortTransactionRequest { transaction: Some(t.clone()) };
    Ok(retried(async || transactions(b).abort_transaction(request.clone()).await).await?.transaction.unwrap())
}

async fn outcome(b: &Broker, t: &v1::Transaction) -> v1::TransactionOutcome {
    let request = v1::GetOutcomeRequest { transaction: Some(t.clone()) };
    retried(async || transactions(b).get_outcome(request.clone()).await).await.unwrap().outcome()
}

/// The numbers of all committed records in `topic`, sorted. It publishes an end mark to every partition and reads up to those,
/// so it also proves that no transaction is left open.
async fn committed(b: &Broker, topic: &str) -> Vec<usize> {
    let mark = uuid::Uuid::new_v4().to_string();
    let marks = (0..50).map(|key| record(format!("key-{key}"), format!("end {mark}"))).collect();
    assert_eq!(stub(b).publish(to_topic(topic, marks)).await.unwrap().into_inner().failed, 0);
    let mut stream =
        consume(b, v1::ConsumeRequest { topics: vec![topic.into()], ..Default::default() }).await;
    let (mut numbers, mut marks) = (Vec::new(), 0);
    while marks < 50 {
        for r in next(&mut stream).await.records {
            match r.value.as_ref().unwrap().strip_prefix(b"end ") {
                Some(found) => marks += usize::from(found == mark.as_bytes()),
                None => numbers.push(number(&r)),
            }
        }
    }
    numbers.sort_unstable();
    numbers
}
