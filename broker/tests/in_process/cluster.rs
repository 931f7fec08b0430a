//! One quorum member and some bookies, which brokers can join.

use tempfile::TempDir;
use tidemill_bookie::{BookieConfig, BookieHandle};
use tidemill_broker::BrokerConfig;
use tidemill_meta::{MetaConfig, MetaHandle};
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Metrics, Supervisor};
use tidemill_types::ClusterId;

use super::{ANY_PORT, within};

pub(crate) struct Cluster {
    pub(crate) sup: Supervisor,
    pub(crate) meta_addr: String,
    pub(crate) client: MetaClient,
    pub(crate) meta: Option<MetaHandle>,
    pub(crate) bookies: Vec<BookieHandle>,
    dir: TempDir,
}

impl Cluster {
    /// A quorum member with these settings, and no bookies. The cluster has no ID yet.
    pub(crate) async fn with_quorum(config: MetaConfig) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let sup = Supervisor::new(Health::new());
        let config =
            MetaConfig { data_dir: dir.path().join("meta"), listen: ANY_PORT.parse().unwrap(), ..config };
        let meta = tidemill_meta::start(config, &sup, &Metrics::new()).await.unwrap();
        let meta_addr = meta.addr().to_string();
        let client = MetaClient::connect(MetaClientConfig::new(vec![meta_addr.clone()]), &sup);
        Self { sup, meta_addr, client, meta: Some(meta), bookies: Vec::new(), dir }
    }

    /// A quorum member and bookies. The cluster has no ID yet.
    pub(crate) async fn uninitialised(bookies: usize) -> Self {
        // A new broker gets its partitions at once, and not in the middle of a test.
        let mut cluster =
            Self::with_quorum(MetaConfig { rebalance_after_ms: 1, ..MetaConfig::default() }).await;
        for index in 0..bookies {
            let bookie = cluster.start_bookie(index, &cluster.sup).await;
            cluster.bookies.push(bookie);
        }
        cluster
    }

    pub(crate) async fn initialise(&self) {
        let id = ClusterId(uuid::Uuid::new_v4());
        self.client.initialize(id, std::slice::from_ref(&self.meta_addr)).await.unwrap();
    }

    pub(crate) async fn start(bookies: usize) -> Self {
        let cluster = Self::uninitialised(bookies).await;
        cluster.initialise().await;
        within("bookies", cluster.sup.health().ready()).await;
        cluster
    }

    /// Starts `bookie-INDEX` on the data that it had before, if any. It does not wait until the bookie serves.
    pub(crate) async fn start_bookie(&self, index: usize, sup: &Supervisor) -> BookieHandle {
        let name = format!("bookie-{index}");
        let config = BookieConfig {
            data_dirs: vec![self.dir.path().join(&name)],
            listen: ANY_PORT.parse().unwrap(),
            name,
            meta: vec![self.meta_addr.clone()],
            segment_bytes: 32 << 20,
            ..BookieConfig::default()
        };
        tidemill_bookie::start(config, sup, &Metrics::new()).await.unwrap()
    }

    /// The settings of a broker of this cluster.
    pub(crate) fn config(&self, name: &str) -> BrokerConfig {
        BrokerConfig {
            listen: ANY_PORT.parse().unwrap(),
            name: name.to_owned(),
            meta: vec![self.meta_addr.clone()],
            memory_bytes: 128 << 20,
            ..BrokerConfig::default()
        }
    }

    /// Stops the bookies and the quorum, and deletes their data.
    pub(crate) async fn stop(mut self) {
        self.stop_members().await;
    }

    pub(super) async fn stop_members(&mut self) {
        for bookie in &self.bookies {
            bookie.stop().await;
        }
        if let Some(meta) = self.meta.take() {
            meta.stop().await;
        }
        self.sup.stop().await;
    }
}
