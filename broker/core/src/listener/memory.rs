//! Charges a connection's requests and responses to the broker's memory.

use futures::future::BoxFuture;

use crate::{
    access::RequestContext,
    broker::BrokerSlot,
    deadline::Deadline,
    error::RequestError,
    memory::{Memory, RequestCharge},
    response_memory::ResponseCharge,
};

/// Reserves memory for one connection. If its client stalls while others wait for that memory, the connection is closed.
///
/// It does not keep the session open, so a request body may hold it.
pub struct SessionMemory {
    slot: BrokerSlot,
    /// Names the connection to close.
    owner: RequestContext,
}

impl SessionMemory {
    pub(super) fn new(slot: BrokerSlot, owner: RequestContext) -> Self {
        Self { slot, owner }
    }

    /// Reserves memory for a request that the front is about to read. Drop the charge before a long wait, and do not hold two.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms` or before the deadline, or `NOT_READY`.
    pub async fn reserve_request(
        &self,
        bytes: usize,
        deadline: Deadline,
    ) -> Result<RequestCharge, RequestError> {
        self.budgets()?.reserve_request(&self.owner.with_deadline(deadline), bytes).await
    }

    /// The most memory that the items of one request may take once they are decoded.
    ///
    /// # Errors
    /// `NOT_READY`.
    pub fn max_decoded_bytes(&self) -> Result<usize, RequestError> {
        Ok(self.budgets()?.max_decoded_bytes())
    }

    /// Reserves memory for the items of a request that has very many. The caller may hold the charge for its body.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms`, or `NOT_READY`.
    pub fn reserve_decoded(&self, bytes: usize) -> BoxFuture<'_, Result<RequestCharge, RequestError>> {
        Box::pin(async move { self.budgets()?.reserve_decoded(&self.owner, bytes).await })
    }

    /// [`Self::reserve_decoded`] for a caller that cannot wait.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room now, or `NOT_READY`.
    pub fn try_reserve_decoded(&self, bytes: usize) -> Result<RequestCharge, RequestError> {
        self.budgets()?.try_reserve_decoded(bytes)
    }

    /// Reserves memory for a response until it is sent. The caller must hold no other [`ResponseCharge`].
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms`, or `NOT_READY`.
    pub async fn reserve_response(&self, bytes: usize) -> Result<ResponseCharge, RequestError> {
        self.budgets()?.reserve_response(&self.owner, bytes).await
    }

    /// A stopping broker still has them, because it sends the responses that it owes.
    fn budgets(&self) -> Result<&Memory, RequestError> {
        let broker = self.slot.peek().ok_or_else(|| RequestError::not_ready("it is starting"))?;
        Ok(broker.memory().as_ref())
    }
}
