//! Describes and lists exchanges and bindings, and explains where a message would go. A caller sees only what it may describe.

use std::{ops::Bound, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{
        Permission, RequestContext, Resource, Work, authorize, may_describe, require_caller, sees_binding,
    },
    api::{
        Header,
        exchanges::{BindingInfo, BindingPage, BindingQuery, ExchangeInfo},
    },
    error::RequestError,
    limits,
    names::is_generated_queue_name,
};
use tidemill_meta_client::MetaTable;
use tidemill_routing::{Envelope, Exchange, Explanation, Hop, owned_forms, owner_in, set_owner, with_owner};
use tidemill_types::exchange::{Binding, BindingRecord, Destination, ExchangeName, ExchangeRecord};

use super::{Exchanges, message::check_keys, unknown_exchange};

const DEFAULT_PAGE: usize = 1_000;
const MAX_PAGE: usize = 10_000;
/// A page ends with the binding that takes it above this size.
const PAGE_BYTES: usize = 2 << 20;
/// Bindings that are read under one lock of the mirror, so that a list does not hold up changes and publishers.
pub(super) const CHUNK: usize = 256;

/// Clients never see an owner among the arguments or settings, so what they read is what they can write back.
fn without_owner(binding: &Arc<Binding>) -> Arc<Binding> {
    if owner_in(&binding.arguments).is_some() { Arc::new(with_owner(binding, None)) } else { binding.clone() }
}

pub(super) fn record_without_owner(record: &Arc<ExchangeRecord>) -> Arc<ExchangeRecord> {
    let mut record = record.clone();
    if owner_in(&record.config.settings).is_some() {
        set_owner(&mut Arc::make_mut(&mut record).config.settings, None);
    }
    record
}

fn sees_exchange(ctx: &RequestContext, name: &ExchangeName) -> bool {
    may_describe(ctx, Resource::Exchange(name.as_str()))
}

impl Exchanges {
    fn info(&self, ctx: &RequestContext, table: &MetaTable, exchange: &Exchange) -> ExchangeInfo {
        let record = table.routing().effective(exchange);
        let policies = table.routing().virtual_hosts().resolve(
            record.name.as_str(),
            &record.config.settings,
            tidemill_broker_base::api::policies::Target::Exchange,
        );
        let alternate_owner = record.config.alternate.as_ref().and_then(|_| {
            let checked = self.catalog.check_route(table, Hop::Alternate(record).into());
            self.catalog.describe_owner(ctx, owner_in(&record.config.settings), checked)
        });
        ExchangeInfo {
            record: record_without_owner(exchange.record()),
            policies: policies.applied(),
            bindings: exchange.binding_count(),
            alternate_owner,
        }
    }

    fn binding_info(&self, ctx: &RequestContext, record: BindingRecord) -> BindingInfo {
        let checked =
            self.catalog.check_route(&self.metadata.mirror().table(), Hop::Binding(&record.binding).into());
        let owner = self.catalog.describe_owner(ctx, owner_in(&record.binding.arguments), checked);
        BindingInfo { binding: without_owner(&record.binding), claim: record.claim, owner }
    }

    pub(super) fn find_in_mirror(&self, ctx: &RequestContext, name: &str) -> Option<ExchangeInfo> {
        let table = self.metadata.mirror().table();
        table.routing().exchange(name).map(|exchange| self.info(ctx, &table, exchange))
    }

    /// An exchange as it is stored, with the owner of its alternate.
    pub(super) fn stored_exchange(&self, name: &str) -> Option<Arc<ExchangeRecord>> {
        self.metadata.mirror().table().routing().exchange(name).map(|exchange| exchange.record().clone())
    }

    /// An exchange as this broker's mirror has it, for a front that renders a delivery. No grant is checked, so a front must not
    /// reveal it unchecked.
    #[must_use]
    pub fn find_exchange(&self, ctx: &RequestContext, name: &str) -> Option<Arc<ExchangeRecord>> {
        self.stored_exchange(name)
            .filter(|_| ctx.is_authenticated())
            .map(|record| record_without_owner(&record))
    }

