//! Asks the gate about the deletion of a queue, and about changes of its settings.

use tidemill_queue::{Options, deletions};
use tidemill_types::{GroupConfig, GroupRecord, Settings, gate::Permit};

use super::Catalog;
use crate::{access::RequestContext, error::RequestError, metadata::gate, names::group_name};

impl Catalog {
    /// Fails if protection would refuse to delete the queue or stream `name`, as far as this broker knows.
    ///
    /// # Errors
    /// `WRONG_STATE` with `DELETION_PROTECTED`, or an invalid name.
    pub fn check_unprotected(&self, ctx: &RequestContext, name: &str) -> Result<(), RequestError> {
        let group = group_name(name)?;
        if self.stream(&group).is_ok() {
            return self.metadata.permit_on_topic(ctx, "delete", name).map(drop);
        }
        let Ok(queue) = self.stored_definition(&group) else { return Ok(()) };
        self.metadata.permit_queue_deletion(&queue.record, self.has_own_topic(&queue)).map(drop)
    }

    /// Fails if `settings`, which include the effect of policies, would remove protected messages of the queue `old` sooner. They
    /// may themselves lift its protection. The result holds only for this version of the queue, so the change must name that.
    pub(in crate::queues) fn permit_change(
        &self,
        old: &GroupRecord,
        settings: &Settings,
    ) -> Result<Permit, RequestError> {
        let new = Options::stored(settings);
        let guard = self.metadata.queue_guard(old, !new.deletion_protection);
        let deletions = deletions(old.name.as_str(), &Options::stored(&old.config.settings), &new);
        gate::permit_change(&format!("change queue {}", old.name), &guard, &deletions)
    }

    /// Gives the changed `config` of the queue `old` the effect of the current policies, and checks it against the protection.
    /// Policies that the protection keeps from the queue stay without effect, and do not stand in the way of other changes.
    pub(in crate::queues) fn mark_allowed_policies(
        &self,
        old: &GroupRecord,
        config: &mut GroupConfig,
    ) -> Result<Permit, RequestError> {
        let earlier = config.settings.clone();
        self.mark_policies(&old.name, config);
        let refusal = match self.permit_change(old, &config.settings) {
            Ok(permit) => return Ok(permit),
            Err(refusal) => refusal,
        };
        if self.settings_for_policies(old).is_none_or(|settings| self.permit_change(old, &settings).is_ok()) {
            return Err(refusal);
        }
        config.settings = earlier;
        self.permit_change(old, &config.settings)
    }
}
