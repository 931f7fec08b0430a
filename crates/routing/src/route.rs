//! Follows a message from exchange to exchange.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use tidemill_types::exchange::{Binding, Destination, ExchangeConfig, ExchangeName, ExchangeRecord};

use crate::{Exchange, RoutingTable};

/// The setting of an exchange that decides what happens when a destination refuses a message. With `fail`, the default, the
/// publisher gets an error. With `skip`, only that destination misses the message.
pub const ON_REFUSAL: &str = "exchange.on.refusal";

/// Whether an exchange has [`ON_REFUSAL`] set to `skip`.
#[must_use]
pub fn skips_refusals(config: &ExchangeConfig) -> bool {
    config.settings.get(ON_REFUSAL) == Some("skip")
}

/// A way for a message to leave an exchange.
#[derive(Clone, Copy, Debug)]
pub enum Hop<'a> {
    /// A binding.
    Binding(&'a Binding),
    /// The alternate of this exchange.
    Alternate(&'a ExchangeRecord),
}

/// What exchanges see of a message.
#[derive(Clone, Copy, Debug, Default)]
pub struct Envelope<'a> {
    /// Its routing keys. A binding matches if it matches one of them.
    pub keys: &'a [&'a [u8]],
    /// Its headers, each with its name and value.
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
    /// Its body, which only a [`Pattern`](crate::Pattern) reads.
    pub body: &'a [u8],
}

/// A queue or topic that gets a copy of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The first matching binding that leads there. It has the destination, and the arguments for a front.
    pub binding: Arc<Binding>,
    /// The longest delay that the exchanges on the way there have given the message, or 0.
    pub delay_ms: u64,
    /// Whether the destination may miss the message, because an exchange on the way there [skips refusals](skips_refusals).
    pub is_optional: bool,
}

/// How a message is routed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The exchanges that see it, in order.
    pub visits: Vec<Visit>,
    /// Where it ends up.
    pub routes: Vec<Route>,
}

/// What one exchange does with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visit {
    /// The exchange.
    pub exchange: ExchangeName,
    /// All of its bindings that match.
    pub matched: Vec<Arc<Binding>>,
    /// Its alternate, if no binding matches and the alternate exists.
    pub alternate: Option<ExchangeName>,
}

/// A missing, negative or malformed value is no delay.
fn delay_ms(exchange: &Exchange, envelope: &Envelope<'_>) -> Option<u64> {
    let name = exchange.record.config.delay_header.as_deref()?;
    let value = envelope.headers.iter().rfind(|header| header.0 == name)?.1?;
    let text = std::str::from_utf8(value).ok()?;
    // Some clients have only floating-point numbers.
    text.split_once('.').map_or(text, |(whole, _)| whole).parse().ok()
}

impl RoutingTable {
    /// The destinations of a message that enters `exchange`. It visits each exchange once, and returns each destination once.
    #[must_use]
    pub fn route(&self, exchange: &Exchange, envelope: &Envelope<'_>) -> Vec<Route> {
        self.route_where(exchange, envelope, &mut |_| true)
    }

    /// [`Self::route`] as if the hops that `is_open` rejects did not exist.
    #[must_use]
    pub fn route_where(
        &self,
        exchange: &Exchange,
        envelope: &Envelope<'_>,
        is_open: &mut dyn FnMut(Hop<'_>) -> bool,
    ) -> Vec<Route> {
        self.follow(exchange, envelope, is_open, None)
    }

    /// [`Self::route`] with every step.
    #[must_use]
    pub fn explain(&self, exchange: &Exchange, envelope: &Envelope<'_>) -> Explanation {
        self.explain_where(exchange, envelope, &mut |_| true)
    }

    /// [`Self::route_where`] with every step.
    #[must_use]
    pub fn explain_where(
        &self,
        exchange: &Exchange,
        envelope: &Envelope<'_>,
        is_open: &mut dyn FnMut(Hop<'_>) -> bool,
    ) -> Explanation {
        let mut visits = Vec::new();
        let routes = self.follow(exchange, envelope, is_open, Some(&mut visits));
        Explanation { visits, routes }
    }

    fn follow<'a>(
        &'a self,
        first: &'a Exchange,
        envelope: &Envelope<'_>,
        is_open: &mut dyn FnMut(Hop<'_>) -> bool,
        mut visits: Option<&mut Vec<Visit>>,
    ) -> Vec<Route> {
        let (mut routes, mut waiting) = (Vec::new(), VecDeque::new());
        // It stays empty, and allocates nothing, unless the message reaches a second exchange.
        let mut visited: BTreeSet<&ExchangeName> = BTreeSet::new();
        let mut current = Some((first, 0, false));
        while let Some((exchange, earlier_ms, was_optional)) = current {
            let delay_ms = delay_ms(exchange, envelope).unwrap_or(0).max(earlier_ms);
            let is_optional = was_optional || skips_refusals(&exchange.record.config);
            let matched = exchange.matches(envelope, &mut |binding| is_open(Hop::Binding(binding)));
            let alternate = matched.is_empty().then(|| self.effective(exchange)).and_then(|record| {
                let name = record.config.alternate.as_ref()?;
                (self.exchange(name.as_str()).is_some() && is_open(Hop::Alternate(record))).then_some(name)
            });
            let mut onward: Vec<&ExchangeName> = alternate.into_iter().collect();
            for &binding in &matched {
                match &binding.destination {
                    Destination::Exchange(name) => onward.push(name),
                    Destination::Queue(_) | Destination::Topic(_) => {
                        routes.push(Route { binding: binding.clone(), delay_ms, is_optional });
                    }
                }
            }
            for name in onward {
                if *name != first.record.name && visited.insert(name) {
                    waiting.extend(self.exchange(name.as_str()).map(|next| (next, delay_ms, is_optional)));
                }
            }
            if let Some(visits) = visits.as_mut() {
                let (matched, alternate) = (matched.into_iter().cloned().collect(), alternate.cloned());
                visits.push(Visit { exchange: exchange.record.name.clone(), matched, alternate });
            }
            current = waiting.pop_front();
        }
        // The bindings of one exchange are in order of destination already. The sort is stable, so the first route stays.
        if !visited.is_empty() {
            routes.sort_by(|a, b| a.binding.destination.cmp(&b.binding.destination));
        }
        routes.dedup_by(|later, first| {
            let is_same = later.binding.destination == first.binding.destination;
            first.is_optional &= !is_same || later.is_optional;
            is_same
        });
        routes
    }
}
