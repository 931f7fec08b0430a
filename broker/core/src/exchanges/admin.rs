//! Declares, applies and deletes exchanges.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, authorize, authorize_or_manage, permits},
    api::exchanges::{ExchangeDeletion, ExchangeInfo, ExchangeSpec},
    error::{RequestError, quoted},
};
use tidemill_metadata::limits::MAX_EXCHANGES;
use tidemill_queue::keys::DECLARED_PREFIX;
use tidemill_routing::{Hop, ON_REFUSAL, skips_refusals};
use tidemill_types::{
    ErrorCode, Settings, Subcode,
    exchange::{ExchangeConfig, ExchangeKind, ExchangeName, ExchangeRecord, HASH_HEADER},
    meta::{RoutingChange, RoutingDone},
};

use super::{
    Exchanges,
    changes::{check_unreserved, invalid},
    features::check_hashing,
};

/// Attempts to declare an exchange that others delete at the same time.
const ATTEMPTS: u32 = 10;

/// The first field in which a declaration differs from an existing exchange, with the stored value.
fn difference(stored: &ExchangeRecord, declared: &ExchangeConfig) -> Option<(String, String)> {
    let fields = |config: &ExchangeConfig| {
        [
            ("kind", config.kind.as_str().to_owned()),
            ("alternate", config.alternate.as_ref().map_or("none", ExchangeName::as_str).to_owned()),
            ("delay_header", config.delay_header.as_deref().unwrap_or("none").to_owned()),
            (HASH_HEADER, config.settings.get(HASH_HEADER).unwrap_or("none").to_owned()),
            ("internal", config.internal.to_string()),
            ("auto_delete", config.auto_delete.to_string()),
        ]
    };
    if stored.config == *declared || (stored.claim.is_some() && stored.config.kind == declared.kind) {
        return None;
    }
    let differing = fields(&stored.config).into_iter().zip(fields(declared)).find(|(old, new)| old != new);
    if let Some(((field, value), _)) = differing {
        return Some((field.to_owned(), value));
    }
    // Clients that do not know the setting can still declare an exchange whose owner has set it.
    if declared.settings.get(ON_REFUSAL).is_some()
        && skips_refusals(declared) != skips_refusals(&stored.config)
    {
        return Some((
            ON_REFUSAL.to_owned(),
            stored.config.settings.get(ON_REFUSAL).unwrap_or("fail").to_owned(),
        ));
    }
    let differs = |(key, value): &(&str, &str)| {
        key.starts_with(DECLARED_PREFIX) && declared.settings.get(key).is_some_and(|new| new != *value)
    };
    stored.config.settings.iter().find(differs).map(|(key, value)| (key.to_owned(), value.to_owned()))
}

fn check_equivalent(stored: &ExchangeRecord, declared: &ExchangeConfig) -> Result<(), RequestError> {
    let Some((field, value)) = difference(stored, declared) else { return Ok(()) };
    let why = format!("exchange {} exists with another value", stored.name);
    Err(RequestError::field(ErrorCode::TopicExists, &field, &why, &value)
        .with_subcode(Subcode::EXCHANGE_EXISTS))
}

fn check_config(config: &ExchangeConfig) -> Result<(), RequestError> {
    config.check().map_err(|e| invalid(&e))?;
    check_unreserved("settings", &config.settings)?;
    check_hashing(config)?;
    match config.settings.get(ON_REFUSAL) {
        None | Some("fail" | "skip") => Ok(()),
        Some(other) => Err(RequestError::invalid(ON_REFUSAL, quoted(other), "fail or skip")),
    }
}

