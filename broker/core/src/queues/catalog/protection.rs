//! Applies deletion protection to the deletion of a queue, and to changes of its settings.

use tidemill_queue::{Options, deletions};
use tidemill_types::{GroupConfig, GroupRecord, Settings, protection::Protector};

use super::{Catalog, definition::Definition};
use crate::{
    access::RequestContext,
    error::RequestError,
    metadata::protection::{refuse_deletions, refuse_if_protected},
    names::group_name,
};

impl Catalog {
    /// Fails if the queue is protected, or the topic that would be deleted with it.
    pub(in crate::queues) fn check_queue_unprotected(&self, queue: &Definition) -> Result<(), RequestError> {
        let protector = if queue.record.config.is_protected() || self.has_own_topic(queue) {
            self.metadata.queue_protector(&queue.record)
        } else {
            None
        };
        refuse_if_protected(&format!("delete queue {}", queue.name()), protector)
    }

    /// Fails if protection would refuse to delete the queue or stream `name`, as far as this broker knows.
    ///
    /// # Errors
    /// `WRONG_STATE` with `DELETION_PROTECTED`, or an invalid name.
    pub fn check_unprotected(&self, ctx: &RequestContext, name: &str) -> Result<(), RequestError> {
        let group = group_name(name)?;
        if self.stream(&group).is_ok() {
            return self.metadata.check_topic_unprotected(ctx, "delete", name);
        }
        self.stored_definition(&group).map_or(Ok(()), |queue| self.check_queue_unprotected(&queue))
    }

    /// Fails if `settings`, which include the effect of policies, would remove protected messages of the queue `old` sooner. They
    /// may themselves lift its protection. The result holds only for this version of the queue, so the change must name that.
    pub(in crate::queues) fn check_protection(
        &self,
        old: &GroupRecord,
        settings: &Settings,
    ) -> Result<(), RequestError> {
        let new = Options::stored(settings);
        let own = (old.config.is_protected() && new.deletion_protection)
            .then(|| Protector::Queue(old.name.clone()));
        let Some(protector) = own.or_else(|| self.metadata.protecting_topic(old)) else { return Ok(()) };
        let deletions = deletions(old.name.as_str(), &Options::stored(&old.config.settings), &new);
        refuse_deletions(&format!("change queue {}", old.name), &deletions, Some(protector))
    }

    /// Gives the changed `config` of the queue `old` the effect of the current policies, and checks it against the protection.
    /// Policies that the protection keeps from the queue stay without effect, and do not stand in the way of other changes.
    pub(in crate::queues) fn mark_allowed_policies(
        &self,
        old: &GroupRecord,
        config: &mut GroupConfig,
    ) -> Result<(), RequestError> {
        let earlier = config.settings.clone();
        self.mark_policies(&old.name, config);
        let Err(refusal) = self.check_protection(old, &config.settings) else { return Ok(()) };
        if self
            .settings_for_policies(old)
            .is_none_or(|settings| self.check_protection(old, &settings).is_ok())
        {
            return Err(refusal);
        }
        config.settings = earlier;
        self.check_protection(old, &config.settings)
    }
}
