//! Closing a producer with a time limit, and dropping one without closing it.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_types::ErrorCode;

use super::{
    Producer,
    driver::Command,
    shared::{OPEN, Shared},
};
use crate::{ClientError, call::Reply};

impl Producer {
    /// As [`Self::close`], but waits for at most `limit`. Then each remaining [`Delivery`](super::Delivery) fails with
    /// `DEADLINE_EXCEEDED`: as `Unknown` if its record may have been written, and otherwise as `NotWritten`.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED`, with the numbers of both kinds. Records that fail before the limit show only in their deliveries and in
    /// [`Self::counters`].
    pub fn close_within(&self, limit: Duration) -> Reply<'_, ()> {
        Box::pin(async move {
            if tokio::time::timeout(limit, self.close()).await.is_ok() {
                return Ok(());
            }
            let before = self.counters();
            self.command(|done| Command::Abort(done, Some(ErrorCode::DeadlineExceeded))).await;
            let after = self.counters();
            let (not_written, unknown) =
                (after.not_written - before.not_written, after.unknown - before.unknown);
            if not_written + unknown == 0 {
                return Ok(());
            }
            let why =
                format!("timed out; records not written: {not_written}, with an unknown outcome: {unknown}");
            Err(ClientError::new(ErrorCode::DeadlineExceeded, format!("close the producer: {why}")))
        })
    }
}

/// Shared by the clones of a producer. The driver continues without them, but not after the program has exited.
#[derive(Debug)]
pub(super) struct DropWarning(pub(super) Arc<Shared>);

impl Drop for DropWarning {
    fn drop(&mut self) {
        let counters = self.0.counters();
        let records = counters.sent.saturating_sub(counters.acked + counters.not_written + counters.unknown);
        if records > 0 && self.0.state.load(Ordering::Acquire) == OPEN {
            tracing::warn!(
                records,
                "a producer was dropped with unconfirmed records, which are lost if the program exits now; call close first"
            );
        }
    }
}
