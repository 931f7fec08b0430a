//! Startup, sessions with the quorum, and shutdown.

use std::{
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::Access,
    api::schemas::SchemaParser,
    availability::{self, State},
    config::{AuthMode, BrokerConfig, ConfigError},
    memory::Memory,
    metrics::BrokerMetrics,
    node::Node,
    ownership::{
        Ownership,
        manager::{self, Ended},
    },
    peers::Peers,
    quorum::{CurrentSession, QuorumAccess},
    stop::StopTokens,
};
use tidemill_broker_topics::groups;
use tidemill_ledger::{LedgerClient, LedgerConfig};
use tidemill_meta_client::{MetaClient, MetaClientConfig, MetaError, RenewalReport, Session, check_floor};
use tidemill_partition_log::{LogContext, PartitionLogConfig};
use tidemill_runtime::{
    Clock, Health, Metrics, Supervisor,
    background::Background,
    net::tls::{Mode, ServerTls},
};
use tidemill_types::{
    ClusterId, Endpoint, Incarnation, MemberRole, Revision,
    generation::Served,
    meta::{Answer, ClientAccess, MemberSpec, Query},
};
use uuid::Uuid;

use crate::{
    broker::{Broker, BrokerSlot},
    bucket::{self, Bucket, open::OpenError},
};

/// Delay between attempts to reach the quorum.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Delay between attempts to restore from a bucket.
const RESTORE_DELAY: Duration = Duration::from_secs(1);
/// Time allowed for closing the session, and then again for requests in progress to finish.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of one request to the quorum. It is short, so that the health endpoint soon names the reason.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The servers in front of the core, as its lifecycle sees them.
pub trait Frontend: Send + Sync + 'static {
    /// Reports to clients' health checks whether the broker serves.
    fn set_serving(&self, serving: bool) -> BoxFuture<'_, ()>;

    /// Resolves when the servers have finished after [`StopTokens::close_server`].
    fn closed(&self) -> BoxFuture<'_, ()>;
}

/// Finds the quorum, creates the [`Broker`], keeps a session open and owns partitions until it is stopped.
pub struct Lifecycle {
    config: BrokerConfig,
    clock: Arc<dyn Clock>,
    endpoint: Endpoint,
    tasks: Supervisor,
    background: Background,
    metrics: BrokerMetrics,
    peers: Arc<dyn Peers>,
    parser: &'static dyn SchemaParser,
    slot: BrokerSlot,
    tokens: StopTokens,
}

impl Lifecycle {
    /// Prepares a broker whose gRPC server is `bound` to an address. Its tasks run under `tasks`, which it stops at its end.
    ///
    /// # Errors
    /// The `auth` keys cannot work.
    pub fn new(
        config: BrokerConfig,
        bound: SocketAddr,
        clock: Arc<dyn Clock>,
        peers: Arc<dyn Peers>,
        parser: &'static dyn SchemaParser,
        tasks: Supervisor,
    ) -> Result<Self, ConfigError> {
        let tokens = StopTokens::default();
        let metrics = BrokerMetrics::default();
        let slot = BrokerSlot::new(
            Access::new(&config, &metrics.access)?,
            Memory::new(&config),
            tokens.stopping.clone(),
        );
        let endpoint = config.endpoint(bound);
        let background = Background::new(clock.clone(), tasks.token().clone());
        Ok(Self { config, clock, endpoint, tasks, background, metrics, peers, parser, slot, tokens })
    }

    /// Where fronts find the broker.
    #[must_use]
    pub fn slot(&self) -> BrokerSlot {
        self.slot.clone()
    }

    /// The stages of its shutdown.
    #[must_use]
    pub fn tokens(&self) -> StopTokens {
        self.tokens.clone()
    }

