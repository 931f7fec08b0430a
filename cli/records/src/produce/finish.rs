//! The end of a run: every record gets an outcome, also when nobody answers and the user has no time.

use std::time::Duration;

use tidemill_cli_common::{
    connect::Signals,
    output,
    progress::{count, span},
};
use tidemill_client::Producer;

/// Waits until every record is decided. The first signal says at once what is waited for; the second one ends the waiting.
pub(super) async fn finish(producer: &Producer, signals: &Signals, within: Duration, quiet: bool) {
    let closed = producer.close();
    tokio::pin!(closed);
    let mut told = false;
    loop {
        tokio::select! {
            biased;
            () = &mut closed => return,
            () = signals.now.cancelled() => break,
            () = signals.stop.cancelled(), if !told => {
                told = true;
                let c = producer.counters();
                let open = c.sent.saturating_sub(c.acked + c.not_written + c.unknown);
                if open > 0 && !quiet {
                    output::note(&waits(open, within));
                }
            }
        }
    }
    producer.abort().await;
}

fn waits(open: u64, within: Duration) -> String {
    format!(
        "interrupted: waiting for the outcome of {} records, at most {}; send a second signal to stop waiting",
        count(open),
        span(within)
    )
}
