//! Transactions whose records, markers and state are only in the bucket.

use tidemill_transaction::Isolation::{ReadCommitted, ReadUncommitted};

use super::{Tiered, topic};
use crate::transactions::{Transaction, values};

#[tokio::test(start_paused = true)]
async fn aborted_and_open_transactions_stay_hidden_after_offload_and_takeover() {
    let t = Tiered::new();
    let (b, log) = t.serve(1, topic(&[])).await;
    for epoch in 0..6 {
        let mut transaction = Transaction::begin(&log, 7, epoch).await;
        transaction.write(&log, &epoch.to_string()).await.unwrap();
        // The marker is in the next ledger.
        t.seal(&log).await;
        transaction.end(&log, epoch % 2 == 0).await;
    }
    let mut open = Transaction::begin(&log, 8, 0).await;
    let first = open.write(&log, "open").await.unwrap();
    t.seal(&log).await;
    t.drain(&b, &log).await;
    assert!(t.has_manifest());

    let (_, log) = t.serve(2, topic(&[])).await;
    assert_eq!(log.last_stable_offset(), first);
    assert_eq!(values(&log, ReadCommitted).await, ["0", "2", "4"]);
    assert_eq!(values(&log, ReadUncommitted).await, ["0", "1", "2", "3", "4", "5", "open"]);
    open.end(&log, true).await;
    assert_eq!(values(&log, ReadCommitted).await, ["0", "2", "4", "open"]);
}
