//! How many objects wait for an answer, counted at each scrape.

use std::{fmt, sync::Arc};

use kube::{Resource, runtime::reflector::Store};
use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

type Count = Box<dyn Fn() -> usize + Send + Sync>;

/// Objects of each kind whose spec is newer than what their status judges: changed, and no pass has answered yet.
#[derive(Clone, Default)]
pub struct Queues(Arc<Mutex<Vec<(&'static str, Count)>>>);

impl Queues {
    /// Counts the objects of this store from now on. `judged` is the generation that an object's status judges.
    pub fn watch<K>(&self, kind: &'static str, objects: Store<K>, judged: fn(&K) -> Option<i64>)
    where
        K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
    {
        let waiting = move || objects.state().iter().filter(|o| o.meta().generation != judged(o)).count();
        let mut all = self.0.lock();
        all.retain(|(known, _)| *known != kind);
        all.push((kind, Box::new(waiting)));
    }
}

impl fmt::Debug for Queues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.lock().iter().map(|(kind, _)| kind)).finish()
    }
}

impl Collector for Queues {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let all = self.0.lock();
        if all.is_empty() {
            return Ok(());
        }
        let help = "Objects whose latest generation has not been reconciled";
        let mut metric = encoder.encode_descriptor("queue_depth", help, None, MetricType::Gauge)?;
        for (kind, waiting) in all.iter() {
            let depth = ConstGauge::new(u64::try_from(waiting()).unwrap_or(u64::MAX));
            let labels = [("kind", *kind)];
            depth.encode(metric.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher::Event};
    use serde_json::json;
    use tidemill_crd::{Topic, topic::TopicStatus};

    use super::*;

    #[test]
    fn objects_with_an_answer_do_not_count() {
        let (store, mut writer) = reflector::store::<Topic>();
        let metrics = tidemill_runtime::Metrics::new();
        let queues = Queues::default();
        metrics.register("operator", &[], {
            let queues = queues.clone();
            move |r| r.register_collector(Box::new(queues))
        });
        queues.watch("topic", store, |t| t.status.as_ref()?.observed_generation);
        let spec: tidemill_crd::TopicSpec =
            serde_json::from_value(json!({ "clusterRef": { "name": "c" } })).unwrap();
        for (name, judged) in [("new", None), ("changed", Some(1)), ("answered", Some(2))] {
            let mut topic = Topic::new(name, spec.clone());
            topic.metadata.namespace = Some("n".to_owned());
            topic.metadata.generation = Some(2);
            topic.status =
                judged.map(|g| TopicStatus { observed_generation: Some(g), ..TopicStatus::default() });
            writer.apply_watcher_event(&Event::Apply(topic));
        }
        let page = metrics.encode();
        assert!(page.contains("tidemill_operator_queue_depth{kind=\"topic\"} 2\n"), "{page}");
    }
}
