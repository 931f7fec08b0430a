//! Changes stored queues for their policies, by the rules for any change of their settings.

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, api::policies::PolicyEffect, error::RequestError};
use tidemill_queue::{Length, Options, Overflow, Row, deletions, keys, policy::strategy_deletion};
use tidemill_routing::policy::VirtualHosts;
use tidemill_types::{ErrorCode, GroupName, meta::Rejection, setting::is_lower};

use super::{GroupConfigs, change::ATTEMPTS};
use crate::{
    calls::requests::Measure,
    catalog::policy::{resolve, with_policies},
};

/// The length above which a queue removes messages that it has accepted.
fn kept_length(options: &Options) -> Length {
    if options.on_overflow() == Some(Overflow::DropHead) { options.length_limit() } else { Length::UNLIMITED }
}

/// The keys of a policy by which `new` removes messages that `old` keeps.
fn stricter_keys(name: &GroupName, old: &Options, new: &Options) -> Vec<&'static str> {
    let deleting = deletions(name.as_str(), old, new).into_iter().map(|deletion| deletion.key);
    // The caller finds out whether the dead letters have a destination.
    let gives_up_sooner = new.has_dead_letters() && is_lower(new.max_deliveries, old.max_deliveries);
    let all = deleting.chain(gives_up_sooner.then_some(keys::MAX_DELIVERIES));
    all.filter_map(|key| Row::find(key)?.setting.policy).collect()
}

impl GroupConfigs {
    /// Fails if the policies in `hosts` would drop messages that the stored queue `name` has now.
    pub fn check_policies<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        hosts: &'a VirtualHosts,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let Ok(queue) = self.catalog.stored_definition(name) else { return Ok(()) };
            let settings = with_policies(hosts, name, &queue.record.config.settings);
            let permit = self.catalog.permit_change_under(&queue.record, &settings, hosts)?;
            match self.check_new_limits(ctx, &queue, &Options::stored(&settings), permit).await {
                Err(error) if error.code() == ErrorCode::UnknownQueue => Ok(()),
                checked => checked,
            }
        })
    }

    /// What the policies in `hosts` would do to the stored or temporary queue `name`, if it could lose more messages.
    pub fn policy_effect<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        hosts: &'a VirtualHosts,
    ) -> BoxFuture<'a, Result<Option<PolicyEffect>, RequestError>> {
        Box::pin(async move {
            let Ok(queue) = self.catalog.definition(name) else { return Ok(None) };
            let settings = &queue.record.config.settings;
            let (new, policies) =
                (with_policies(hosts, name, settings), resolve(hosts, name, settings).applied());
            let options = Options::stored(&new);
            let mut stricter = stricter_keys(name, &queue.options, &options);
            let before = resolve(&self.catalog.virtual_hosts(), name, settings).applied().definition;
            stricter.extend(
                strategy_deletion((settings, &before), (&new, &policies.definition)).map(|end| end.key),
            );
            if stricter.is_empty() {
                return Ok(None);
            }
            let mut over_limit: Option<u64> = None;
            if !kept_length(&queue.options).fits(kept_length(&options)) {
                let length = match self.calls.call_queue(ctx, name, Measure).await {
                    Err(error) if error.code() == ErrorCode::UnknownQueue => return Ok(None),
                    measured => measured?.length,
                };
                over_limit = (!length.fits(kept_length(&options))).then_some(length.messages);
            }
            Ok(Some(PolicyEffect {
                queue: name.to_string(),
                policies,
                stricter,
                over_limit,
                options,
                is_temporary: queue.is_temporary(),
            }))
        })
    }

    /// Gives the stored queue `name` the effect of the current policies, if it exists.
    pub fn apply_policies<'a>(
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
                // The policy was stored while the protection was being turned on. Lifting that changes the queue again.
                let permit = match self.catalog.permit_change(&queue.record, &settings) {
                    Ok(permit) => permit,
                    Err(error) => {
                        tracing::warn!(queue = %name, %error, "a policy is not applied to a protected queue");
                        return Ok(());
                    }
                };
                let change = permit.configure_queue(&queue.record, settings);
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
