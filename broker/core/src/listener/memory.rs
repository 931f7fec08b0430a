//! Charges what a connection sends, receives and keeps open to the broker's memory.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    deadline::Deadline,
    error::RequestError,
    memory::{Charge, Direction, Holder, Memory},
};
use tidemill_runtime::defaults::CONNECTION_WINDOW;
use tokio::time::Instant;

/// Reserves memory for one connection, which gets only a part of each pool. If its client stalls while others wait for that
/// memory, the connection is closed.
///
/// It does not keep the session open, so a request body may hold it.
pub struct SessionMemory {
    memory: Arc<Memory>,
    holder: Holder,
}

impl SessionMemory {
    pub(super) fn new(memory: Arc<Memory>) -> Self {
        Self { memory, holder: Holder::default() }
    }

    pub(super) fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Reserves memory for a request that the front is about to read. Drop the charge before a long wait.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms` or before the deadline.
    pub async fn reserve_request(&self, bytes: usize, deadline: Deadline) -> Result<Charge, RequestError> {
        self.memory.reserve(&self.memory.pools().requests, Some(&self.holder), bytes, deadline).await
    }

    /// As [`Self::reserve_request`], for a transport that receives up to `buffered` bytes of the request while it waits. It fails
    /// at once if there is no memory for those either.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub async fn reserve_buffered_request(
        &self,
        bytes: usize,
        buffered: usize,
        deadline: Deadline,
    ) -> Result<Charge, RequestError> {
        let (pools, holder) = (self.memory.pools(), Some(&self.holder));
        if let Some(mut charge) = pools.requests.try_charge(holder, bytes) {
            charge.watch();
            return Ok(charge);
        }
        let window_left =
            u64::from(CONNECTION_WINDOW).saturating_sub(pools.waiting_requests.leased(&self.holder));
        let buffered = buffered.min(usize::try_from(window_left).unwrap_or(usize::MAX));
        let waiting = pools.waiting_requests.try_charge(holder, buffered);
        let _waiting = waiting.ok_or_else(|| {
            RequestError::overloaded("too many large requests wait for the broker's memory")
        })?;
        self.reserve_request(bytes, deadline).await
    }

    /// Waits for the memory of a body that must be read before its sender can be authenticated. It has a pool of its own, so that
    /// strangers take nothing from users.
    pub fn reserve_unverified(&self, bytes: usize) -> BoxFuture<'_, Charge> {
        Box::pin(self.memory.pools().unverified_requests.charge(None, bytes))
    }

    /// An empty charge for requests whose total size is not known in advance, such as interleaved messages.
    #[must_use]
    pub fn for_requests(&self) -> Charge {
        self.memory.pools().requests.empty(Some(&self.holder))
    }

    /// An empty charge for the messages of an open transaction.
    #[must_use]
    pub fn for_staged(&self) -> Charge {
        self.memory.pools().staged.empty(Some(&self.holder))
    }

    /// What the open transactions of this connection have, and the most that they may have.
    #[must_use]
    pub fn staged_bytes(&self) -> (u64, u64) {
        let pool = &self.memory.pools().staged;
        (pool.leased(&self.holder), pool.spec().per_holder)
    }

    /// Reserves memory for a channel, a consumer or a stream that the client keeps open. `what` names them in the error.
    ///
    /// # Errors
    /// `OVERLOADED` if the connection has its part of the memory for these.
    pub fn keep_open(&self, what: &str, bytes: usize) -> Result<Charge, RequestError> {
        self.memory.pools().channels.try_charge_spare(Some(&self.holder), bytes).ok_or_else(|| {
            RequestError::overloaded(format!(
                "the broker has no memory for more {what} on this connection: close unused ones, or raise memory-bytes"
            ))
        })
    }

    /// The most memory that the items of one request may take once they are decoded.
    #[must_use]
    pub fn max_decoded_bytes(&self) -> usize {
        self.memory.max_decoded_bytes()
    }

    /// Reserves memory for the items of a request that has very many. The caller may hold the charge for its body.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms`.
    pub fn reserve_decoded(&self, bytes: usize) -> BoxFuture<'_, Result<Charge, RequestError>> {
        Box::pin(self.memory.reserve(&self.memory.pools().decoded, Some(&self.holder), bytes, Deadline::NONE))
    }

    /// [`Self::reserve_decoded`] for a caller that cannot wait.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room now.
    pub fn try_reserve_decoded(&self, bytes: usize) -> Result<Charge, RequestError> {
        let charge = self.memory.pools().decoded.try_charge(Some(&self.holder), bytes);
        charge.ok_or_else(|| {
            RequestError::overloaded("other requests with very many items use the broker's memory")
        })
    }

    /// Reserves memory for a response until it is sent.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms`.
    pub async fn reserve_response(&self, bytes: usize) -> Result<Charge, RequestError> {
        self.memory.reserve(&self.memory.pools().responses, Some(&self.holder), bytes, Deadline::NONE).await
    }

    /// Counts a response that exists already and cannot wait, because the connection's other responses are queued behind it.
    #[must_use]
    pub fn count_response(&self, bytes: usize) -> Charge {
        let mut charge = self.memory.pools().responses.count(Some(&self.holder), bytes);
        charge.watch();
        charge
    }

    /// Records that the client has processed something that it was sent, for example because it has acknowledged it.
    pub fn client_progressed(&self) {
        self.holder.progressed(Direction::Outbound);
    }

    /// When the client last read or processed something, if it ever has.
    #[must_use]
    pub fn last_progress(&self) -> Option<Instant> {
        self.holder.last_progress(Direction::Outbound)
    }
}