impl Exchanges {
    /// Creates an exchange unless it exists, and returns it with whether it was created. An existing one needs only `describe`,
    /// and usually no request to the quorum.
    ///
    /// # Errors
    /// An invalid configuration, or the subcode `EXCHANGE_EXISTS` if the exchange differs in a field, or
    /// in a setting that begins with `declared.` and that both have. A claimed exchange needs only the same kind.
    pub fn declare_exchange<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a ExchangeName,
        config: ExchangeConfig,
    ) -> BoxFuture<'a, Result<(ExchangeInfo, bool), RequestError>> {
        Box::pin(async move {
            let declaration = Declaration::exchange(ctx, name.as_str());
            declaration.authorize_lookup()?;
            check_config(&config)?;
            // The deletion of a queue, which can take an auto-delete exchange with it, does not wait for all brokers.
            let is_certain =
                |found: &ExchangeInfo| !found.record.config.auto_delete && self.metadata.may_route();
            let (mut found, mut is_created) =
                (self.find_in_mirror(ctx, name.as_str()).filter(is_certain), false);
            if found.is_none() {
                self.metadata.refresh_metadata(ctx).await?;
                found = self.find_in_mirror(ctx, name.as_str());
            }
            for _ in 0..ATTEMPTS {
                if let Some(found) = found {
                    check_equivalent(&found.record, &config)?;
                    let is_repeated = |stored: &Arc<ExchangeRecord>| {
                        found.alternate_owner.is_some() && stored.config.alternate == config.alternate
                    };
                    let stored = self.stored_exchange(name.as_str()).filter(is_repeated);
                    let Some(stored) = stored.filter(|stored| self.needs_new_owner(stored)) else {
                        return Ok((found, is_created));
                    };
                    Box::pin(self.take_over(ctx, &stored)).await?;
                    return Ok((self.find_in_mirror(ctx, name.as_str()).unwrap_or(found), is_created));
                }
                declaration.authorize_change()?;
                let config = self.with_alternate_owner(ctx, name, None, &config)?;
                self.metadata.check_memory_for("exchanges")?;
                let change = RoutingChange::DeclareExchange { name: name.clone(), config };
                let done = self.change(ctx, &format!("declare exchange {name}"), change, false).await?;
                (found, is_created) = (self.find_in_mirror(ctx, name.as_str()), done == RoutingDone::Created);
            }
            Err(RequestError::new(
                ErrorCode::Conflict,
                format!("exchange {name} was deleted while it was declared"),
            ))
        })
    }

    /// Checks a declaration as far as this broker knows, and changes nothing. Returns whether it would create the exchange.
    ///
    /// # Errors
    /// As [`Self::declare_exchange`], except for the limits of the cluster.
    pub fn check_exchange(
        &self,
        ctx: &RequestContext,
        name: &ExchangeName,
        config: &ExchangeConfig,
    ) -> Result<bool, RequestError> {
        let declaration = Declaration::exchange(ctx, name.as_str());
        declaration.authorize_lookup()?;
        check_config(config)?;
        if let Some(found) = self.find_in_mirror(ctx, name.as_str()) {
            return check_equivalent(&found.record, config).map(|()| false);
        }
        declaration.authorize_change()?;
        self.with_alternate_owner(ctx, name, None, config).map(|_| true)
    }

    /// Creates an exchange that a protocol promises to its clients, unless it exists. Whoever may use it may do that, so the
    /// name must be the front's own. The exchange has no options, and so passes no message on before it is bound.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for a new one without `read`, `write` or `manage` on it, or without `manage` once the cluster has half
    /// of the exchanges that it can have. Otherwise as [`Self::declare_exchange`].
    pub fn provide_exchange<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a ExchangeName,
        kind: ExchangeKind,
        settings: Settings,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let exists = self.stored_exchange(name.as_str()).is_some();
            if exists && Declaration::exchange(ctx, name.as_str()).may_confirm() {
                return Ok(());
            }
            let resource = Resource::Exchange(name.as_str());
            let needed =
                if permits(ctx, Permission::Write, resource) { Permission::Write } else { Permission::Read };
            authorize_or_manage(ctx, needed, resource)?;
            if exists {
                return Ok(());
            }
            // A grant on a prefix covers any number of namespaces, and must not use up the limit of those who manage exchanges.
            let (exchanges, _) = self.metadata.mirror().table().routing().counts();
            if exchanges >= MAX_EXCHANGES / 2 {
                authorize(ctx, Permission::Manage, resource)?;
            }
            let config = ExchangeConfig { kind, settings, ..ExchangeConfig::default() };
            config.check().map_err(|e| invalid(&e))?;
            let change = RoutingChange::DeclareExchange { name: name.clone(), config };
            self.change(ctx, &format!("declare exchange {name}"), change, false).await.map(drop)
        })
    }

    /// Creates or updates an exchange to match its desired state. With `dry_run` it only returns what that would do. The caller
    /// becomes the owner of the alternate if it changes the alternate, adopts the exchange, or changes nothing.
    ///
    /// # Errors
    /// The subcode `EXCHANGE_CLAIMED`, `CONFLICT` for another version, `STALE_OPERATOR_EPOCH`, an invalid
    /// configuration, or another kind than the exchange has.
    pub fn apply_exchange<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: ExchangeSpec,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            let ExchangeSpec { name, config, claim, adoption, version } = spec;
            authorize(ctx, Permission::Manage, Resource::Exchange(name.as_str()))?;
            check_config(&config)?;
            if self.stored_exchange(name.as_str()).is_none() {
                self.metadata.check_memory_for("exchanges")?;
            }
            let (action, mut attempts) = (format!("apply exchange {name}"), 0);
            loop {
                attempts += 1;
                let mut old = None;
                if config.alternate.is_some() {
                    self.metadata.refresh_metadata(ctx).await?;
                    old = self.stored_exchange(name.as_str());
                }
                // An alternate that stays is not authorized again, so it must not change in between.
                let kept = old.as_deref().filter(|old| old.config.alternate == config.alternate);
                let seen = kept.map(|old| old.version);
                let change = RoutingChange::ApplyExchange {
                    name: name.clone(),
                    config: self.with_alternate_owner(
                        ctx,
                        &name,
                        kept.filter(|_| version.is_none() || version == seen),
                        &config,
                    )?,
                    claim: claim.clone(),
                    adoption,
                    version: version.or(seen),
                };
                let is_pinned = version.is_none() && seen.is_some();
                let done = match self.change(ctx, &action, change, dry_run).await {
                    Err(e) if e.code() == ErrorCode::Conflict && is_pinned && attempts < ATTEMPTS => continue,
                    result => result?,
                };
                let is_adopted = claim.is_some() && kept.is_some_and(|old| old.claim != claim);
                if !dry_run
                    && (done == RoutingDone::Unchanged || is_adopted)
                    && let Some(stored) = self.stored_exchange(name.as_str())
                    && stored.config.alternate == config.alternate
                    && (is_adopted || self.catalog.is_vacant(Hop::Alternate(&stored).into()))
                {
                    Box::pin(self.take_over(ctx, &stored)).await?;
                }
                return Ok(done);
            }
        })
    }

    /// Deletes an exchange with its incoming and outgoing bindings. Returns `Unchanged` if it does not exist.
    ///
    /// # Errors
    /// The subcodes `EXCHANGE_CLAIMED` and `EXCHANGE_IN_USE`.
    pub fn delete_exchange<'a>(
        &'a self,
        ctx: &'a RequestContext,
        deletion: ExchangeDeletion,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            let ExchangeDeletion { name, uid, if_unused } = deletion;
            authorize(ctx, Permission::Manage, Resource::Exchange(name.as_str()))?;
            let action = format!("delete exchange {name}");
            self.change(ctx, &action, RoutingChange::DeleteExchange { name, uid, if_unused }, dry_run).await
        })
    }

    /// Releases the claim on an exchange, which stays. Returns `Unchanged` unless `uid` held it.
    ///
    /// # Errors
    /// `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn release_exchange<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: ExchangeName,
        uid: String,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Exchange(name.as_str()))?;
            let action = format!("release exchange {name}");
            self.change(ctx, &action, RoutingChange::ReleaseExchange { name, uid }, false).await
        })
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{Claim, Version};

    use super::*;

    #[test]
    fn a_declaration_must_repeat_an_exchange_unless_that_is_claimed() {
        let with = |key: &str, value: &str| ExchangeConfig {
            settings: [(key, value)].into_iter().collect(),
            ..ExchangeConfig::default()
        };
        let (name, config) = (ExchangeName::new("x").unwrap(), with("declared.durable", "true"));
        let mut stored = ExchangeRecord { name, version: Version(1), config, claim: None, created_ms: 0 };
        let declarations = [
            with("note", "a"),
            with("declared.durable", "false"),
            ExchangeConfig { internal: true, ..ExchangeConfig::default() },
            ExchangeConfig { kind: ExchangeKind::Topic, ..ExchangeConfig::default() },
        ];
        let differences = |stored: &ExchangeRecord| {
            let text = |(field, value): (String, String)| format!("{field}={value}");
            declarations.each_ref().map(|declared| difference(stored, declared).map(text).unwrap_or_default())
        };
        assert_eq!(differences(&stored), ["", "declared.durable=true", "internal=false", "kind=direct"]);
        stored.claim = Some(Claim { uid: "u".into(), owner: "o".into() });
        assert_eq!(differences(&stored), ["", "", "", "kind=direct"]);
    }
}
