//! Checks the features that only some exchanges and bindings use: hashing and patterns.

use std::collections::BTreeMap;

use tidemill_broker_base::{
    access::RequestContext,
    error::{RequestError, quoted},
};
use tidemill_routing::{MAX_PATTERNS, Pattern, with_owner};
use tidemill_types::exchange::{
    Binding, BindingRecord, ExchangeConfig, ExchangeKind, HASH_HEADER, MAX_KEY_LEN,
};

use super::{Exchanges, changes::invalid};

pub(super) fn check_hashing(config: &ExchangeConfig) -> Result<(), RequestError> {
    let is_hashing = config.kind == ExchangeKind::ConsistentHash;
    match config.settings.get(HASH_HEADER) {
        Some(name) if !is_hashing || !(1..=MAX_KEY_LEN).contains(&name.len()) => {
            let allowed = format!("1 to {MAX_KEY_LEN} bytes, and only on a consistent-hash exchange");
            Err(RequestError::invalid(HASH_HEADER, quoted(name), &allowed))
        }
        _ => Ok(()),
    }
}

impl Exchanges {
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
