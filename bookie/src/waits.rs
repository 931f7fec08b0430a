//! Waits for the engine's answers without blocking the runtime.

use std::time::Duration;

use tidemill_storage::{Completion, Engine, RangesOutcome, UnknownReason};
use tidemill_types::LedgerId;
use tokio::sync::oneshot;

const COLLECT_PAUSE: Duration = Duration::from_millis(20);

/// Submits a change, and returns its answer. An engine that has stopped gives none. The change stands even if nobody waits.
pub(crate) fn answer<T: Send + 'static>(submit: impl FnOnce(Completion<T>)) -> oneshot::Receiver<T> {
    let (tx, rx) = oneshot::channel();
    submit(Completion::new(move |outcome| {
        let _gone = tx.send(outcome);
    }));
    rx
}

/// The entries that are held of a ledger. While it is being collected (R20), the engine is asked up to `tries` times.
pub(crate) async fn ranges(engine: &Engine, ledger: LedgerId, tries: u32) -> Option<RangesOutcome> {
    for _ in 0..tries {
        let engine = engine.clone();
        match tidemill_runtime::work::blocking(move || engine.ranges(ledger)).await.ok()? {
            RangesOutcome::Unknown(UnknownReason::Collecting) => tokio::time::sleep(COLLECT_PAUSE).await,
            outcome => return Some(outcome),
        }
    }
    None
}
