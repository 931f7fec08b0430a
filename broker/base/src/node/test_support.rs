//! What the tests of the parts share. Nothing here opens a socket.

use std::{path::PathBuf, sync::Arc, time::Duration};

use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Supervisor, SystemClock, background::Background};
use tidemill_types::user::Quotas;
use tokio_util::sync::CancellationToken;

use super::Node;
use crate::{
    access::{Method, RequestContext, test_users},
    config::BrokerConfig,
    deadline::Deadline,
    memory::Memory,
    metrics::BrokerMetrics,
};

/// The cluster of [`node`].
pub const CLUSTER: &str = "6ba7b810-9dad-41d1-80b4-00c04fd430c8";
/// How long a read waits for [`unreachable_quorum`].
pub const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

/// A node of [`CLUSTER`] with the system's clock.
pub fn node(config: BrokerConfig) -> Arc<Node> {
    let (cluster, stopping) = (CLUSTER.parse().unwrap(), CancellationToken::new());
    let memory = Arc::new(Memory::new(&config));
    let clock = Arc::new(SystemClock);
    let background = Background::new(clock.clone(), CancellationToken::new());
    Arc::new(Node::new(config, cluster, clock, BrokerMetrics::default(), memory, stopping, background))
}

/// A real client without any address: its reads time out, it has no session, and its mirror stays empty.
pub fn unreachable_quorum() -> MetaClient {
    let config = MetaClientConfig { give_up_after: QUORUM_TIMEOUT, ..MetaClientConfig::new(Vec::new()) };
    MetaClient::connect(config, &Supervisor::new(Health::new()))
}

/// A request that is allowed everything.
pub fn system() -> RequestContext {
    RequestContext::system(Deadline::NONE)
}

/// A request of the user `app`, who has no grants.
pub async fn without_grants() -> RequestContext {
    RequestContext { principal: test_users::user(Method::Token, Quotas::default()).await, ..system() }
}

/// An unused path for a file or a folder, which is deleted on drop.
pub struct TempPath(PathBuf);

impl TempPath {
    /// A new path in the system's temporary folder.
    pub fn unused() -> Self {
        Self(std::env::temp_dir().join(format!("tidemill-test-{}", uuid::Uuid::new_v4())))
    }

    /// The path as text.
    pub fn as_str(&self) -> &str {
        self.0.to_str().unwrap()
    }
}

impl Drop for TempPath {
    fn drop(&mut self) {
        let _ignored = std::fs::remove_file(&self.0).or_else(|_| std::fs::remove_dir_all(&self.0));
    }
}
