//! The typed requests about transactions. `operations.rs` has those for a coordinator.

use serde::{Serialize, de::DeserializeOwned};
use tidemill_transaction::{Marker, Participant};
use tidemill_types::PartitionId;

use super::{
    Transactions,
    serve::bounded_wait,
    wire::{Request, Stage, decode, encode},
};
use crate::{
    access::RequestContext,
    api::{ProducerDescription, TransactionList},
    peers::Forwarded,
    routing::{Call, FullDisks, Remote, Serve},
};

/// A request that travels as a [`Request`], and whose response is encoded as it is.
pub(super) trait TransactionRequest: Clone + Send + Sync + 'static {
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Whether it may be sent again after an attempt that may have taken effect.
    const REPEATABLE: bool = true;
    const FULL_DISKS: FullDisks = FullDisks::Retry;

    fn into_wire(self) -> Request;

    /// Runs it on this broker.
    fn run<'a>(
        self,
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
    ) -> Forwarded<'a, Self::Response>;
}

/// A [`TransactionRequest`] as the router takes it.
pub(super) struct Encoded<R>(pub(super) R);

impl<R: TransactionRequest> Call for Encoded<R> {
    type Response = R::Response;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, R::Response> {
        let request = encode(&self.0.into_wire());
        Box::pin(async move { decode(&to.peers.transaction(to.ctx, to.address, request?).await?) })
    }
}

impl<R: TransactionRequest> Serve for Encoded<R> {
    type Part = Transactions;

    fn serve<'a>(
        self,
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
    ) -> Forwarded<'a, R::Response> {
        self.0.run(transactions, ctx)
    }
}

/// Lists the transactions of a broker's coordinators.
#[derive(Clone)]
pub(super) struct List;

impl TransactionRequest for List {
    type Response = TransactionList;

    fn into_wire(self) -> Request {
        Request::List
    }

    fn run<'a>(
        self,
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
    ) -> Forwarded<'a, Self::Response> {
        Box::pin(transactions.list_own_transactions(ctx))
    }
}

/// Delivers a marker. The response says whether each participant has made it durable.
#[derive(Clone)]
pub(super) struct Markers(pub(super) Marker, pub(super) Vec<Participant>);

impl TransactionRequest for Markers {
    type Response = Vec<bool>;

    fn into_wire(self) -> Request {
        Request::Markers(self.0, self.1)
    }

    fn run<'a>(
        self,
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
    ) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { Ok(transactions.write_markers(bounded_wait(ctx), self.0, self.1).await) })
    }
}

impl TransactionRequest for Stage {
    type Response = ();

    fn into_wire(self) -> Request {
        Request::Stage(self)
    }

    fn run<'a>(
        self,
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
    ) -> Forwarded<'a, Self::Response> {
        Box::pin(transactions.stage(ctx, self))
    }
}

/// Describes the producers of a partition.
#[derive(Clone)]
pub(super) struct Producers(pub(super) PartitionId);

impl TransactionRequest for Producers {
    type Response = Vec<ProducerDescription>;

    fn into_wire(self) -> Request {
        Request::Producers(self.0)
    }

    fn run<'a>(
        self,
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
    ) -> Forwarded<'a, Self::Response> {
        Box::pin(transactions.own_producers(ctx, self.0))
    }
}
