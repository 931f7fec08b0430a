//! Sends the LACs of ledgers that went idle. One task serves all ledgers of the process, and it has no timer while none waits.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tidemill_runtime::TimerQueue;
use tidemill_types::{EntryId, LedgerId};
use tokio::{sync::Notify, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{shared::Shared, writer::WriterShared};
use crate::core::explicit_lac::LacAction;

/// LACs that are sent at once: many ledgers may go idle together. The transport puts them into few calls.
const AT_ONCE: usize = 256;
/// Checks are rounded up to this many steps per delay, so that ledgers share requests and the bookies' syncs.
const STEPS_PER_DELAY: u32 = 10;

/// The next check of each ledger whose bookies may not know its LAC.
#[derive(Default)]
pub(crate) struct LacChecks {
    timers: Mutex<TimerQueue<LedgerId, Duration>>,
    wake: Notify,
}

impl Shared {
    pub(crate) fn check_lac_at(&self, ledger: LedgerId, at: Duration) {
        let step = (self.config.explicit_lac_delay / STEPS_PER_DELAY).as_nanos().max(1);
        let at =
            Duration::from_nanos(u64::try_from(at.as_nanos().next_multiple_of(step)).unwrap_or(u64::MAX));
        let mut timers = self.lac_checks.timers.lock();
        if timers.next_deadline().is_none_or(|first| at < first) {
            self.lac_checks.wake.notify_one();
        }
        timers.set_if_earlier(ledger, at);
    }
}

pub(crate) async fn run(shared: Weak<Shared>, stop: CancellationToken) {
    while let Some(s) = shared.upgrade() {
        if stop.run_until_cancelled(round(&s)).await.is_none() {
            return;
        }
    }
}

async fn round(shared: &Arc<Shared>) {
    let LacChecks { timers, wake } = &shared.lac_checks;
    let next = timers.lock().next_deadline();
    match next {
        Some(at) => timeout(at.saturating_sub(shared.now()), wake.notified()).await.unwrap_or(()),
        None => wake.notified().await,
    }
    let now = shared.now();
    let due: Vec<LedgerId> = std::iter::from_fn(|| timers.lock().pop_due(now)).collect();
    let mut alone: Vec<(Arc<WriterShared>, EntryId)> = Vec::new();
    for writer in due.into_iter().filter_map(|ledger| shared.writer(ledger)) {
        match writer.check_lac(now) {
            LacAction::Done | LacAction::Wait => {}
            LacAction::SendWithAdds(lac) => writer.send_lac_with_adds(lac),
            LacAction::SendAlone(lac) => alone.push((writer, lac)),
        }
    }
    stream::iter(alone).for_each_concurrent(AT_ONCE, |(writer, lac)| send_alone(shared, writer, lac)).await;
}

/// Sends it to all members at once. Any QC of them include one that has it when all but Qa - 1 have confirmed.
async fn send_alone(shared: &Arc<Shared>, writer: Arc<WriterShared>, lac: EntryId) {
    let members = writer.members();
    let calls = members.iter().map(|bookie| {
        let call = shared.target(*bookie).map(|t| shared.transport.write_lac(t, writer.ledger, lac));
        async {
            match call {
                Some(call) => timeout(shared.config.add_timeout, call).await.unwrap_or(false),
                None => false,
            }
        }
    });
    let told = futures::future::join_all(calls).await.into_iter().filter(|ok| *ok).count();
    let needed = members.len().saturating_sub(usize::from(writer.ack_quorum()).saturating_sub(1));
    if told >= needed {
        writer.inner.lock().explicit.mark_known(lac);
    } else {
        tracing::debug!(ledger = writer.ledger.0, %lac, told, needed, "cannot send the last confirmed entry to the bookies; will retry");
    }
}
