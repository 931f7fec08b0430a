//! Checks the features that only some exchanges and bindings use: hashing, patterns and deduplication.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tidemill_routing::{MAX_PATTERNS, PATTERNS_LEVEL, Pattern, with_owner};
use tidemill_types::exchange::{
    Binding, BindingRecord, CONSISTENT_HASH_LEVEL, ExchangeConfig, ExchangeKind, HASH_HEADER, MAX_KEY_LEN,
};

use super::{Exchanges, changes::invalid};
use crate::{
    access::RequestContext,
    error::{RequestError, quoted},
};

/// The feature level from which every broker can publish with a [`Deduplication`](crate::api::exchanges::Deduplication).
const DEDUPLICATION_LEVEL: u32 = 16;

impl Exchanges {
    /// Checks that every broker can deduplicate what it publishes, before a front promises that. `what` names the promise.
    ///
    /// # Errors
    /// `FEATURE_LEVEL_TOO_LOW`, or the quorum is unavailable.
    pub fn require_deduplication<'a>(
        &'a self,
        ctx: &'a RequestContext,
        what: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.metadata.check_level(ctx, what, DEDUPLICATION_LEVEL))
    }

    pub(super) async fn check_hashing(
        &self,
        ctx: &RequestContext,
        config: &ExchangeConfig,
    ) -> Result<(), RequestError> {
        let is_hashing = config.kind == ExchangeKind::ConsistentHash;
        match config.settings.get(HASH_HEADER) {
            Some(name) if !is_hashing || !(1..=MAX_KEY_LEN).contains(&name.len()) => {
                let allowed = format!("1 to {MAX_KEY_LEN} bytes, and only on a consistent-hash exchange");
                Err(RequestError::invalid(HASH_HEADER, quoted(name), &allowed))
            }
            _ if is_hashing => {
                self.metadata.check_level(ctx, "consistent-hash exchanges", CONSISTENT_HASH_LEVEL).await
            }
            _ => Ok(()),
        }
    }

    /// Checks the patterns of bindings to one destination. Concurrent requests can exceed the limit of an exchange together.
    pub(super) async fn check_patterns(
        &self,
        ctx: &RequestContext,
        mut bindings: Vec<&Binding>,
        is_replaced: &(dyn Fn(&BindingRecord) -> bool + Sync),
    ) -> Result<(), RequestError> {
        bindings.retain(|binding| Pattern::is_in(&binding.filter));
        if bindings.is_empty() {
            return Ok(());
        }
        for binding in &bindings {
            Pattern::of(&binding.filter).map_err(|e| invalid(&e))?;
        }
        self.metadata.check_level(ctx, "filters on the body or with these operators", PATTERNS_LEVEL).await?;
        self.metadata.refresh_metadata(ctx).await?;
        let (table, mut counts) = (self.metadata.mirror().table(), BTreeMap::new());
        for binding in &bindings {
            let Some(source) = table.routing().exchange(binding.source.as_str()) else { continue };
            let count = counts.entry(&binding.source).or_insert_with(|| {
                let old = source
                    .bindings(Some(&binding.destination), None)
                    .filter(|old| Pattern::is_in(&old.binding.filter));
                let is_counted_again =
                    |old: &BindingRecord| bindings.contains(&&with_owner(&old.binding, None));
                source
                    .pattern_count()
                    .saturating_sub(old.filter(|old| is_replaced(old) || is_counted_again(old)).count())
            });
            *count += 1;
            if *count > MAX_PATTERNS.max(source.pattern_count()) {
                let why = format!("exchange {} has too many bindings with a pattern", binding.source);
                return Err(RequestError::invalid_because(
                    "filter.pattern",
                    &why,
                    &format!("at most {MAX_PATTERNS}"),
                ));
            }
        }
        Ok(())
    }
}