    /// An exchange, with every change that was made before the call.
    ///
    /// # Errors
    /// The subcode `UNKNOWN_EXCHANGE`, or the quorum is unavailable.
    pub fn describe_exchange<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<ExchangeInfo, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Exchange(name))?;
            self.metadata.refresh_metadata(ctx).await?;
            self.find_in_mirror(ctx, name).ok_or_else(|| unknown_exchange(name))
        })
    }

    /// All exchanges in order of name.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn list_exchanges<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<ExchangeInfo>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            self.metadata.refresh_metadata(ctx).await?;
            Ok(self.visible_exchanges(ctx, Bound::Unbounded))
        })
    }

    fn visible_exchanges(&self, ctx: &RequestContext, from: Bound<&str>) -> Vec<ExchangeInfo> {
        let table = self.metadata.mirror().table();
        let mut all: Vec<_> =
            table.routing().exchanges(from).map(|exchange| self.info(ctx, &table, exchange)).collect();
        drop(table);
        all.retain(|exchange| sees_exchange(ctx, &exchange.record.name));
        all
    }

    /// A page of the bindings whose two ends the caller may describe. Naming a generated queue as the destination is enough for that end.
    ///
    /// # Errors
    /// The subcode `UNKNOWN_EXCHANGE` for the source, an invalid limit or token, or the quorum is unavailable.
    pub fn list_bindings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: BindingQuery,
    ) -> BoxFuture<'a, Result<BindingPage, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let limit = match query.limit as usize {
                0 => DEFAULT_PAGE,
                limit @ 1..=MAX_PAGE => limit,
                limit => return Err(RequestError::invalid("limit", limit, &format!("0 to {MAX_PAGE}"))),
            };
            let after = decode_token(&query.page_token)?;
            let sources = match &query.source {
                Some(source) => vec![self.describe_exchange(ctx, source.as_str()).await?],
                None => {
                    self.metadata.refresh_metadata(ctx).await?;
                    let from = after
                        .as_ref()
                        .map_or(Bound::Unbounded, |after| Bound::Included(after.source.as_str()));
                    self.visible_exchanges(ctx, from)
                }
            };
            let knows_secret =
                query.destination.as_ref().is_some_and(|to| is_generated_queue_name(to.name()));
            let is_shown = |record: &BindingRecord| knows_secret || sees_binding(ctx, &record.binding);
            let (mut bindings, mut bytes): (Vec<BindingInfo>, usize) = (Vec::new(), 0);
            let mut last: Option<Arc<Binding>> = None;
            for source in sources.iter().filter(|source| source.bindings > 0) {
                let mut position = after.clone();
                loop {
                    let chunk =
                        self.chunk(&source.record.name, query.destination.as_ref(), position.as_deref());
                    let is_last = chunk.len() < CHUNK;
                    ctx.principal.charge_work(Work::Items(chunk.len()));
                    position = chunk.last().map(|record| record.binding.clone());
                    for record in chunk.into_iter().filter(is_shown) {
                        if let Some(last) =
                            last.as_ref().filter(|_| bindings.len() >= limit || bytes > PAGE_BYTES)
                        {
                            let next_page_token = encode_token(last)?;
                            return Ok(BindingPage { bindings, next_page_token });
                        }
                        bytes += record.binding.size();
                        last = Some(record.binding.clone());
                        bindings.push(self.binding_info(ctx, record));
                    }
                    if is_last {
                        break;
                    }
                    tokio::task::yield_now().await;
                }
            }
            Ok(BindingPage { bindings, next_page_token: Vec::new() })
        })
    }

    pub(super) fn chunk(
        &self,
        source: &ExchangeName,
        to: Option<&Destination>,
        after: Option<&Binding>,
    ) -> Vec<BindingRecord> {
        let table = self.metadata.mirror().table();
        let Some(exchange) = table.routing().exchange(source.as_str()) else { return Vec::new() };
        exchange.bindings(to, after).take(CHUNK).collect()
    }

    /// Where a message with these routing keys and headers would go now, and through which bindings. Nothing is published.
    ///
    /// # Errors
    /// The subcode `UNKNOWN_EXCHANGE`, too many or too long keys or headers, or the quorum is unavailable.
    pub fn explain_route<'a>(
        &'a self,
        ctx: &'a RequestContext,
        exchange: &'a str,
        keys: &'a [String],
        headers: &'a [Header],
    ) -> BoxFuture<'a, Result<Explanation, RequestError>> {
        Box::pin(async move {
            self.describe_exchange(ctx, exchange).await?;
            check_keys("keys", keys)?;
            RequestError::check_count("headers", headers.len(), 0, limits::MAX_HEADERS)?;
            let mut explanation =
                self.explain(exchange, keys, headers).ok_or_else(|| unknown_exchange(exchange))?;
            explanation.routes.retain(|route| sees_binding(ctx, &route.binding));
            explanation.visits.retain(|visit| sees_exchange(ctx, &visit.exchange));
            for visit in &mut explanation.visits {
                let visible = visit.matched.iter().filter(|binding| sees_binding(ctx, binding));
                visit.matched = visible.map(without_owner).collect();
            }
            for route in &mut explanation.routes {
                route.binding = without_owner(&route.binding);
            }
            Ok(explanation)
        })
    }

    fn explain(&self, exchange: &str, keys: &[String], headers: &[Header]) -> Option<Explanation> {
        let mut keys: Vec<&[u8]> = keys.iter().map(String::as_bytes).collect();
        if keys.is_empty() {
            keys.push(&[]);
        }
        let headers: Vec<_> = headers.iter().map(|h| (h.key.as_str(), h.value.as_deref())).collect();
        let table = self.metadata.mirror().table();
        let (exchange, envelope) =
            (table.routing().exchange(exchange)?, Envelope { keys: &keys, headers: &headers, body: &[] });
        Some(table.routing().explain_where(exchange, &envelope, &mut |hop| {
            self.catalog.check_route(&table, hop.into()).is_ok()
        }))
    }
}

/// A token is the last binding of its page. It does not reveal the binding's owner.
fn encode_token(last: &Binding) -> Result<Vec<u8>, RequestError> {
    let end = owner_in(&last.arguments).map(|_| owned_forms(last).end);
    postcard::to_vec(end.as_ref().unwrap_or(last))
        .map_err(|e| RequestError::internal("encode a page token", &e.to_string()))
}

fn decode_token(token: &[u8]) -> Result<Option<Arc<Binding>>, RequestError> {
    /// Far more than the largest binding.
    const MAX_TOKEN_BYTES: usize = 256 << 10;
    if token.is_empty() {
        return Ok(None);
    }
    let last =
        (token.len() <= MAX_TOKEN_BYTES).then(|| postcard::from_bytes::<Binding>(token).ok()).flatten();
    let malformed = || RequestError::invalid("page_token", "(malformed)", "the token of the previous page");
    last.map(|last| Some(Arc::new(last))).ok_or_else(malformed)
}
