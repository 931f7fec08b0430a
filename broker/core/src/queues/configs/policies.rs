//! Changes stored queues for their policies, by the rules for any change of their settings.

use futures::future::BoxFuture;
use tidemill_queue::{Options, keys};
use tidemill_routing::policy::VirtualHosts;
use tidemill_types::{
    ErrorCode, GroupName,
    meta::{QueueChange, Rejection},
};

use super::{GroupConfigs, change::ATTEMPTS};
use crate::{access::RequestContext, error::RequestError, queues::catalog::policy::with_policies};

impl GroupConfigs {
    /// Fails if the policies in `hosts` would drop messages that the stored queue `name` has now.
    pub(crate) fn check_policies<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        hosts: &'a VirtualHosts,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let Ok(queue) = self.catalog.stored_definition(name) else { return Ok(()) };
            let new = Options::stored(&with_policies(hosts, name, &queue.record.config.settings));
            match self.check_new_limits(ctx, &queue, &new).await {
                Err(error) if error.code() == ErrorCode::UnknownQueue => Ok(()),
                checked => checked,
            }
        })
    }

    /// Gives the stored queue `name` the effect of the current policies, if it exists.
    pub(crate) fn apply_policies<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let mut attempts = 0;
            loop {
                attempts += 1;
                let Ok(queue) = self.catalog.stored_definition(name) else { return Ok(()) };
                // A change would make its deletion fail. If that fails anyway, the queue changes and is visited again.
                if queue.record.config.settings.get(keys::CLOSING).is_some() {
                    return Ok(());
                }
                let Some(settings) = self.catalog.settings_for_policies(&queue.record) else { return Ok(()) };
                let (id, version) = (queue.record.queue_id(), queue.record.version);
                let change = QueueChange::Configure { name: name.clone(), id, version, settings };
                let action = format!("apply policies to queue {name}");
                match self.catalog.change_queue(ctx, &action, change).await? {
                    Ok(()) => break,
                    Err(Rejection::VersionMismatch { .. } | Rejection::NotFound { .. })
                        if attempts < ATTEMPTS => {}
                    Err(rejection) => return Err(RequestError::rejected(&action, &rejection)),
                }
            }
            if let Err(error) = self.update_coordinator(ctx, name).await {
                tracing::debug!(queue = %name, %error, "the coordinator reads the queue's new policies at its next tick");
            }
            Ok(())
        })
    }
}
