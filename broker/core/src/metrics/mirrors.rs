//! The lag of this broker's partitions of mirror topics, and the state of the mirrors that it leads.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

type Labels = Vec<(&'static str, String)>;
type Values = BTreeMap<Labels, f64>;

/// What this broker knows about one mirror.
#[derive(Default)]
pub(crate) struct MirrorFigures {
    pub(crate) mirror: String,
    /// By topic, the largest lag and the sum of the lags in offsets.
    pub(crate) lags: BTreeMap<String, (Duration, u64)>,
    pub(crate) max_lag: Duration,
    /// The number of topics in each state. Only the leader has this and the following figures.
    pub(crate) states: BTreeMap<&'static str, u32>,
    pub(crate) lost_offsets: u64,
    pub(crate) reachable: Option<bool>,
}

/// Gauges that are replaced as a whole.
#[derive(Clone, Debug, Default)]
struct Series {
    family: Family<Labels, Gauge<f64, AtomicU64>>,
    shown: Arc<Mutex<Values>>,
}

impl Series {
    fn replace(&self, values: Values) {
        let mut shown = self.shown.lock();
        if *shown == values {
            return;
        }
        for labels in shown.keys().filter(|labels| !values.contains_key(*labels)) {
            self.family.remove(labels);
        }
        for (labels, value) in &values {
            self.family.get_or_create(labels).set(*value);
        }
        *shown = values;
    }
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct MirrorMetrics {
    /// In the order of [`GAUGES`].
    gauges: [Series; 6],
    pub(crate) records: Counter,
    pub(crate) bytes: Counter,
}

const GAUGES: [(&str, &str); 6] = [
    ("mirror_lag_seconds", "The largest lag among this broker's partitions of a mirror topic"),
    ("mirror_lag_offsets", "Offsets that the source has beyond this broker's partitions of a mirror topic"),
    ("mirror_max_lag_seconds", "The lag that a mirror allows"),
    ("mirror_topics", "Topics of a mirror that this broker leads, by state"),
    ("mirror_lost_offsets", "Offsets of a mirror's topics whose records the source deleted, lost or redrove"),
    ("mirror_source_reachable", "1 if the source of a mirror that this broker leads responds"),
];

impl MirrorMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        for ((name, help), series) in GAUGES.into_iter().zip(&self.gauges) {
            r.register(name, help, series.family.clone());
        }
        r.register("mirror_records", "Records that mirrors have copied", self.records.clone());
        r.register("mirror_bytes", "Bytes that mirrors have copied", self.bytes.clone());
    }

    /// Replaces all gauges. The topics beyond `max_series` share one series with an empty name, so no lag is hidden.
    pub(crate) fn replace(&self, all: &[MirrorFigures], max_series: usize) {
        let mut values: [Values; 6] = Default::default();
        let [seconds, offsets, max_lag, topics, lost, reachable] = &mut values;
        for figures in all {
            let mirror = || ("mirror", figures.mirror.clone());
            for (topic, (lag, behind)) in &figures.lags {
                let topic = if 2 * seconds.len() < max_series { topic.clone() } else { String::new() };
                let labels = vec![mirror(), ("topic", topic)];
                *offsets.entry(labels.clone()).or_default() += *behind as f64;
                let largest = seconds.entry(labels).or_default();
                *largest = lag.as_secs_f64().max(*largest);
            }
            max_lag.insert(vec![mirror()], figures.max_lag.as_secs_f64());
            for (state, count) in &figures.states {
                topics.insert(vec![mirror(), ("state", (*state).to_owned())], f64::from(*count));
            }
            if !figures.states.is_empty() {
                lost.insert(vec![mirror()], figures.lost_offsets as f64);
            }
            reachable.extend(figures.reachable.map(|is| (vec![mirror()], f64::from(u8::from(is)))));
        }
        for (series, values) in self.gauges.iter().zip(values) {
            series.replace(values);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_gauge_is_set_while_no_value_changes() {
        let series = Series::default();
        let replace = |value| {
            series.family.clear();
            series.replace(Values::from([(Labels::new(), value)]));
            series.family.remove(&Labels::new())
        };
        assert_eq!([1.0, 1.0, 2.0].map(replace), [true, false, true]);
    }
}
