//! Gives partitions up in order: the log first, then the `Release`.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::{MetaError, Session};
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::meta::Release;

/// Before the same batch is sent again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Finishes what is in flight and closes the open ledger. A broker that cannot write leaves that to the next owner's recovery.
pub(super) async fn end(log: &Arc<PartitionLog>, can_write: bool) {
    if !can_write {
        log.abandon();
    } else if log.state() != LogState::Dropped {
        let state = log.release().await;
        tracing::debug!(partition = %log.id(), epoch = %log.epoch(), ?state, "partition released");
    }
}

/// Sends one batch. A refused element needs no second try: the epoch is not this session's any more.
pub(super) async fn send(session: &Session, items: &[Release]) -> Result<(), MetaError> {
    let outcome = match session.release(items.to_vec()).await {
        Ok(Ok(each)) => {
            for (item, result) in items.iter().zip(each) {
                if let Err(why) = result {
                    tracing::debug!(partition = %item.partition, epoch = %item.epoch, %why, "release refused");
                }
            }
            Ok(())
        }
        Ok(Err(r)) => Err(MetaError::Unavailable { why: r.to_string() }),
        Err(e) => Err(e),
    };
    if outcome.is_err() {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    outcome
}
