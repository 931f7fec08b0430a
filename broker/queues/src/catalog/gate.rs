//! Asks the gate about the deletion of a queue, and about changes of its settings.

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    metadata::gate::{self, Extent},
    names::group_name,
};
use tidemill_queue::{Options, deletions, policy::strategy_deletion};
use tidemill_routing::policy::VirtualHosts;
use tidemill_types::{GroupConfig, GroupRecord, Settings, gate::Permit};

use super::{Catalog, policy::resolve};

impl Catalog {
    /// Fails if protection would refuse to delete the queue or stream `name`, as far as this broker knows.
    ///
    /// # Errors
    /// `WRONG_STATE` with `DELETION_PROTECTED`, or an invalid name.
    pub fn check_unprotected(&self, ctx: &RequestContext, name: &str) -> Result<(), RequestError> {
        let group = group_name(name)?;
        if self.stream(&group).is_ok() {
            return self.metadata.permit_topic_deletion(ctx, name).map(drop);
        }
        let Ok(queue) = self.stored_definition(&group) else { return Ok(()) };
        let extent = if self.has_own_topic(&queue) { Extent::WithTopic } else { Extent::WithMessages };
        self.metadata.permit_queue_deletion(ctx, &queue.record, extent).map(drop)
    }

    /// Fails if `settings`, which include the effect of policies, would remove protected messages of the queue `old` sooner. They
    /// may themselves lift its protection. The result holds only for this version of the queue, so the change must name that.
    pub(crate) fn permit_change(
        &self,
        old: &GroupRecord,
        settings: &Settings,
    ) -> Result<Permit, RequestError> {
        self.permit_change_under(old, settings, &self.virtual_hosts())
    }

    /// [`Self::permit_change`] if the policies become those in `hosts`.
    pub(crate) fn permit_change_under(
        &self,
        old: &GroupRecord,
        settings: &Settings,
        hosts: &VirtualHosts,
    ) -> Result<Permit, RequestError> {
        let (stored, new) = (&old.config.settings, Options::stored(settings));
        let (guard, options) =
            (self.metadata.queue_guard(old, !new.deletion_protection), Options::stored(stored));
        let mut deletions = deletions(old.name.as_str(), &options, &new);
        // Following routes and matching policies is costly, and most queues are not protected.
        if guard.protector.is_some() {
            let before = resolve(&self.virtual_hosts(), &old.name, stored).applied().definition;
            let after = resolve(hosts, &old.name, settings).applied().definition;
            deletions.extend(strategy_deletion((stored, &before), (settings, &after)));
            deletions.extend(self.metadata.route_deletion(&options, &new));
        }
        gate::permit_change(&format!("change queue {}", old.name), &guard, &deletions)
    }

    /// Gives the changed `config` of the queue `old` the effect of the current policies, and checks it against the protection.
    /// Policies that the protection keeps from the queue stay without effect, and do not stand in the way of other changes.
    pub(crate) fn mark_allowed_policies(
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
