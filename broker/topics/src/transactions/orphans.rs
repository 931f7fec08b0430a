//! Watches the open transactions of this broker's partitions and groups, and aborts those for which no
//! coordinator will send a marker (T9). That happens only after data loss, such as a forced close or a restore.

use std::time::Duration;

use tidemill_broker_base::{error::RequestError, routing::Scoped};
use tidemill_partition_log::LogState;
use tidemill_runtime::retry::Backoff;
use tidemill_transaction::{Marker, Participant, Producer};
use tidemill_types::ErrorCode;

use super::{Transactions, markers::own_request, operations::OwesMarker, route::call, topic};

/// How often open transactions are checked, and the age from which they are.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until it is dropped.
pub(super) async fn watch(transactions: &Transactions) {
    let task = transactions.node.background().task("orphaned transactions");
    let task = task.first_after(CHECK_INTERVAL).every(CHECK_INTERVAL);
    task.backoff(Backoff::new(CHECK_INTERVAL, CHECK_INTERVAL)).run(|| abort_orphans(transactions)).await;
}

/// Checks everything, and returns the last error.
async fn abort_orphans(transactions: &Transactions) -> Result<(), RequestError> {
    let now_ms = transactions.node.clock().realtime_ms();
    // A time in the future comes from a wrong clock, and must not postpone the check.
    let is_old = move |ms: i64| u128::from(now_ms.abs_diff(ms)) >= CHECK_INTERVAL.as_millis();
    let mut result = Ok(());
    let logs = transactions.ownership.logs_with_transactions();
    for log in logs.into_iter().filter(|log| log.state() == LogState::Serving) {
        for open in log.open_transactions().into_iter().filter(|open| is_old(open.started_ms)) {
            let aborted = async {
                if !is_orphan(transactions, open.producer, Participant::Partition(log.id())).await? {
                    return Ok(false);
                }
                let aborted = own_request().deadline.bound(log.abort_orphan(open)).await?;
                aborted.map_err(|e| RequestError::new(e.code(), e.to_string()))
            };
            match aborted.await {
                Ok(true) => {
                    transactions.node.metrics().transactions.orphans.inc();
                    tracing::warn!(partition = %log.id(), producer_id = open.producer.id, first = %open.first,
                        "aborted a transaction that its coordinator does not know");
                }
                Ok(false) => {}
                Err(error) => result = Err(error),
            }
        }
    }
    for (group, producer, number) in
        transactions.groups.staged_transactions(own_request().deadline, is_old).await
    {
        // If the real marker has arrived meanwhile, this one changes nothing.
        let abort = Marker { producer, number, commit: false };
        result = match is_orphan(transactions, producer, Participant::Group(group.clone())).await {
            Ok(true) => {
                transactions.groups.end_staging(own_request().deadline, &group, abort).await.and(result)
            }
            checked => checked.and(result),
        };
    }
    result
}

async fn is_orphan(
    transactions: &Transactions,
    producer: Producer,
    participant: Participant,
) -> Result<bool, RequestError> {
    let ctx = &own_request();
    let partition = match topic::existing(transactions, ctx).await {
        Err(e) if e.code() == ErrorCode::UnknownTransaction => return Ok(true),
        found => topic::partition_of_producer(&found?, producer),
    };
    call(transactions, ctx, Scoped(partition, OwesMarker(producer, participant))).await.map(|owes| !owes)
}
