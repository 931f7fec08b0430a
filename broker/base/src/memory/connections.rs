//! The connections of all listeners, for the warnings about their limits.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tidemill_types::usage::Usage;

/// The open connections and the limit of each listener, by its name.
#[derive(Debug, Default)]
pub struct ConnectionCounts(Mutex<BTreeMap<&'static str, (Gauge, usize)>>);

impl ConnectionCounts {
    pub fn add(&self, listener: &'static str, open: Gauge, limit: usize) {
        self.0.lock().insert(listener, (open, limit));
    }

    /// The listeners that are near their limit.
    pub fn near_limit(&self) -> Vec<(&'static str, Usage)> {
        let mut found = Vec::new();
        for (name, (open, limit)) in &*self.0.lock() {
            let usage = Usage::count("connections", u64::try_from(open.get()).unwrap_or(0), *limit as u64);
            if usage.is_near_limit() {
                found.push((*name, usage));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_named_while_it_is_near_its_limit() {
        let (counts, open) = (ConnectionCounts::default(), <Gauge>::default());
        counts.add("amqp", Gauge::default(), 10);
        counts.add("kafka", open.clone(), 10);
        open.set(8);
        assert_eq!(counts.near_limit(), [("kafka", Usage::count("connections", 8, 10))]);
        open.set(7);
        assert!(counts.near_limit().is_empty());
    }
}
