//! The metrics of exchanges, and of the messages that are routed through them.

use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExchangeMetrics {
    exchanges: Gauge,
    bindings: Gauge,
    pub(crate) confirmed: Counter,
    pub(crate) unroutable: Counter,
    pub(crate) refused: Counter,
    pub(crate) copies: Counter,
    pub(crate) dropped: Counter,
    pub(crate) blocked: Gauge,
    pub(crate) stopped: Gauge,
    pub(crate) dead_letters_unroutable: Counter,
    pub(crate) dead_letter_cycles: Counter,
}

impl ExchangeMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register("exchanges", "Exchanges in the cluster", self.exchanges.clone());
        r.register("bindings", "Bindings in the cluster", self.bindings.clone());
        for (name, help, counter) in [
            ("routed_confirmed", "Routed messages whose copies were all stored", &self.confirmed),
            ("routed_unroutable", "Routed messages that reached no queue or topic", &self.unroutable),
            ("routed_refused", "Routed messages of which a copy was refused or failed", &self.refused),
            ("routed_copies", "Copies of routed messages that were stored", &self.copies),
            (
                "routed_dropped",
                "Messages that were dropped on their way to a queue or topic without an error for their sender",
                &self.dropped,
            ),
            (
                "dead_letters_unroutable",
                "Dead letters that were dropped because no destination took them",
                &self.dead_letters_unroutable,
            ),
            (
                "dead_letter_cycles",
                "Copies of dead letters that were left out to end a cycle",
                &self.dead_letter_cycles,
            ),
        ] {
            r.register(name, help, counter.clone());
        }
        r.register(
            "routes_stopped",
            "Bindings, alternates and dead-letter routes that are stopped because their owner has lost access",
            self.stopped.clone(),
        );
        r.register(
            "publishers_blocked",
            "Publishers that wait for memory, disk space or a session",
            self.blocked.clone(),
        );
    }

    pub(crate) fn set_counts(&self, (exchanges, bindings): (usize, usize)) {
        self.exchanges.set(i64::try_from(exchanges).unwrap_or(i64::MAX));
        self.bindings.set(i64::try_from(bindings).unwrap_or(i64::MAX));
    }
}
