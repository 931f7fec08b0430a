//! Sends the LACs of ledgers that went idle. One task serves all ledgers of the process, and it has no timer while none waits.

use std::sync::{Arc, Weak};

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tidemill_types::EntryId;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{shared::Shared, writer::WriterShared};
use crate::core::explicit_lac::LacAction;

/// LACs that are sent at once: many ledgers may go idle together. The transport puts them into few calls.
const AT_ONCE: usize = 256;
/// The waiting LACs are checked this many times per delay.
const CHECKS_PER_DELAY: u32 = 10;

/// The writers whose LAC has advanced since the task last looked, and that it does not check yet.
#[derive(Default)]
pub(crate) struct AdvancedLacs {
    writers: Mutex<Vec<Weak<WriterShared>>>,
    wake: Notify,
}

impl AdvancedLacs {
    pub(crate) fn push(&self, writer: &Arc<WriterShared>) {
        self.writers.lock().push(Arc::downgrade(writer));
        self.wake.notify_one();
    }
}

pub(crate) async fn run(shared: Weak<Shared>, stop: CancellationToken) {
    let mut waiting: Vec<Weak<WriterShared>> = Vec::new();
    while let Some(s) = shared.upgrade() {
        if stop.run_until_cancelled(round(&s, &mut waiting)).await.is_none() {
            return;
        }
    }
}

async fn round(shared: &Arc<Shared>, waiting: &mut Vec<Weak<WriterShared>>) {
    if waiting.is_empty() {
        shared.advanced_lacs.wake.notified().await;
    }
    let delay = shared.config.explicit_lac_delay;
    tokio::time::sleep(delay / CHECKS_PER_DELAY).await;
    waiting.append(&mut shared.advanced_lacs.writers.lock());
    let now = shared.now();
    let mut alone: Vec<(Arc<WriterShared>, EntryId)> = Vec::new();
    waiting.retain(|writer| {
        let Some(writer) = writer.upgrade() else { return false };
        match writer.check_lac(now, delay) {
            LacAction::Done => return false,
            LacAction::Wait => {}
            LacAction::SendWithAdds(lac) => writer.send_lac_with_adds(lac),
            LacAction::SendAlone(lac) => alone.push((writer, lac)),
        }
        true
    });
    stream::iter(alone).for_each_concurrent(AT_ONCE, |(writer, lac)| send_alone(shared, writer, lac)).await;
}

/// Sends it to all members at once. Any QC of them include one that has it when all but Qa - 1 have confirmed.
async fn send_alone(shared: &Arc<Shared>, writer: Arc<WriterShared>, lac: EntryId) {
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
    if told >= needed {
        writer.inner.lock().explicit.mark_known(lac);
    } else {
        tracing::debug!(ledger = writer.ledger.0, %lac, told, needed, "cannot send the last confirmed entry to the bookies; will retry");
    }
}