    /// Registers the metrics and reports "not ready" at once. The future runs until the broker is drained, or until its
    /// supervisor stops it without a handover.
    pub fn start<F: Frontend>(self, front: F, metrics: &Metrics) -> impl Future<Output = ()> + Send + use<F> {
        self.metrics.register(metrics, &self.config.name, self.slot.memory(), &self.background);
        tidemill_broker_base::metrics::certificates::watch(&self.config, metrics);
        self.waits_for("quorum", "the metadata quorum has not responded yet");
        self.waits_for("session", "no session with the metadata quorum yet");
        async move {
            tokio::select! {
                () = self.tasks.token().cancelled() => {}
                () = self.serve(&front) => {}
            }
            self.tokens.stopping.cancel();
            if let Some(broker) = self.slot.peek() {
                broker.ownership().owned().abandon_all();
            }
            front.set_serving(false).await;
            self.tokens.close_server.cancel();
            self.tasks.stop().await;
            for what in ["quorum", "session", "network", "drain"] {
                self.tasks.health().has(&self.key(what));
            }
            self.tokens.stopped.cancel();
        }
    }

    fn key(&self, what: &str) -> String {
        format!("{}/{what}", self.config.name)
    }

    fn waits_for(&self, what: &str, why: &str) {
        self.tasks.health().waits_for(&self.key(what), why);
    }

    async fn serve(&self, front: &impl Frontend) {
        let drain = &self.tokens.drain;
        let broker = tokio::select! {
            broker = self.find_quorum() => broker,
            () = drain.cancelled() => return,
        };
        self.peers.set_cluster(broker.node().cluster_id());
        // The configuration was checked before the start.
        if let Some(addresses) = self.config.listener_addresses().ok().filter(|all| !all.is_empty()) {
            self.tasks.spawn_until_stop(
                "listener addresses",
                tidemill_broker_base::listeners::advertise(broker.listeners().clone(), addresses),
            );
        }
        if self.config.auth != AuthMode::Off {
            self.tasks.spawn_until_stop(
                "users",
                self.slot.access().clone().run(broker.metadata().client().clone(), self.background.clone()),
            );
        }
        self.slot.set(broker.clone());
        self.tasks.spawn_until_stop(
            "new brokers",
            tidemill_broker_base::metadata::arrivals::follow(
                broker.metadata().clone(),
                self.slot.newest_broker().clone(),
            ),
        );
        let parts = broker.clone();
        self.tasks.spawn_until_stop("tables", async move {
            tokio::join!(parts.tenants().follow(), parts.mirrors().follow());
        });
        if self.config.schema_registry_listen.is_some() {
            self.tasks
                .spawn_until_stop("schemas", tidemill_broker_base::schemas::run(broker.schemas().clone()));
        }
        self.tasks.spawn_until_stop("consumer groups", groups::host::run(broker.groups().clone()));
        self.tasks.spawn_until_stop(
            "transactions",
            tidemill_broker_topics::transactions::run(broker.transactions().clone()),
        );
        self.tasks.spawn_until_stop(
            "queues",
            tidemill_broker_queues::host::run(broker.node().clone(), broker.queues().clone()),
        );
        self.tasks.spawn_until_stop("tenants", tidemill_broker_base::tenants::run(broker.tenants().clone()));
        self.tasks.spawn_until_stop("exchanges", crate::exchanges::run(broker.exchanges().clone()));
        self.tasks.spawn_until_stop("policies", crate::policies::run(broker.policies().clone()));
        self.tasks.spawn_until_stop("state of mirrors", crate::mirrors::run(broker.mirrors().clone()));
        self.tasks.spawn_until_stop("lag of consumer groups", groups::lag::watch(broker.groups().clone()));
        let (node, logs) = (broker.node().clone(), broker.ownership().logs().clone());
        self.tasks.spawn_until_stop("rebuild", crate::rebuild::run(node, broker.metadata().clone(), logs));
        self.tasks.spawn_until_stop("bucket", bucket::monitor::run(broker.offload().clone()));
        self.tasks.spawn_until_stop("bucket cleaner", bucket::cleaner::run(broker.offload().clone()));
        self.tasks
            .spawn_until_stop("restored offsets", bucket::restore::store_offsets(broker.recovery().clone()));
        self.tasks
            .spawn_until_stop("recovery points", bucket::recovery::schedule::run(broker.recovery().clone()));
        self.tasks.spawn_until_stop("diagnostics", crate::health::run(broker.diagnostics().clone()));
        self.tasks.spawn_until_stop("statistics", crate::statistics::run(broker.statistics().clone()));
        self.tasks.spawn_until_stop(
            "single replicas",
            tidemill_broker_base::metadata::single_replicas::run(broker.metadata().clone()),
        );
        self.tasks.spawn_until_stop(
            "retention floors",
            tidemill_broker_base::metadata::retention_floors::run(broker.metadata().clone()),
        );
        self.tasks.spawn_until_stop(
            "growth marks",
            tidemill_broker_base::ownership::marks::run(broker.ownership().clone()),
        );
        self.tasks.spawn_until_stop("cleanup", crate::cleanup::run(broker.clone()));
        self.tasks.spawn_until_stop("availability", availability::run(broker.availability().clone()));
        let (health, key) = (self.tasks.health().clone(), self.key("network"));
        self.tasks
            .spawn_until_stop("readiness", report_readiness(broker.clone(), self.slot.clone(), health, key));
        self.tasks.health().has(&self.key("quorum"));
        let incarnation = Incarnation(Uuid::new_v4().as_u64_pair().1 | 1);
        while !drain.is_cancelled() {
            let session = tokio::select! {
                session = self.open_session(&broker, incarnation) => session,
                () = drain.cancelled() => break,
            };
            self.tasks.health().has(&self.key("session"));
            self.slot.note_change();
            front.set_serving(true).await;
            tracing::info!(member = %broker.node().member(), name = self.config.name, session = %session.id(), "the broker is serving");
            let ended = self.own(&broker, &session, front).await;
            match ended {
                Ended::SessionLost => {
                    self.metrics.sessions_lost.inc();
                    self.waits_for("session", "the session with the metadata quorum expired");
                    front.set_serving(false).await;
                }
                Ended::Drained => {
                    // What was not handed over in time is free at once instead of after the TTL.
                    if let Ok(Err(error)) | Err(error) = tokio::time::timeout(CLOSE_TIMEOUT, session.close())
                        .await
                        .map_err(|_| MetaError::Unavailable { why: "timed out".into() })
                    {
                        tracing::warn!(%error, "cannot close the session; it will expire");
                    }
                    break;
                }
            }
        }
        self.close_servers(&broker, front).await;
    }

