//! The metrics of exchanges, and of the messages that are routed through them.

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

use super::declare::declare_metrics;

declare_metrics! {
    /// The metrics. Clones share the values.
    pub struct ExchangeMetrics {
        exchanges: Gauge => "exchanges", "Exchanges in the cluster";
        bindings: Gauge => "bindings", "Bindings in the cluster";
        pub confirmed: Counter => "routed_confirmed", "Routed messages whose copies were all stored";
        pub unroutable: Counter => "routed_unroutable",
            "Routed messages that reached no queue or topic";
        pub refused: Counter => "routed_refused",
            "Routed messages of which a copy was refused or failed";
        pub copies: Counter => "routed_copies", "Copies of routed messages that were stored";
        pub dropped: Counter => "routed_dropped",
            "Messages that were dropped on their way to a queue or topic without an error for their sender";
        pub dead_letters_unroutable: Counter => "dead_letters_unroutable",
            "Dead letters that were dropped because no destination took them";
        pub dead_letter_cycles: Counter => "dead_letter_cycles",
            "Copies of dead letters that were left out to end a cycle";
        pub stopped: Gauge => "routes_stopped",
            "Bindings, alternates and dead-letter routes that are stopped because their owner has lost access";
        pub blocked: Gauge => "publishers_blocked",
            "Publishers that wait for memory, disk space or a session";
    }
}

impl ExchangeMetrics {
    /// Sets the numbers of exchanges and of bindings.
    pub fn set_counts(&self, (exchanges, bindings): (usize, usize)) {
        self.exchanges.set(i64::try_from(exchanges).unwrap_or(i64::MAX));
        self.bindings.set(i64::try_from(bindings).unwrap_or(i64::MAX));
    }
}
