//! Stores the ends of this broker's partitions when their topic has grown, and forgets marks that retention has passed.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tidemill_meta_client::MetaTable;
use tidemill_partition_log::PartitionLog;
use tidemill_types::{
    ErrorCode, Offset, PartitionId, TopicControl, TopicId, growth::MarkChange, meta::ControlAction,
};

use super::Ownership;
use crate::{access::RequestContext, deadline::Deadline, error::RequestError};

/// Writes by key wait for the marks, and busy metadata changes all the time.
const PAUSE: Duration = Duration::from_millis(20);
/// How long a round waits for one log, so that it does not hold the marks of the others back.
const LOG_WAIT: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);

/// A growth for which this broker has work.
struct Due {
    topic: TopicId,
    from: u32,
    /// Those whose marks are missing. Without any, the quorum only forgets marks.
    logs: Vec<Arc<PartitionLog>>,
}

/// Updates the marks whenever the metadata or the owned partitions change, until the broker stops.
pub async fn run(ownership: Arc<Ownership>) {
    let task = ownership.node.background().task("growth marks").min_pause(PAUSE);
    let task = task.on_change(ownership.metadata.mirror().changed()).on_change(ownership.owned().subscribe());
    task.run_with(&*ownership, |ownership| Box::pin(round(ownership))).await;
}

async fn round(ownership: &Ownership) -> Result<(), RequestError> {
    // A write is submitted under the table's lock. So the logs have every write that was admitted before the growth.
    let due: Vec<Due> = {
        let table = ownership.metadata.mirror().table();
        table.marked_topics().values().filter_map(|control| find_due(ownership, &table, control)).collect()
    };
    join_all(due.into_iter().map(|due| store(ownership, due))).await.into_iter().collect()
}

fn find_due(ownership: &Ownership, table: &MetaTable, control: &TopicControl) -> Option<Due> {
    let topic = control.topic;
    let record = |index: u32| table.partition(PartitionId { topic, index });
    // Whoever takes the partition over after this table's revision knows of the growth.
    let own_log = |index: u32| {
        let record = record(index)?;
        ownership.owned().log(record.id).filter(|log| log.epoch() == record.epoch)
    };
    if let Some(growth) = control.growths.pending() {
        let logs: Vec<_> = growth.unpassed(|_, _| true).filter_map(own_log).collect();
        return (!logs.is_empty()).then_some(Due { topic, from: growth.from, logs });
    }
    own_log(0)?;
    let oldest = control.growths.marked().next()?;
    let is_deleted = |index: u32, mark: Offset| record(index).is_some_and(|p| mark <= p.log_start);
    let is_needed = oldest.unpassed(is_deleted).next().is_some();
    (!is_needed).then(|| Due { topic, from: oldest.from, logs: Vec::new() })
}

async fn store(ownership: &Ownership, Due { topic, from, logs }: Due) -> Result<(), RequestError> {
    let deadline = Deadline::within(LOG_WAIT);
    let ends = logs.iter().cloned().map(|log| async move {
        deadline.bound(log.ready()).await.ok()?;
        Some((log.id().index, deadline.bound(log.submitted_end()).await.ok()??))
    });
    let marks: Vec<(u32, Offset)> = join_all(ends.collect::<Vec<_>>()).await.into_iter().flatten().collect();
    let missing = logs.len() - marks.len();
    if !marks.is_empty() || logs.is_empty() {
        let ctx = RequestContext::system(Deadline::within(TIMEOUT));
        let action = ControlAction::ChangeMarks { topic, change: MarkChange::Store { from, marks } };
        match ownership.metadata.control(&ctx, "store the marks of a growth", action).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => return Ok(()),
            stored => drop(stored?),
        }
    }
    if missing == 0 {
        return Ok(());
    }
    let name = ownership.metadata.topic_name_of(topic).unwrap_or_default();
    let why = format!("writes by key to topic {name} wait until {missing} of its partitions are available");
    Err(RequestError::new(ErrorCode::NotReady, why))
}
