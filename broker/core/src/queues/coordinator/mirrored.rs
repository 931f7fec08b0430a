//! Stores where a queue starts in its mirror topics.

use tidemill_types::{PartitionId, mirror};

use super::Coordinator;
use crate::{
    access::RequestContext,
    error::RequestError,
    queues::{
        machines::{activity::Activity, feeds::skip_to, machine::Changes},
        records::unsigned,
    },
};

impl Coordinator {
    /// At the coordinator. It checks the topics in the metadata that also ends the pause, so a late copy cannot move a queue
    /// that already delivers.
    pub(in crate::queues) async fn store_starts(
        &self,
        ctx: &RequestContext,
        activity: &Activity,
        starts: Vec<(PartitionId, u64)>,
    ) -> Result<(), RequestError> {
        let (opening, metadata) =
            (activity.opening(&self.machines.definition_for(activity)?), self.metadata.clone());
        let stored = activity.apply(ctx.deadline, move |machine, name, now| {
            let (mut records, mut is_complete) = (Vec::new(), true);
            for (id, start) in starts {
                let log_start = {
                    let table = metadata.mirror().table();
                    let follows =
                        table.topic(id.topic).is_some_and(|topic| mirror::is_mirroring(&topic.config));
                    table.partition(id).filter(|_| follows).map(|partition| unsigned(partition.log_start))
                };
                let Some(start) = log_start.map(|log_start| start.max(log_start)) else {
                    is_complete = false;
                    continue;
                };
                match machine.store.partition_mut(&name, id) {
                    Some(partition) if partition.is_empty() && partition.cursor() <= start => {
                        skip_to(partition, start, now);
                    }
                    // After a failback it still has the messages that were left when the other cluster took over.
                    _ => {
                        records.extend(machine.store.retire(&name, id, false));
                        machine.open(&name, (id, start), opening, now);
                    }
                }
            }
            records.extend(machine.store.drain(&name));
            (Changes { records, touched: vec![name], ..Changes::default() }, is_complete)
        });
        if stored.await? {
            Ok(())
        } else {
            Err(RequestError::not_ready("it does not know the topic as a mirror"))
        }
    }
}
