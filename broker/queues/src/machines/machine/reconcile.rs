//! Makes the state of queues follow their definitions and topics in the metadata.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use tidemill_meta_client::{Changed, MetaTable};
use tidemill_queue::{Now, Options, RETIRED};
use tidemill_types::{GroupName, PartitionId, Revision};

use super::{Changes, QueueMachine};
use crate::{
    catalog::definition::{has_protected_topic, is_queue, topic_names},
    machines::inherit::{Inherited, inherit},
};

/// Why a partition's state is no longer needed.
#[derive(Clone, Copy)]
enum Departure {
    QueueDeleted,
    TopicDeleted,
    /// The queue no longer lists the topic.
    TopicRemoved,
}

impl QueueMachine {
    /// [`Self::reconcile`], which includes this queue in any case.
    pub(crate) fn recheck(&mut self, name: &GroupName) -> Changes {
        self.unchecked.insert(name.clone());
        self.reconcile()
    }

    /// The queues whose definitions or topics may have changed since the last call.
    fn take_changed(&mut self, table: &MetaTable) -> BTreeSet<GroupName> {
        let mut names = std::mem::take(&mut self.unchecked);
        if self.is_temporary {
            names.extend(self.catalog.hosted().take_ended());
            return names;
        }
        let since = self.reconciled.replace(table.revision().0);
        let Some(changes) = since.and_then(|since| table.changed_since(Revision(since))) else {
            return self.store.queues().map(|(name, _)| name.clone()).collect();
        };
        let is_own = |name: &GroupName| self.store.queue(name).is_some();
        for changed in changes {
            match changed {
                Changed::Group(name) => names.extend(is_own(name).then(|| name.clone())),
                // A deletion takes partitions from a queue, and an adoption or a promotion pauses or resumes it.
                Changed::Topic(_, topic) => {
                    names.extend(self.metadata.all_readers(table, topic.as_str()).into_iter().filter(is_own));
                }
            }
        }
        names
    }

    /// Counts the records that the queue has not read in a deleted partition as dropped.
    fn count_unread(&mut self, name: &GroupName, id: PartitionId) {
        let Some(end) = self.ends.get(id) else { return };
        if let Some(partition) = self.store.partition_mut(name, id).filter(|p| p.cursor() < end) {
            // The partition is closed next, so no timer depends on the time.
            partition.trim(end, Now { mono: std::time::Duration::ZERO, wall_ms: 0, jump: None });
        }
    }

    fn interrupt_waits(&self, name: &GroupName) {
        let activity = self.active.lock().get(name).and_then(Weak::upgrade);
        if let Some(activity) = activity {
            activity.reopened.send_replace(());
        }
    }

    /// Gives state from before a rebuild to the queue with its name. Returns true if there is no such queue yet.
    fn waits_for_definition(&mut self, table: &MetaTable, name: &GroupName, changes: &mut Changes) -> bool {
        match inherit(&mut self.store, table, name, self.metadata.revision_offset()) {
            Inherited::Waiting => {
                if self.undefined.insert(name.clone()) {
                    tracing::warn!(queue = %name, "the queue's definition was lost with the metadata; create it again to continue where it was");
                }
                return true;
            }
            Inherited::Taken(records) => {
                changes.records.extend(records);
                self.sessions.are_applied = false;
            }
            Inherited::No => {}
        }
        self.undefined.remove(name);
        false
    }

    /// Reads changed options, and forgets the partitions that no longer belong to a queue, or belong to an earlier one
    /// with its name. A queue that continues keeps their counts.
    pub(crate) fn reconcile(&mut self) -> Changes {
        let metadata = self.metadata.clone();
        let table = metadata.mirror().table();
        let (revision, changed) =
            (metadata.revision_offset() + table.revision().0, self.take_changed(&table));
        let mut gone: Vec<(GroupName, PartitionId, Departure)> = Vec::new();
        let mut changes = Changes::default();
        for name in &changed {
            if self.waits_for_definition(&table, name, &mut changes) {
                continue;
            }
            let Some(queue) = self.store.queue(name) else { continue };
            let record = match self.is_temporary {
                true => self.catalog.hosted().get(name).map(|hosted| hosted.record()),
                false => table.group(name).filter(|record| is_queue(record)).cloned(),
            };
            match &record {
                Some(record) if self.options.get(name).is_some_and(|(old, _)| Arc::ptr_eq(old, record)) => {}
                Some(record) => {
                    self.options
                        .insert(name.clone(), (record.clone(), Options::stored(&record.config.settings)));
                }
                None => drop(self.options.remove(name)),
            }
            if let Some((record, options)) = self.options.get_mut(name) {
                options.has_protected_topic = has_protected_topic(&table, record);
            }
            let departure = |id: PartitionId, queue_id: u64| {
                let Some((_, options)) = self.options.get(name).filter(|(_, options)| options.id == queue_id)
                else {
                    return Some(Departure::QueueDeleted);
                };
                // A tombstone counts as a topic, because it can be restored.
                match table.topic(id.topic).filter(|topic| !topic.deleting) {
                    None if id == RETIRED || self.is_temporary => None,
                    None => Some(Departure::TopicDeleted),
                    Some(topic) if topic_names(name, options).any(|listed| listed == topic.name.as_str()) => {
                        None
                    }
                    Some(_) => Some(Departure::TopicRemoved),
                }
            };
            // A mirror that is behind may not know the queue yet.
            if queue.partitions.values().any(|p| p.revision() > revision) {
                self.unchecked.insert(name.clone());
            }
            let known = queue.partitions.iter().filter(|(_, p)| p.revision() <= revision);
            gone.extend(
                known.filter_map(|(id, p)| departure(*id, p.queue_id()).map(|why| (name.clone(), *id, why))),
            );
        }
        drop(table);
        for name in &changed {
            // This also makes the next tick visit it, which serves its consumers and starts an expiry that it has just been given.
            if self.apply_pause(name) {
                self.interrupt_waits(name);
                changes.touched.push(name.clone());
            }
        }
        for (name, id, departure) in gone {
            match departure {
                Departure::QueueDeleted => changes.records.extend(self.store.close(&name, id)),
                Departure::TopicDeleted => {
                    self.count_unread(&name, id);
                    changes.records.extend(self.store.retire(&name, id, true));
                }
                Departure::TopicRemoved => changes.records.extend(self.store.retire(&name, id, false)),
            }
            self.interrupt_waits(&name);
            self.active.lock().remove(&name);
            if self.store.queue(&name).is_none() {
                self.options.remove(&name);
                self.visits.note(&name, 0, None);
            }
            changes.touched.push(name);
        }
        changes
    }
}
