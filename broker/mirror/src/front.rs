//! Starts and stops the loops of each mirror as this broker's work changes.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_core::{Broker, BrokerConfig, BrokerSlot, Front, SourceConfig, api::MirrorWork};
use tidemill_kafka_wire::MIRROR_CLIENT_PREFIX;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::{Timing, client::Source, copy, lead, metrics::Families, schemas, tools::Tools};

/// Copies for the cluster's mirrors from the broker's `mirror-sources`. It also runs without any, to report a missing source.
#[must_use]
pub fn front(config: &BrokerConfig) -> Front {
    front_with(config, Timing::default())
}

/// As [`front`], with other intervals.
#[must_use]
pub fn front_with(config: &BrokerConfig, timing: Timing) -> Front {
    let (member, sources) = (config.name.clone(), config.mirror_sources.clone());
    Front::new("mirrors", move |context| {
        let families = Families::register(&context.metrics, &member);
        async move {
            let serve = async {
                let broker = started(&context.slot).await;
                let tools = Tools::new(sources.clone(), broker.memory().clone(), timing);
                broker.mirrors().register_tools(Arc::new(tools));
                Loops { broker, sources, families, timing, running: BTreeMap::new() }.run().await;
            };
            context.tokens.stopping.run_until_cancelled(serve).await;
        }
    })
}

async fn started(slot: &BrokerSlot) -> Arc<Broker> {
    let mut changes = slot.changes();
    loop {
        if let Ok(broker) = slot.get() {
            return broker.clone();
        }
        // The slot holds the sender.
        let _closed = changes.changed().await;
    }
}

struct Loops {
    broker: Arc<Broker>,
    sources: Vec<SourceConfig>,
    families: Families,
    timing: Timing,
    running: BTreeMap<String, Running>,
}

/// The tasks of one mirror.
struct Running {
    source: Arc<Source>,
    work: watch::Sender<MirrorWork>,
    /// With the id of the cluster that it copies from.
    copier: Option<(String, AbortOnDropHandle<()>)>,
    leader: Option<AbortOnDropHandle<()>>,
    schemas: Option<AbortOnDropHandle<()>>,
}

fn spawn(task: BoxFuture<'static, ()>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(task))
}

impl Loops {
    async fn run(mut self) {
        let mut work = self.broker.mirrors().work();
        loop {
            let all = work.borrow_and_update().clone();
            let mut before = std::mem::take(&mut self.running);
            for work in all.as_slice() {
                let (name, source) = (&work.record.name, &work.record.spec.source);
                let known = before.remove(name).filter(|running| running.source.config.name == *source);
                let running = self.update(known.unwrap_or_else(|| self.prepare(work)), work);
                self.running.insert(name.clone(), running);
            }
            for name in before.into_keys() {
                self.families.remove(&name);
            }
            if work.changed().await.is_err() {
                return;
            }
        }
    }

    /// A source that is not configured has no addresses, and its loops report that.
    fn prepare(&self, work: &MirrorWork) -> Running {
        let name = &work.record.spec.source;
        let config = self.sources.iter().find(|source| source.name == *name).cloned();
        let source = Source::new(
            config.unwrap_or_else(|| SourceConfig { name: name.clone(), ..SourceConfig::default() }),
            format!("{MIRROR_CLIENT_PREFIX}{}", work.record.name),
            self.broker.memory().source_responses(),
        );
        Running {
            source: Arc::new(source),
            work: watch::Sender::new(work.clone()),
            copier: None,
            leader: None,
            schemas: None,
        }
    }

    fn update(
        &self,
        Running { source, work: sender, copier, leader, schemas }: Running,
        work: &MirrorWork,
    ) -> Running {
        if *sender.borrow() != *work {
            sender.send_replace(work.clone());
        }
        let cluster = work.record.source_cluster.as_ref().filter(|_| !work.partitions.is_empty());
        let copier = cluster.map(|cluster| {
            copier.filter(|(known, _)| known == cluster).unwrap_or_else(|| {
                let (metrics, receiver) = (self.families.of(&work.record.name), sender.subscribe());
                let task =
                    copy::run(&self.broker, source.clone(), cluster.clone(), receiver, metrics, self.timing);
                (cluster.clone(), spawn(task))
            })
        });
        let leader = work.led_topics.is_some().then(|| {
            leader.unwrap_or_else(|| {
                spawn(lead::run(
                    self.broker.mirrors().clone(),
                    source.clone(),
                    sender.subscribe(),
                    self.timing,
                ))
            })
        });
        let schemas = source.config.schema_registry.as_ref().filter(|_| leader.is_some()).map(|login| {
            let (mirrors, mirror) = (self.broker.mirrors().clone(), work.record.clone());
            schemas.unwrap_or_else(|| {
                spawn(schemas::run(
                    mirrors,
                    mirror,
                    login.clone(),
                    self.broker.memory().clone(),
                    self.timing.topics,
                ))
            })
        });
        Running { source, work: sender, copier, leader, schemas }
    }
}
