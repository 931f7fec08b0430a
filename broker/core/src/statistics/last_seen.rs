//! When each other broker last had a session. One that has stopped since is missing from the figures of that time.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_base::api::MissingBroker;
use tokio::time::Instant;

use super::history::{INTERVAL, MAX_SAMPLES};

#[derive(Default)]
pub(super) struct LastSeen(BTreeMap<String, Instant>);

impl LastSeen {
    /// Records the brokers that have a session, and forgets those that stopped before the history begins.
    pub(super) fn record(&mut self, live: impl Iterator<Item = String>, now: Instant) {
        self.0.extend(live.map(|name| (name, now)));
        self.0.retain(|_, seen| (now - *seen).as_secs() / INTERVAL.as_secs() <= MAX_SAMPLES as u64);
    }

    /// The brokers that were not asked for their figures, but had a session during the last `span`.
    pub(super) fn departed(&self, asked: &[&String], span: Duration, now: Instant) -> Vec<MissingBroker> {
        let gone = self.0.iter().filter(|(name, seen)| now - **seen < span && !asked.contains(name));
        gone.map(|(name, _)| MissingBroker { name: name.clone(), reason: "it has stopped".to_owned() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_without_a_session_is_missing_while_its_traffic_is_recent() {
        let (start, mut last_seen) = (Instant::now(), LastSeen::default());
        let [gone, live] = ["gone", "live"].map(str::to_owned);
        last_seen.record([gone.clone(), live.clone()].into_iter(), start);
        let missing = |after: Duration| last_seen.departed(&[&live], 2 * INTERVAL, start + after);
        assert_eq!(missing(INTERVAL).iter().map(|broker| &broker.name).collect::<Vec<_>>(), [&gone]);
        assert!(missing(2 * INTERVAL).is_empty());
    }
}