    /// Owns partitions until the end of the session; reports a drain immediately.
    async fn own(&self, broker: &Arc<Broker>, session: &Session, front: &impl Frontend) -> Ended {
        let owning = manager::run(broker.ownership(), session, &self.tokens.drain);
        tokio::pin!(owning);
        tokio::select! {
            ended = &mut owning => return ended,
            () = report_serving(broker, front) => {}
            () = self.tokens.drain.cancelled() => {}
        }
        self.waits_for("drain", "the broker is handing its partitions over");
        front.set_serving(false).await;
        owning.await
    }

    async fn close_servers(&self, broker: &Broker, front: &impl Frontend) {
        // First, so that the consumers open their next streams on other brokers.
        self.tokens.close_server.cancel();
        broker.messages().end_streams().await;
        self.tokens.stopping.cancel();
        if tokio::time::timeout(CLOSE_TIMEOUT, front.closed()).await.is_err() {
            tracing::info!("closing connections that are still open");
        }
    }

    /// Waits until a quorum with a cluster id and a supported feature level answers, then builds all that rests on it.
    async fn find_quorum(&self) -> Arc<Broker> {
        let mut config = MetaClientConfig::new(self.config.meta.clone());
        config.give_up_after = QUORUM_TIMEOUT;
        config.clock = self.clock.clone();
        config.time_settle = Duration::from_millis(self.config.time_settle_ms);
        let client = MetaClient::connect(config, &self.tasks);
        let cluster = loop {
            match client.read(&Query::Cluster).await {
                Ok((Answer::Cluster(info), _)) => match info.cluster {
                    Some(cluster) => match check_floor(info.feature_level, &self.config.meta) {
                        Ok(()) => break cluster,
                        Err(too_low) => self.waits_for("quorum", &too_low.to_string()),
                    },
                    None => self.waits_for("quorum", "the cluster is not initialised"),
                },
                Ok(_) => self.waits_for("quorum", "unexpected response from the metadata quorum"),
                Err(e @ MetaError::Unavailable { .. }) if ServerTls::internal_mode() == Mode::Off => {
                    self.waits_for("quorum", &format!("{e}; if it requires TLS, add --tls-dir"));
                }
                Err(e) => self.waits_for("quorum", &e.to_string()),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        };
        while let Err(error) = client.join_newest(&Served::default()).await {
            self.waits_for("quorum", &error.to_string());
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let (joined, tasks) = (client.clone(), self.tasks.clone());
        self.tasks.spawn_until_stop("restores", async move {
            joined.superseded().await;
            tasks.fatal("the metadata quorum was restored; restart this broker to join that quorum");
        });
        // A restore keeps a choice that was stored before it, and otherwise closes the cluster.
        self.await_admission(&client).await;
        let bucket = self.open_bucket(&client, cluster).await;
        if self.await_admission(&client).await == ClientAccess::Unrecorded {
            let choice = self.slot.access().clone().await_choice(client.clone(), self.background.clone());
            self.tasks.spawn_until_stop("client access", choice);
        }
        let mirror = client.view();
        mirror.at_least(Revision(0)).await;
        let broker = self.build(client, cluster, bucket);
        let metadata = broker.metadata();
        while let Err(error) = metadata.read_restore_time().await.and(metadata.read_level().await) {
            self.waits_for("quorum", &error.to_string());
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.tasks.spawn_until_stop("feature level", metadata.clone().follow_level());
        broker
    }

    /// Waits while this broker would open a cluster that requires credentials.
    async fn await_admission(&self, client: &MetaClient) -> ClientAccess {
        loop {
            match self.slot.access().admit(client).await {
                Ok(access) => return access,
                Err(error) => self.waits_for("quorum", &error.to_string()),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Retries until the bucket is open. A wrong configuration ends the process.
    async fn open_bucket(&self, client: &MetaClient, cluster: ClusterId) -> Option<Bucket> {
        loop {
            match bucket::open::open(&self.config, self.slot.memory(), client, cluster).await {
                Ok(bucket) => return bucket,
                Err(OpenError::Retry(why)) => {
                    tracing::warn!(error = why, "cannot open or restore the cluster's data yet; retrying");
                    self.waits_for("quorum", &why);
                }
                Err(OpenError::Fatal(why)) => self.tasks.fatal(&why),
            }
            tokio::time::sleep(RESTORE_DELAY).await;
        }
    }

    fn build(&self, client: MetaClient, cluster: ClusterId, bucket: Option<Bucket>) -> Arc<Broker> {
        let config = self.config.clone();
        let clock = client.clock();
        let access = QuorumAccess::start(&client, &self.tasks);
        let mut ledgers = ledger_config(&config, cluster, &self.metrics);
        ledgers.max_backlog = self.slot.memory().fit_bookie_backlog(0);
        let ledgers = LedgerClient::new(access.clone(), ledgers);
        let session = Arc::new(CurrentSession(client.clone()));
        let (log_config, memory) = (log_config(&config), self.slot.memory().clone());
        let tier = bucket.as_ref().map(|bucket| bucket.for_logs(&config));
        let logs = LogContext::with_memory(
            ledgers,
            access,
            clock.clone(),
            session,
            log_config,
            tier,
            memory.for_logs(),
        );
        let stopping = self.tokens.stopping.clone();
        let background = self.background.clone();
        let node = Node::new(config, cluster, clock, self.metrics.clone(), memory, stopping, background);
        let (access, peers) = (self.slot.access().clone(), self.peers.clone());
        Arc::new(Broker::assemble(node, access, client, logs, peers, self.parser, bucket))
    }

    /// Opens a session, retrying. The member of an earlier process may have to expire first.
    async fn open_session(&self, broker: &Broker, incarnation: Incarnation) -> Session {
        loop {
            let spec = MemberSpec {
                cluster: Some(broker.node().cluster_id()),
                id: broker.node().member(),
                role: MemberRole::Broker,
                name: self.config.name.clone(),
                incarnation,
                endpoint: self.endpoint.clone(),
                zone: self.config.zone.clone(),
                free_bytes: 0,
                read_only: false,
            };
            match broker.metadata().client().open_session(spec, report(broker.ownership())).await {
                Ok(session) => return session,
                Err(error) => {
                    tracing::warn!(%error, name = self.config.name, "cannot open a session with the metadata quorum; retrying");
                    self.waits_for("session", &error.to_string());
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

/// Keeps `/readyz` current, and has the listeners close their connections when the broker becomes isolated.
async fn report_readiness(broker: Arc<Broker>, slot: BrokerSlot, health: Health, key: String) {
    let mut states = broker.availability().subscribe();
    while states.changed().await.is_ok() {
        let state = *states.borrow_and_update();
        slot.note_change();
        match state.problem() {
            Some(why) => health.waits_for(&key, why),
            None => health.has(&key),
        }
        if state.is_isolated() {
            tracing::warn!(why = state.problem(), "closing all connections and refusing requests");
            slot.isolations().send_replace(());
        }
    }
}

/// Keeps the front's health checks current. It does not return, because the broker holds the sender.
async fn report_serving(broker: &Broker, front: &impl Frontend) {
    let mut states = broker.availability().subscribe();
    states.mark_changed();
    while states.changed().await.is_ok() {
        let state = *states.borrow_and_update();
        front.set_serving(state == State::Serving).await;
    }
}

fn report(ownership: &Arc<Ownership>) -> tidemill_meta_client::ReportSource {
    // The ownership holds the session that holds this function.
    let (degraded, ownership) = (ownership.degraded().clone(), Arc::downgrade(ownership));
    Arc::new(move || RenewalReport {
        degraded_ledgers: degraded.load(Ordering::Relaxed),
        cannot_write: ownership.upgrade().is_some_and(|ownership| !ownership.can_write()),
        open_bytes: ownership.upgrade().map(|o| o.logs().ledgers.open_bytes()).unwrap_or_default(),
        ..RenewalReport::default()
    })
}

fn ledger_config(c: &BrokerConfig, cluster: ClusterId, metrics: &BrokerMetrics) -> LedgerConfig {
    LedgerConfig {
        zone: c.zone.clone(),
        meter: Some(Arc::new(metrics.zones.clone())),
        ensemble_change_delay: Duration::from_millis(c.ensemble_change_delay_ms),
        restart_delay: Duration::from_millis(c.ensemble_change_delay_restart_ms),
        ..LedgerConfig::new(cluster)
    }
}

fn log_config(c: &BrokerConfig) -> PartitionLogConfig {
    PartitionLogConfig {
        produce_wait: c.produce_wait(),
        roll_bytes: c.roll_bytes,
        roll_age: Duration::from_millis(c.roll_ms),
        idle_close: Duration::from_millis(c.idle_close_ms),
        retention: Duration::from_millis(c.retention_ms),
        max_message_bytes: c.max_message_bytes,
        max_entry_bytes: tidemill_broker_base::limits::MAX_PRODUCE_BYTES,
        compacted_ledger_bytes: c.compacted_ledger_bytes,
        compaction_keys_bytes: c.compaction_keys_bytes,
        compaction_bytes_per_second: c.compaction_bytes_per_second,
        erasure: c.erasure(),
        ..PartitionLogConfig::default()
    }
}
