//! Frees what the parts keep for a partition once it is deleted.
//!
//! An end offset is cached only while the mirror has its partition, so the event of the deletion comes after it. A sender that
//! starts after that event ends by itself.

use std::sync::Arc;

use tidemill_meta_client::ViewEvent;
use tidemill_types::meta::Change;

use crate::broker::Broker;

/// Runs until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut events = broker.metadata().mirror().events();
    let mut next = Some(ViewEvent::Reload);
    while let Some(event) = next {
        let mut deleted = Vec::new();
        match event {
            ViewEvent::Changes(watched) => {
                for change in &watched.changes {
                    if let Change::PartitionRemoved(id) = change {
                        deleted.push(*id);
                    }
                }
            }
            ViewEvent::Reload => {
                deleted.extend(broker.reads().cached_partitions());
                deleted.extend(broker.messages().partitions_with_senders());
                let table = broker.metadata().mirror().table();
                deleted.retain(|id| table.partition(*id).is_none());
            }
        }
        for id in deleted {
            broker.reads().forget_partition(id);
            broker.messages().stop_sender(id);
        }
        next = events.next().await;
    }
}
