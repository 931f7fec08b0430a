//! Gives a queue's dead-lettering a new owner. Other changes of a queue keep its owner, so that an administrator who edits it does
//! not resume what a revocation has stopped.

use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_types::{
    GroupName,
    meta::{QueueChange, Rejection},
};

use super::{GroupConfigs, change::ATTEMPTS};

impl GroupConfigs {
    /// Makes the caller the owner of dead-lettering that is stopped or has none, if it has the grants to set that up. Call it for
    /// a request that repeats the setup.
    pub(crate) async fn take_over(&self, ctx: &RequestContext, name: &GroupName) -> Result<(), RequestError> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let Ok(queue) = self.catalog.stored_definition(name) else { return Ok(()) };
            let Some(settings) = self.catalog.settings_to_take_over(ctx, &queue) else {
                return Ok(());
            };
            let (id, version) = (queue.record.queue_id(), queue.record.version);
            let change = QueueChange::Configure { name: name.clone(), id, version, settings };
            let action = format!("take over queue {name}");
            match self.catalog.change_queue(ctx, &action, change).await? {
                Ok(()) | Err(Rejection::NotFound { .. }) => return Ok(()),
                Err(Rejection::VersionMismatch { .. }) if attempts < ATTEMPTS => {
                    self.metadata.refresh_metadata(ctx).await?;
                }
                Err(rejection) => return Err(RequestError::rejected(&action, &rejection)),
            }
        }
    }
}
