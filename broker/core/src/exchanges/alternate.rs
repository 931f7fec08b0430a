//! Authorizes the alternate of an exchange, and records its owner. An alternate gets the exchange's messages, so it needs the grants
//! of a binding.

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
};
use tidemill_broker_queues::OwnedRoute;
use tidemill_routing::{Hop, Owner, owner_in, set_owner};
use tidemill_types::{
    ErrorCode,
    exchange::{ExchangeConfig, ExchangeName, ExchangeRecord},
    meta::{Adoption, RoutingChange},
};

use super::Exchanges;

impl Exchanges {
    /// Authorizes `config`, which replaces `old`, and adds the owner of its alternate. An alternate that stays keeps its owner.
    pub(super) fn with_alternate_owner(
        &self,
        ctx: &RequestContext,
        name: &ExchangeName,
        old: Option<&ExchangeRecord>,
        config: &ExchangeConfig,
    ) -> Result<ExchangeConfig, RequestError> {
        let mut config = config.clone();
        let Some(alternate) = &config.alternate else { return Ok(config) };
        if let Some(old) = old.filter(|old| old.config.alternate == config.alternate) {
            set_owner(&mut config.settings, owner_in(&old.config.settings));
            return Ok(config);
        }
        authorize(ctx, Permission::Read, Resource::Exchange(name.as_str()))?;
        authorize(ctx, Permission::Write, Resource::Exchange(alternate.as_str()))?;
        let terms = self.catalog.route_terms(ctx, OwnedRoute::Alternate(name, &config));
        let owner = self.catalog.new_owner(ctx).on(terms);
        set_owner(&mut config.settings, owner.as_deref());
        Ok(config)
    }

    /// Whether a repeated declaration takes the alternate over. Clients declare often, so they do not take it from each other, or
    /// from a manifest that works.
    pub(super) fn needs_new_owner(&self, stored: &ExchangeRecord) -> bool {
        let checked =
            self.catalog.check_route(&self.metadata.mirror().table(), Hop::Alternate(stored).into());
        (stored.claim.is_none() || checked.is_err())
            && self.catalog.lacks_working_owner(owner_in(&stored.config.settings), &checked)
    }

    /// Makes the caller the owner of the alternate, if it has the grants to set it. Call it for a request that repeats that.
    pub(super) async fn take_over(
        &self,
        ctx: &RequestContext,
        stored: &ExchangeRecord,
    ) -> Result<(), RequestError> {
        let name = &stored.name;
        let route = OwnedRoute::Alternate(name, &stored.config);
        if stored.config.alternate.is_none() || !self.catalog.may_set_up(ctx, route) {
            return Ok(());
        }
        let old = owner_in(&stored.config.settings).map(Owner::parse);
        let is_other = |new: &String| old.is_none_or(|old| !old.is_same_user(Owner::parse(new)));
        let terms = self.catalog.route_terms(ctx, route);
        let Some(owner) = self.catalog.new_owner(ctx).on(terms).filter(is_other) else {
            return Ok(());
        };
        let mut config = stored.config.clone();
        set_owner(&mut config.settings, Some(&owner));
        let (claim, adoption, version) = (stored.claim.clone(), Adoption::Fail, Some(stored.version));
        let change = RoutingChange::ApplyExchange { name: name.clone(), config, claim, adoption, version };
        match self.change(ctx, &format!("take over the alternate of exchange {name}"), change, false).await {
            // Another request has changed the exchange since, and counts as the later one.
            Err(error) if error.code() == ErrorCode::Conflict => Ok(()),
            result => result.map(drop),
        }
    }
}
