//! The memory of fetch responses, from the read until the transport has sent them.
//!
//! A client that does not read its responses first slows fetches down. If that keeps other fetches waiting, it is disconnected.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    access::RequestContext,
    budget::{Budget, Charge},
};

/// While a fetch waits for memory, a connection with a response that has been unsent for this long is closed.
const UNSENT_LIMIT: Duration = Duration::from_secs(5);
/// How often a waiting fetch looks for such connections.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The responses that are not sent yet, oldest first, each with the token that closes its connection.
#[derive(Debug, Default)]
struct Unsent {
    next: u64,
    responses: BTreeMap<u64, (Instant, CancellationToken)>,
}

pub(crate) struct ResponseMemory {
    pub(crate) budget: Budget,
    unsent: Arc<Mutex<Unsent>>,
}

/// A response's share of the broker's memory. A front keeps it until the last byte of the response has been sent.
#[derive(Debug, Default)]
pub struct ResponseCharge {
    _charge: Charge,
    entry: Option<(u64, Arc<Mutex<Unsent>>)>,
}

impl ResponseCharge {
    /// Memory that no client is held responsible for.
    pub(crate) fn unwatched(charge: Charge) -> Self {
        Self { _charge: charge, entry: None }
    }

    /// Keeps the memory, but no longer holds the client responsible for it.
    pub(crate) fn stop_watching(&mut self) {
        if let Some((number, unsent)) = self.entry.take() {
            unsent.lock().responses.remove(&number);
        }
    }
}

impl Drop for ResponseCharge {
    fn drop(&mut self) {
        self.stop_watching();
    }
}

impl ResponseMemory {
    pub(crate) fn new(bytes: u64) -> Self {
        Self { budget: Budget::new(bytes), unsent: Arc::default() }
    }

    /// Waits for `bytes`, and meanwhile disconnects the clients that hold memory without reading.
    pub(crate) async fn wait_for(&self, bytes: usize) -> Charge {
        let mut charge = std::pin::pin!(self.budget.charge(bytes));
        loop {
            if let Ok(charge) = tokio::time::timeout(CHECK_INTERVAL, &mut charge).await {
                return charge;
            }
            self.disconnect_stalled();
        }
    }

    /// Marks `charge` as belonging to a finished response, which the request's client now has to read.
    pub(crate) fn hand_over(&self, ctx: &RequestContext, charge: Charge) -> ResponseCharge {
        let entry = ctx.disconnect.clone().map(|disconnect| {
            let mut unsent = self.unsent.lock();
            let number = unsent.next;
            unsent.next += 1;
            unsent.responses.insert(number, (Instant::now(), disconnect));
            (number, self.unsent.clone())
        });
        ResponseCharge { _charge: charge, entry }
    }

    fn disconnect_stalled(&self) {
        let mut unsent = self.unsent.lock();
        while let Some(oldest) =
            unsent.responses.first_entry().filter(|e| e.get().0.elapsed() >= UNSENT_LIMIT)
        {
            let (_, disconnect) = oldest.remove();
            if !disconnect.is_cancelled() {
                tracing::warn!(
                    "closing the connection of a client that does not read its fetch responses; other fetches need the memory"
                );
                disconnect.cancel();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{access::ListenerName, deadline::Deadline};

    fn client() -> (RequestContext, CancellationToken) {
        let token = CancellationToken::new();
        let ctx = RequestContext::anonymous(ListenerName::PRIMARY, Deadline::NONE);
        (RequestContext { disconnect: Some(token.clone()), ..ctx }, token)
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_is_disconnected_only_when_another_fetch_needs_its_memory() {
        let memory = ResponseMemory::new(100);
        let ((slow, slow_closed), (prompt, prompt_closed)) = (client(), client());
        let unread = memory.hand_over(&slow, memory.wait_for(60).await);
        drop(memory.hand_over(&prompt, memory.wait_for(40).await));
        tokio::time::advance(10 * UNSENT_LIMIT).await;
        let _recent = memory.hand_over(&prompt, memory.wait_for(40).await);
        assert!(!slow_closed.is_cancelled(), "there was room for everybody");

        let transport = async {
            slow_closed.cancelled().await;
            drop(unread);
        };
        tokio::join!(memory.wait_for(60), transport);
        assert!(!prompt_closed.is_cancelled());
    }
}
