//! The client: shared connections and topology, from which everything else is made.

use std::sync::Arc;

use tidemill_proto::v1;
use tidemill_runtime::{Opaque, retry::Backoff};
use tokio::time::Instant;

use crate::{
    Admin, ClientConfig, ClientError, Connection, Consumer, ConsumerConfig, Control, Isolation, OffsetQuery,
    OffsetResult, Producer, ProducerConfig, Security,
    call::{Reply, rpc},
    connection::NO_TOPIC,
    offsets,
    pool::Pool,
    topology::Topology,
};

/// A connection to a cluster. Clones are cheap and share connections and the topology cache.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) inner: Arc<Opaque<Inner>>,
    pub(crate) isolation: Isolation,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) config: ClientConfig,
    pub(crate) pool: Pool,
    pub(crate) topology: Topology,
    pub(crate) coordinators: crate::group::Coordinators,
}

impl Client {
    /// Waits until one of the servers has responded. From then on the client uses only brokers of that server's cluster.
    ///
    /// # Errors
    /// An address that does not parse, or no answer within [`ClientConfig::timeout`].
    pub fn connect(config: ClientConfig) -> Reply<'static, Self> {
        Box::pin(async move { Self::connect_with(config, Security::default()).await })
    }

    /// Like [`Self::connect`], with TLS and credentials.
    ///
    /// # Errors
    /// Also a file that cannot be used, a rejected certificate, or rejected credentials. These are not retried.
    pub fn connect_with(config: ClientConfig, security: Security) -> Reply<'static, Self> {
        Box::pin(async move {
            let client = Self::new(config, security)?;
            let described = client.describe_raw("connect", vec![NO_TOPIC.to_owned()]).await;
            let described = described.map_err(|mut error| {
                if error.message.ends_with("listener requires TLS") {
                    error.message += "; connect with https:// or the cluster's CA, and with credentials";
                }
                error
            })?;
            client.inner.pool.pin_cluster(&described.cluster);
            Ok(client)
        })
    }

    fn new(config: ClientConfig, security: Security) -> Result<Self, ClientError> {
        if config.servers.is_empty() || config.servers.len() > 1_000 {
            return Err(ClientError::invalid(format!(
                "connect: invalid number of servers {}: expected 1 to 1000",
                config.servers.len()
            )));
        }
        let pool = Pool::new(config.clone(), security.load(&config.servers)?);
        for server in &config.servers {
            pool.channel(server)?;
        }
        let topology = Topology::new(&config.servers);
        Ok(Self {
            inner: Arc::new(Opaque::new(Inner {
                config,
                pool,
                topology,
                coordinators: crate::group::Coordinators::default(),
            })),
            isolation: Isolation::default(),
        })
    }

    /// Like [`Self::open_connection`], for each of the configured servers. It also reaches brokers that are not ready, to which
    /// [`Self::connect_with`] cannot connect.
    ///
    /// # Errors
    /// An address that does not parse, or a file that cannot be used.
    pub fn open_connections(
        config: &ClientConfig,
        security: Security,
    ) -> Result<Vec<Connection>, ClientError> {
        let client = Self::new(config.clone(), security)?;
        config.servers.iter().map(|server| client.open_connection(server)).collect()
    }

    /// A new connection to one broker, for the generated stubs in [`v1`]. It connects on first use, and does not retry or route.
    ///
    /// # Errors
    /// An address that does not parse.
    pub fn open_connection(&self, address: &str) -> Result<Connection, ClientError> {
        self.inner.pool.open(address, None)
    }

    /// Topics, cluster, ledgers.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// Declared wishes: topics, claims, quorum, checks before a restart.
    #[must_use]
    pub fn control(&self) -> Control {
        Control::new(self.clone())
    }

    /// A producer; idempotent ones ask the cluster for a producer id first.
    ///
    /// # Errors
    /// A configuration outside its limits, or no producer id within the deadline.
    pub fn producer(&self, config: ProducerConfig) -> Reply<'_, Producer> {
        Box::pin(async move { Producer::start(self.clone(), config).await })
    }

    /// A consumer without assignment.
    #[must_use]
    pub fn consumer(&self, config: ConsumerConfig) -> Consumer {
        Consumer::start(self.clone(), config, String::new())
    }

    /// Number of partitions of a topic, from the cache when it is known.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or no answer within the deadline.
    pub fn partitions<'a>(&'a self, topic: &'a str) -> Reply<'a, u32> {
        Box::pin(async move { Ok(self.inner.topology.topic(self, topic).await?.partitions) })
    }

    /// Offsets by time, earliest or latest, of any partitions; results in the order of the queries.
    ///
    /// # Errors
    /// The first partition that cannot be answered within the deadline.
    pub fn list_offsets<'a>(&'a self, queries: &'a [OffsetQuery]) -> Reply<'a, Vec<OffsetResult>> {
        Box::pin(async move { offsets::list(self, queries, self.deadline()).await })
    }

    pub(crate) fn backoff(&self) -> Backoff {
        Backoff::new(self.inner.config.backoff_min, self.inner.config.backoff_max)
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.inner.config.timeout
    }

    /// Asks any broker and feeds the topology cache.
    pub(crate) async fn describe_raw(
        &self,
        what: &str,
        topics: Vec<String>,
    ) -> Result<v1::DescribeResponse, ClientError> {
        let answer = self.ask_any(what, rpc!(metadata.describe(v1::DescribeRequest { topics }))).await?;
        self.inner.topology.learn(&answer);
        Ok(answer)
    }
}
