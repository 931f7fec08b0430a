//! `Transactions` for clients, and `TransactionPeers` for other brokers.

use std::sync::Arc;

use tidemill_broker_core::{
    Broker, BrokerSlot, RequestContext, RequestError,
    api::{Decision, EndTransaction, Flow, InitTransactions, TransactionOffsets},
    names::group_name,
};
use tidemill_proto::v1::{
    self, transaction_peers_server::TransactionPeers, transactions_server::Transactions,
};
use tidemill_types::ErrorCode;
use tonic::{Request, Response};

use super::dispatch::{self, Reply};
use crate::{
    context,
    convert::{messages::status, offsets, optional, transaction},
};

/// Both services.
pub(crate) struct TransactionService(pub(crate) BrokerSlot);

impl TransactionService {
    /// Like [`dispatch::call`], with the statuses of the Messages service, whose clients also use this one.
    async fn call<'a, Q, R, F: Future<Output = Result<R, RequestError>>>(
        &'a self,
        request: Request<Q>,
        handler: impl FnOnce(&'a Arc<Broker>, RequestContext, Q) -> F,
    ) -> Reply<R> {
        let ctx = context::of(&request)?;
        handler(self.0.get().map_err(status)?, ctx, request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }
}

#[tonic::async_trait]
impl Transactions for TransactionService {
    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Reply<v1::NextTransaction> {
        self.call(request, |broker, ctx, r| async move {
            let id = transaction::id("transactional_id", &r.transactional_id)?;
            let init = InitTransactions {
                id: id.clone(),
                flow: Flow::Implicit,
                timeout_ms: optional(r.timeout_ms),
                current: None,
            };
            Ok(transaction::next(id, broker.transactions().init_transactions(&ctx, init).await?))
        })
        .await
    }

    async fn add_offsets(&self, request: Request<v1::AddOffsetsRequest>) -> Reply<v1::AddOffsetsResponse> {
        self.call(request, |broker, ctx, r| async move {
            let t = transaction::from_proto(r.transaction)?;
            let offsets = TransactionOffsets {
                id: t.id,
                producer: t.producer,
                group: group_name(&r.group)?,
                member: offsets::member(&r.member, r.epoch)?,
                member_optional: false,
                beyond_end: false,
                offsets: r.offsets.iter().map(offsets::to_commit).collect(),
                flow: Flow::Implicit,
            };
            broker.transactions().commit_transaction_offsets(&ctx, offsets).await?;
            Ok(v1::AddOffsetsResponse {})
        })
        .await
    }

    async fn commit_transaction(
        &self,
        request: Request<v1::CommitTransactionRequest>,
    ) -> Reply<v1::NextTransaction> {
        self.call(request, |broker, ctx, r| async move {
            let t = transaction::from_proto(r.transaction)?;
            let end = EndTransaction {
                id: t.id.clone(),
                producer: t.producer,
                decision: Decision::Commit,
                wait_for_markers: !r.no_wait,
                flow: Flow::Implicit,
            };
            let next = if r.token.is_empty() {
                broker.transactions().end_transaction(&ctx, end).await?
            } else {
                broker.messages().end_transaction_with_token(&ctx, end, &r.token).await?
            };
            Ok(transaction::next(t.id, next))
        })
        .await
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Reply<v1::NextTransaction> {
        self.call(request, |broker, ctx, r| async move {
            let t = transaction::from_proto(r.transaction)?;
            let end = EndTransaction {
                id: t.id.clone(),
                producer: t.producer,
                decision: Decision::Abort,
                wait_for_markers: true,
                flow: Flow::Implicit,
            };
            Ok(transaction::next(t.id, broker.transactions().end_transaction(&ctx, end).await?))
        })
        .await
    }

    async fn get_outcome(&self, request: Request<v1::GetOutcomeRequest>) -> Reply<v1::GetOutcomeResponse> {
        self.call(request, |broker, ctx, r| async move {
            let t = transaction::from_proto(r.transaction)?;
            broker.transactions().transaction_outcome(&ctx, &t.id, t.producer).await.map(transaction::outcome)
        })
        .await
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Reply<v1::ListTransactionsResponse> {
        let (ctx, broker) = (context::of(&request)?, self.0.get().map_err(status)?);
        super::dispatch::listed(broker, &ctx, broker.metadata().listing_bytes(), async {
            let list = broker.transactions().list_transactions(&ctx).await?;
            let transactions = list.transactions.into_iter().map(transaction::description).collect();
            Ok(v1::ListTransactionsResponse { transactions, missing: list.missing })
        })
        .await
        .map_err(status)
    }

    async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Reply<v1::TransactionDescription> {
        self.call(request, |broker, ctx, r| async move {
            let id = transaction::id("transactional_id", &r.transactional_id)?;
            broker.transactions().describe_transaction(&ctx, &id).await.map(transaction::description)
        })
        .await
    }

    async fn terminate_transaction(
        &self,
        request: Request<v1::TerminateTransactionRequest>,
    ) -> Reply<v1::TerminateTransactionResponse> {
        self.call(request, |broker, ctx, r| async move {
            let id = transaction::id("transactional_id", &r.transactional_id)?;
            Ok(v1::TerminateTransactionResponse {
                aborted: broker.transactions().abort_transaction(&ctx, &id).await?,
            })
        })
        .await
    }
}

#[tonic::async_trait]
impl TransactionPeers for TransactionService {
    async fn forward(
        &self,
        request: Request<v1::TransactionPeerMessage>,
    ) -> Reply<v1::TransactionPeerMessage> {
        dispatch::call(&self.0, request, |broker, ctx, r| async move {
            // The core denies and audits a user's request.
            if !ctx.is_forwarded() && !ctx.principal().is_user() {
                let why = "this method is for brokers only; clients use tidemill.v1.Transactions";
                return Err(RequestError::new(ErrorCode::Unsupported, why));
            }
            Ok(v1::TransactionPeerMessage {
                payload: broker.transactions().serve_transaction_request(&ctx, r.payload).await?,
            })
        })
        .await
    }
}
