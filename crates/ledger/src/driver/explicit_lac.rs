//! Tells the LACs of ledgers that went idle: one task for all ledgers of the process.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{FutureExt, StreamExt, stream};
use tidemill_types::{EntryId, LedgerId};
use tokio_util::sync::CancellationToken;

use super::{shared::Shared, writer::WriterShared};
use crate::core::explicit_lac::delay_for;

/// Ledgers that are told at once: many may go idle together. The transport puts them into few calls.
const AT_ONCE: usize = 256;

pub(crate) async fn run(shared: Weak<Shared>, stop: CancellationToken) {
    loop {
        let Some(s) = shared.upgrade() else { return };
        let writers = s.writers();
        let delay = delay_for(s.config.explicit_lac_delay, writers.len());
        let (now, tick) = (s.now(), delay / 2);
        let due: Vec<_> =
            writers.into_iter().filter_map(|w| w.lac_due(now, delay).map(|lac| (w, lac))).collect();
        let telling = stream::iter(due).for_each_concurrent(AT_ONCE, |(w, lac)| tell(&s, w, lac));
        tokio::select! {
            () = telling.then(|()| tokio::time::sleep(tick.max(Duration::from_millis(1)))) => {}
            () = stop.cancelled() => return,
        }
        drop(s);
    }
}

/// To all members at once. A reader wants QC answers, so it sees it when all but Qa - 1 of them have it.
async fn tell(shared: &Arc<Shared>, writer: Arc<WriterShared>, lac: EntryId) {
    let members = writer.members();
    let calls = members.iter().map(|bookie| {
        let call = shared.target(*bookie).map(|t| shared.transport.write_lac(t, writer.ledger, lac));
        async {
            match call {
                Some(call) => tokio::time::timeout(shared.config.add_timeout, call).await.unwrap_or(false),
                None => false,
            }
        }
    });
    let told = futures::future::join_all(calls).await.into_iter().filter(|ok| *ok).count();
    let needed = members.len().saturating_sub(usize::from(writer.ack_quorum()).saturating_sub(1));
    if told < needed {
        tracing::debug!(ledger = LedgerId(writer.ledger.0).0, %lac, told, needed, "cannot send the last confirmed entry to the bookies; will retry");
        writer.lac_not_told(lac);
    }
}
