//! Proof of ownership without a valid session (metadata, Sessions).

use std::{
    sync::Arc,
    task::{Context, Waker},
};

use futures::FutureExt;
use tokio::sync::oneshot;

use super::Appender;
use crate::{FetchError, LogState, envelope::Kind, partition::owner::Stop};

impl Appender {
    pub(in crate::partition) async fn prove_ownership(self: &Arc<Self>) -> Result<(), FetchError> {
        let rx = {
            let mut state = self.state.lock();
            if !can_prove(state.phase) {
                return Err(FetchError::NotOwner);
            }
            if self.owner.ctx.session.is_valid(self.owner.session) {
                return Ok(());
            }
            let (tx, rx) = oneshot::channel();
            // Wait for the next barrier. One that was sent before this request proves nothing for it.
            state.barrier_waiters.get_or_insert_default().push(tx);
            if !state.barrier_running {
                state.barrier_running = true;
                let me = self.clone();
                let _ordinary = tidemill_runtime::bulk::leave();
                tokio::spawn(async move { me.run_barriers().await });
            }
            rx
        };
        let proved = rx.await.unwrap_or(false);
        // M27: once the release has begun, no barrier proves ownership.
        let mut state = self.state.lock();
        if proved && can_prove(state.phase) {
            state.counters.barriers += 1;
            Ok(())
        } else {
            state.counters.barriers_refused += 1;
            tracing::debug!(target: "tidemill_rare", "barrier refused");
            Err(FetchError::NotOwner)
        }
    }

    /// Sends one barrier at a time, each for all requests that were waiting when it was sent.
    async fn run_barriers(self: Arc<Self>) {
        loop {
            let waiters = {
                let mut state = self.state.lock();
                let waiters = state.barrier_waiters.take().map_or_else(Vec::new, |waiters| *waiters);
                if waiters.is_empty() {
                    state.barrier_running = false;
                    return;
                }
                waiters
            };
            let proved = tokio::select! {
                p = self.barrier() => p,
                () = self.stopped() => false,
            };
            for tx in waiters {
                let _ = tx.send(proved);
            }
        }
    }

    async fn barrier(self: &Arc<Self>) -> bool {
        let sent = {
            let state = self.state.lock();
            // The first poll sends the entry. It happens under the lock so that the envelope describes what precedes
            // it.
            state.open.as_ref().filter(|_| state.can_append()).map(|open| {
                let envelope = state.internal_envelope(Kind::Barrier).encode();
                let writer = open.writer.clone();
                let mut barrier = async move { writer.barrier(&envelope).await }.boxed();
                let first = barrier.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                open.note_entry_without_records();
                (first, barrier)
            })
        };
        if let Some((first, barrier)) = sent {
            let result = match first {
                std::task::Poll::Ready(r) => r,
                std::task::Poll::Pending => barrier.await,
            };
            if result.is_ok() {
                return true;
            }
        }
        // No ledger is open, or a close or fence voided the barrier. A read sent after the request is equally good
        // proof.
        match self.owner.read_view().await.and_then(|v| self.owner.check(&v)) {
            Ok(()) => true,
            Err(Stop::Drop(why)) => {
                self.drop_log(&why);
                false
            }
            Err(Stop::Retry(why)) => {
                tracing::debug!(partition = %self.owner.id, why, "cannot confirm ownership");
                false
            }
        }
    }
}

fn can_prove(state: LogState) -> bool {
    matches!(state, LogState::Recovering | LogState::Serving)
}
