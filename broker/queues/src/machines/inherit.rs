//! Continues the state that queues had before the metadata was rebuilt.
//!
//! The state topic is rebuilt to its end, but the definitions of queues come from the backup, if there was one. State without a
//! definition therefore does not prove that its queue was deleted. It waits for a queue with its name that reads one of its topics.

use tidemill_meta_client::MetaTable;
use tidemill_queue::{Options, Record, Store};
use tidemill_types::{GroupMode, GroupName};

use crate::catalog::definition::{is_queue, topic_names};

/// What became of the state under a name.
pub(super) enum Inherited {
    /// It is not from before the rebuild, or no queue can use it.
    No,
    /// No queue has its name yet.
    Waiting,
    /// It belongs to the queue with its name from now on. The records store that.
    Taken(Vec<Record>),
}

/// Gives state whose revision is below `offset` to the queue that `table` has under its name.
pub(super) fn inherit(store: &mut Store, table: &MetaTable, name: &GroupName, offset: u64) -> Inherited {
    let Some(queue) = store.queue(name).filter(|q| q.partitions.values().any(|p| p.revision() < offset))
    else {
        return Inherited::No;
    };
    let mut topics = queue.partitions.keys().filter_map(|id| table.topic(id.topic));
    let Some(record) = table.group(name).filter(|record| is_queue(record)) else {
        return if topics.next().is_some() { Inherited::Waiting } else { Inherited::No };
    };
    let options = Options::stored(&record.config.settings);
    let reads_one =
        topics.any(|topic| topic_names(name, &options).any(|listed| listed == topic.name.as_str()));
    if !reads_one && store.belongs_to_another(name, options.id) {
        return Inherited::No;
    }
    let is_fifo = record.config.mode == GroupMode::FifoQueue;
    store
        .rebind(name, options.id, is_fifo, offset + table.revision().0)
        .map_or(Inherited::No, Inherited::Taken)
}
