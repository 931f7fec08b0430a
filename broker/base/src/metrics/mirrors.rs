//! The lag of this broker's partitions of mirror topics, and the state of the mirrors that it leads.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use prometheus_client::{
    collector::Collector,
    encoding::DescriptorEncoder,
    metrics::{MetricType, counter::Counter},
    registry::Registry,
};

type Values = BTreeMap<Vec<(&'static str, String)>, f64>;

/// Computes the gauges when the metrics are scraped, so that no mirror is visited in between.
pub trait MirrorGauges: Send + Sync {
    /// The current figures of each mirror.
    fn figures(&self) -> Vec<MirrorFigures>;

    /// The topics beyond this many series share one with an empty name, so no lag is hidden.
    fn max_series(&self) -> usize;
}

/// What this broker knows about one mirror.
#[derive(Default)]
pub struct MirrorFigures {
    /// The mirror's name.
    pub mirror: String,
    /// By topic, the largest lag and the sum of the lags in offsets.
    pub lags: BTreeMap<String, (Duration, u64)>,
    /// The lag that the mirror allows.
    pub max_lag: Duration,
    /// The number of topics in each state. Only the leader has this and the following figures.
    pub states: BTreeMap<&'static str, u32>,
    /// The offsets whose records the source deleted, lost or redrove.
    pub lost_offsets: u64,
    /// Whether the source responds.
    pub reachable: Option<bool>,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct MirrorMetrics {
    /// Set when the broker has started.
    pub gauges: Arc<OnceLock<Weak<dyn MirrorGauges>>>,
    /// The records that mirrors have copied.
    pub records: Counter,
    /// The bytes that mirrors have copied.
    pub bytes: Counter,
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
        r.register("mirror_records", "Records that mirrors have copied", self.records.clone());
        r.register("mirror_bytes", "Bytes that mirrors have copied", self.bytes.clone());
        r.register_collector(Box::new(self.clone()));
    }
}

impl Collector for MirrorMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(gauges) = self.gauges.get().and_then(Weak::upgrade) else { return Ok(()) };
        let all = GAUGES.into_iter().zip(values(&gauges.figures(), gauges.max_series()));
        for ((name, help), values) in all.filter(|(_, values)| !values.is_empty()) {
            let help = format!("{help}.");
            let mut family = encoder.encode_descriptor(name, &help, None, MetricType::Gauge)?;
            for (labels, value) in &values {
                family.encode_family(labels)?.encode_gauge(value)?;
            }
        }
        Ok(())
    }
}

/// In the order of [`GAUGES`].
fn values(all: &[MirrorFigures], max_series: usize) -> [Values; 6] {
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
    values
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// The lags of one mirror's topics, in seconds.
    impl MirrorGauges for Mutex<Vec<(&str, u64)>> {
        fn figures(&self) -> Vec<MirrorFigures> {
            let lag = |&(topic, seconds): &(&str, u64)| (topic.to_owned(), (Duration::from_secs(seconds), 1));
            let lags = self.lock().iter().map(lag).collect();
            vec![MirrorFigures { mirror: "m".to_owned(), lags, ..MirrorFigures::default() }]
        }

        fn max_series(&self) -> usize {
            2
        }
    }

    #[test]
    fn each_scrape_shows_the_current_topics_and_hides_no_lag() {
        let lags = Arc::new(Mutex::new(vec![("a", 1_u64), ("b", 7), ("c", 3)]));
        let gauges: Arc<dyn MirrorGauges> = lags.clone();
        let metrics = MirrorMetrics::default();
        metrics.gauges.set(Arc::downgrade(&gauges)).unwrap();
        let registry = tidemill_runtime::Metrics::new();
        registry.register("broker", &[], |r| metrics.fill(r));
        let page = registry.encode();
        assert!(page.contains(r#"mirror_lag_seconds{mirror="m",topic="a"} 1.0"#), "{page}");
        assert!(page.contains(r#"mirror_lag_seconds{mirror="m",topic=""} 7.0"#), "{page}");
        lags.lock().clear();
        assert!(!registry.encode().contains("mirror_lag_seconds"));
    }
}
