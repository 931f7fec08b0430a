//! Inspecting and terminating transactions.

use futures::future::BoxFuture;
use tidemill_proto::v1;

use crate::{Client, ClientError};

/// Transactional ids as an operator sees them.
#[derive(Clone, Debug)]
pub struct Transactions {
    client: Client,
}

impl Client {
    /// Lists, describes and aborts transactions.
    #[must_use]
    pub fn transactions(&self) -> Transactions {
        Transactions { client: self.clone() }
    }
}

impl Transactions {
    /// All transactional ids whose coordinators respond.
    ///
    /// # Errors
    /// No broker responds within the client's timeout.
    pub fn list(&self) -> BoxFuture<'_, Result<v1::ListTransactionsResponse, ClientError>> {
        Box::pin(async move {
            self.client
                .call_any("list transactions", |call| {
                    let request = call.request(v1::ListTransactionsRequest {});
                    async move { call.transactions().list_transactions(request).await }
                })
                .await
        })
    }

    /// The state of a transactional id and the partitions of its open transaction.
    ///
    /// # Errors
    /// The id is unknown, or its coordinator does not respond within the client's timeout.
    pub fn describe<'a>(
        &'a self,
        transactional_id: &'a str,
    ) -> BoxFuture<'a, Result<v1::TransactionDescription, ClientError>> {
        Box::pin(async move {
            self.client
                .call_any(&format!("describe transaction {transactional_id}"), |call| {
                    let transactional_id = transactional_id.to_owned();
                    let request = call.request(v1::DescribeTransactionRequest { transactional_id });
                    async move { call.transactions().describe_transaction(request).await }
                })
                .await
        })
    }

    /// Aborts the open transaction of an id, whoever its producer is. Returns whether one was open.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub fn abort<'a>(&'a self, transactional_id: &'a str) -> BoxFuture<'a, Result<bool, ClientError>> {
        Box::pin(async move {
            let response = self
                .client
                .call_any(&format!("abort transaction {transactional_id}"), |call| {
                    let transactional_id = transactional_id.to_owned();
                    let request = call.request(v1::TerminateTransactionRequest { transactional_id });
                    async move { call.transactions().terminate_transaction(request).await }
                })
                .await?;
            Ok(response.aborted)
        })
    }

    /// How a transaction ended. Any process may ask, with the value of
    /// [`TransactionalProducer::transaction`](crate::TransactionalProducer::transaction) from before the commit.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub fn outcome<'a>(
        &'a self,
        transaction: &'a v1::Transaction,
    ) -> BoxFuture<'a, Result<v1::TransactionOutcome, ClientError>> {
        Box::pin(async move {
            let response = self
                .client
                .ask_any(
                    &format!("get the outcome of transaction {}", transaction.transactional_id),
                    |call| {
                        let request =
                            call.request(v1::GetOutcomeRequest { transaction: Some(transaction.clone()) });
                        async move { call.transactions().get_outcome(request).await }
                    },
                )
                .await?;
            Ok(response.outcome())
        })
    }
}
