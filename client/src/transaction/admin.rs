//! Inspecting and terminating transactions.

use tidemill_proto::v1;

use crate::{
    Client,
    call::{Reply, rpc},
};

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
    pub fn list(&self) -> Reply<'_, v1::ListTransactionsResponse> {
        let request = v1::ListTransactionsRequest {};
        self.client.call_any("list transactions", rpc!(transactions.list_transactions(request)))
    }

    /// The state of a transactional id and the partitions of its open transaction.
    ///
    /// # Errors
    /// The id is unknown, or its coordinator does not respond within the client's timeout.
    pub fn describe<'a>(&'a self, transactional_id: &'a str) -> Reply<'a, v1::TransactionDescription> {
        let what = format!("describe transaction {transactional_id}");
        let request = v1::DescribeTransactionRequest { transactional_id: transactional_id.to_owned() };
        self.client.call_any(what, rpc!(transactions.describe_transaction(request)))
    }

    /// Aborts the open transaction of an id, whoever its producer is. Returns whether one was open.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub fn abort<'a>(&'a self, transactional_id: &'a str) -> Reply<'a, bool> {
        let what = format!("abort transaction {transactional_id}");
        let request = v1::TerminateTransactionRequest { transactional_id: transactional_id.to_owned() };
        let response = self.client.call_any(what, rpc!(transactions.terminate_transaction(request)));
        Box::pin(async move { Ok(response.await?.aborted) })
    }

    /// How a transaction ended. Any process may ask, with the value of
    /// [`TransactionalProducer::transaction`](crate::TransactionalProducer::transaction) from before the commit.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub fn outcome<'a>(&'a self, transaction: &'a v1::Transaction) -> Reply<'a, v1::TransactionOutcome> {
        Box::pin(async move {
            let what = format!("get the outcome of transaction {}", transaction.transactional_id);
            let request = v1::GetOutcomeRequest { transaction: Some(transaction.clone()) };
            Ok(self.client.ask_any(&what, rpc!(transactions.get_outcome(request))).await?.outcome())
        })
    }
}
