//! Keeps the temporary queues of this broker in step with their policies.

use std::sync::Arc;

use futures::future::join_all;
use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_queue::Options;
use tidemill_types::{GroupRecord, meta::QueueChange};

use super::{TemporaryQueues, lifetime::RECORD_TIMEOUT};
use crate::hosted::table::Hosted;

impl TemporaryQueues {
    /// Gives every queue the effect of the current policies. It costs nothing unless those have changed.
    pub fn follow_policies(&self) {
        let mut followed = self.followed.lock();
        let current = self.catalog.virtual_hosts();
        if !followed.is_same(&current) {
            for hosted in self.catalog.hosted().all() {
                self.apply_policies(&hosted);
            }
            *followed = current;
        }
    }

    pub(super) fn apply_policies(&self, hosted: &Hosted) {
        // The coordinator locks a definition while it holds the mirror, so the policies are read without that lock.
        loop {
            let old = hosted.record();
            let Some(settings) = self.catalog.settings_for_policies(&old) else { return };
            let (mut record, options) = (GroupRecord::clone(&old), Options::stored(&settings));
            record.config.settings = settings;
            let mut definition = hosted.definition.lock();
            if Arc::ptr_eq(&definition.0, &old) {
                *definition = (Arc::new(record), Arc::new(options));
            }
            drop(definition);
            let name = hosted.name().clone();
            if let Err(error) = self.machines.temporary().submit(move |machine, _| machine.recheck(&name)) {
                tracing::debug!(%error, "a temporary queue's timers follow its policies from the next tick");
                self.catalog.hosted().note_changed(hosted.name());
            }
            self.orphaned.notify_one();
        }
    }

    /// Copies changed settings to the records by which other brokers know the queues. The next sweep repeats what fails.
    pub(super) async fn update_records(&self) -> Result<(), RequestError> {
        let ctx = &RequestContext::system(Deadline::within(RECORD_TIMEOUT));
        let records: Vec<_> = self.metadata.mirror().table().temporary_queues().cloned().collect();
        let action = "update a temporary queue";
        let mut updates = Vec::new();
        for stored in records {
            let (id, version) = (stored.queue_id(), stored.version);
            let own = self
                .catalog
                .hosted()
                .get(&stored.name)
                .filter(|hosted| hosted.id == id)
                .map(|hosted| hosted.record());
            if let Some(own) = own.filter(|own| own.config.settings != stored.config.settings) {
                let change = QueueChange::Configure {
                    name: own.name.clone(),
                    id,
                    version,
                    settings: own.config.settings.clone(),
                };
                updates.push(self.catalog.change_queue(ctx, action, change));
            }
        }
        let mut results = join_all(updates).await.into_iter();
        results.try_for_each(|result| result?.map_err(|rejection| RequestError::rejected(action, &rejection)))
    }
}
