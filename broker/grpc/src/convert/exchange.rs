//! Requests and responses of the Exchanges service.

use std::sync::Arc;

use bytes::Bytes;
use tidemill_broker_core::{
    RequestError,
    api::{
        Header, Record,
        exchanges::{
            Binding, BindingPage, BindingQuery, Destination, ExchangeConfig, ExchangeInfo, ExchangeName,
            ExchangeSpec, Explanation, PublishOutcome, PublishTarget, RoutedMessage, RoutingDone,
        },
    },
};
use tidemill_proto::{exchanges, v1};
use tidemill_types::{Claim, Subcode, Version, exchange::InvalidRouting};

use super::{control, count, error, optional, queue::millis};

/// The exchanges of one page, and the bindings of one explanation, take about this many bytes at most.
const RESPONSE_BYTES: usize = 2 << 20;

fn valid<T>(converted: Result<T, InvalidRouting>) -> Result<T, RequestError> {
    converted.map_err(|e| RequestError::invalid_because(e.field, "it is not valid", &e.allowed))
}

pub(crate) fn name(field: &'static str, text: &str) -> Result<ExchangeName, RequestError> {
    valid(exchanges::name(field, text))
}

pub(crate) fn config(message: Option<v1::ExchangeConfig>) -> Result<ExchangeConfig, RequestError> {
    valid(exchanges::config(message.unwrap_or_default()))
}

pub(crate) fn destination(message: Option<&v1::Destination>) -> Result<Destination, RequestError> {
    let message =
        message.ok_or_else(|| RequestError::missing("destination", "a queue, topic or exchange"))?;
    valid(exchanges::destination(message))
}

pub(crate) fn binding(message: Option<v1::Binding>) -> Result<Binding, RequestError> {
    valid(exchanges::binding(message.ok_or_else(|| RequestError::missing("binding", "a binding"))?))
}

pub(crate) fn claim(claim: v1::RoutingClaim) -> Claim {
    Claim { uid: claim.uid, owner: claim.owner }
}

pub(crate) fn headers(headers: Vec<v1::Header>) -> Vec<Header> {
    headers.into_iter().map(|h| Header { key: h.key, value: h.value }).collect()
}

pub(crate) fn spec(r: v1::ApplyExchangeRequest) -> Result<ExchangeSpec, RequestError> {
    Ok(ExchangeSpec {
        name: name("name", &r.name)?,
        config: config(r.config)?,
        claim: r.claim.map(claim),
        adoption: control::adoption(r.adoption)?,
        version: r.version.map(Version),
    })
}

pub(crate) fn query(r: v1::ListBindingsRequest) -> Result<BindingQuery, RequestError> {
    Ok(BindingQuery {
        source: optional(r.source).map(|source| name("source", &source)).transpose()?,
        destination: r.destination.as_ref().map(|to| destination(Some(to))).transpose()?,
        page_token: r.page_token,
        limit: r.limit,
    })
}

pub(crate) fn messages(r: v1::PublishToExchangeRequest) -> Result<Vec<RoutedMessage>, RequestError> {
    let target = PublishTarget::Exchange(name("exchange", &r.exchange)?.into());
    let mut all = Vec::with_capacity(r.messages.len());
    for (index, m) in r.messages.into_iter().enumerate() {
        let priority = u8::try_from(m.priority).map_err(|_| {
            RequestError::invalid(&format!("messages[{index}].priority"), m.priority, "0 to 255")
        })?;
        let key = optional(m.routing_key).map(Bytes::from);
        let record = Record { key, value: Some(m.body), headers: headers(m.headers), timestamp_ms: 0 };
        let ttl = optional(m.ttl_ms).map(millis);
        all.push(RoutedMessage {
            cc: m.cc,
            bcc: m.bcc,
            priority,
            ttl,
            ..RoutedMessage::new(target.clone(), record)
        });
    }
    Ok(all)
}

/// It never becomes a failed call: a client would retry that, and duplicate the copies that were stored.
pub(crate) fn published(outcomes: &[PublishOutcome]) -> v1::PublishToExchangeResponse {
    let result = |outcome: &PublishOutcome| match outcome {
        PublishOutcome::Confirmed => v1::RoutedResult { routed: true, ..v1::RoutedResult::default() },
        PublishOutcome::Unroutable => v1::RoutedResult::default(),
        PublishOutcome::Refused(e) => {
            let subcode = e.details().extra.iter().find(|(key, _)| key == Subcode::METADATA_KEY);
            let subcode = subcode.map(|(_, subcode)| subcode.clone()).unwrap_or_default();
            v1::RoutedResult { routed: false, error: Some(error::item(e)), subcode }
        }
    };
    v1::PublishToExchangeResponse {
        results: outcomes.iter().map(result).collect(),
        failed: count(outcomes.iter().filter(|o| matches!(o, PublishOutcome::Refused(_))).count()),
        unroutable: count(outcomes.iter().filter(|o| matches!(o, PublishOutcome::Unroutable)).count()),
    }
}

pub(crate) fn done(done: RoutingDone) -> v1::RoutingResponse {
    v1::RoutingResponse { changed: done != RoutingDone::Unchanged }
}

/// The page of `all`, which is in order of name, that follows `after`.
pub(crate) fn exchange_page(all: &[ExchangeInfo], after: &str) -> v1::ListExchangesResponse {
    let (mut page, mut bytes) = (v1::ListExchangesResponse::default(), 0);
    for info in all.iter().filter(|info| info.record.name.as_str() > after) {
        if bytes > RESPONSE_BYTES {
            page.more = true;
            break;
        }
        bytes += info.record.config.size();
        page.exchanges.push(info.into());
    }
    page
}

pub(crate) fn binding_page(page: BindingPage, claimed_only: bool) -> v1::ListBindingsResponse {
    let selected = page.bindings.iter().filter(|record| !claimed_only || record.claim.is_some());
    v1::ListBindingsResponse {
        bindings: selected.map(Into::into).collect(),
        next_page_token: page.next_page_token,
    }
}

pub(crate) fn explanation(explanation: &Explanation) -> v1::ExplainRouteResponse {
    let (mut response, mut bytes) = (v1::ExplainRouteResponse::default(), 0);
    let mut fitting = |binding: &Arc<Binding>| {
        bytes += binding.size();
        (bytes <= RESPONSE_BYTES).then(|| v1::Binding::from(&**binding))
    };
    for route in &explanation.routes {
        let Some(binding) = fitting(&route.binding) else { break };
        response.routes.push(v1::Route { binding: Some(binding), delay_ms: route.delay_ms });
    }
    for visit in &explanation.visits {
        response.steps.push(v1::RouteStep {
            exchange: visit.exchange.to_string(),
            matched: visit.matched.iter().map_while(&mut fitting).collect(),
            alternate: visit.alternate.as_ref().map(ToString::to_string).unwrap_or_default(),
        });
    }
    response.truncated = bytes > RESPONSE_BYTES;
    response
}
