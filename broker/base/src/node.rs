//! What every part of a broker knows about the broker itself.

#[cfg(any(test, feature = "test-util"))]
#[allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "only tests call it")]
pub mod test_support;

use std::sync::Arc;

use tidemill_runtime::{Clock, Opaque, background::Background};
use tidemill_types::{ClusterId, ErrorCode, MemberId};
use tokio_util::sync::CancellationToken;

use crate::{
    access::LineLimit,
    config::BrokerConfig,
    error::{RequestError, quoted},
    identity::member_id,
    memory::{Memory, Pools},
    metrics::BrokerMetrics,
};

/// The broker's identity, configuration, clock, metrics and memory. It refers to no other part.
pub struct Node {
    config: Opaque<BrokerConfig>,
    cluster: ClusterId,
    member: MemberId,
    clock: Arc<dyn Clock>,
    metrics: Opaque<BrokerMetrics>,
    memory: Opaque<Arc<Memory>>,
    stopping: CancellationToken,
    background: Background,
    temporary_lines: Opaque<LineLimit>,
}

impl Node {
    /// Creates the part. The member ID follows from the cluster and the configured name.
    pub fn new(
        config: BrokerConfig,
        cluster: ClusterId,
        clock: Arc<dyn Clock>,
        metrics: BrokerMetrics,
        memory: Arc<Memory>,
        stopping: CancellationToken,
        background: Background,
    ) -> Self {
        let member = member_id(cluster, &config.name);
        Self {
            config: Opaque::new(config),
            cluster,
            member,
            clock,
            metrics: Opaque::new(metrics),
            memory: Opaque::new(memory),
            stopping,
            background,
            temporary_lines: Opaque::new(LineLimit::default()),
        }
    }

    /// Runs the broker's background rounds. A task that keeps failing is reported in the cluster's health.
    #[must_use]
    pub fn background(&self) -> &Background {
        &self.background
    }

    /// Limits the audit lines about the temporary queues of callers that are no users.
    pub fn temporary_lines(&self) -> &LineLimit {
        &self.temporary_lines
    }

    /// The id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster
    }

    /// Checks the cluster id that a client names. A stale address may have led it to a broker of another cluster.
    ///
    /// # Errors
    /// `WRONG_CLUSTER`.
    pub fn check_cluster(&self, expected: &str) -> Result<(), RequestError> {
        let mut own = uuid::Uuid::encode_buffer();
        if self.cluster.0.hyphenated().encode_lower(&mut own).eq_ignore_ascii_case(expected) {
            return Ok(());
        }
        let why = format!(
            "the request is for cluster {}, but this broker belongs to {}",
            quoted(expected),
            self.cluster
        );
        Err(RequestError::new(ErrorCode::WrongCluster, why))
    }

    /// The time by which records are stamped, in ms since the Unix epoch.
    #[must_use]
    pub fn now_ms(&self) -> i64 {
        self.clock.realtime_ms()
    }

    /// This broker's configuration.
    pub fn config(&self) -> &BrokerConfig {
        &self.config
    }

    /// This broker's id in the quorum.
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// This broker's clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// This broker's metrics.
    pub fn metrics(&self) -> &BrokerMetrics {
        &self.metrics
    }

    /// This broker's memory budget.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// The pools of that budget.
    pub fn pools(&self) -> &Pools {
        self.memory.pools()
    }

    /// Cancelled once all partitions are handed over. Long polls and streams then end.
    pub fn stopping(&self) -> &CancellationToken {
        &self.stopping
    }
}

#[cfg(test)]
mod tests {
    use super::{
        test_support::{CLUSTER, node},
        *,
    };

    #[test]
    fn the_member_id_depends_on_the_name_and_not_on_other_settings() {
        let member = |name: &str, zone: &str| {
            let config = BrokerConfig { name: name.into(), zone: zone.into(), ..BrokerConfig::default() };
            node(config).member()
        };
        assert_eq!(member("broker-0", "a").to_string(), "093c0681-274e-85d9-9219-c19cb8447d00");
        assert_eq!(member("broker-0", "a"), member("broker-0", "b"));
        assert_ne!(member("broker-0", "a"), member("broker-1", "a"));
    }

    #[test]
    fn its_own_cluster_id_is_accepted_in_either_case() {
        let node = node(BrokerConfig::default());
        assert_eq!(node.check_cluster(CLUSTER), Ok(()));
        assert_eq!(node.check_cluster(&CLUSTER.to_uppercase()), Ok(()));
    }

    #[test]
    fn another_cluster_id_is_rejected_with_both_ids() {
        let other = "6ba7b811-9dad-41d1-80b4-00c04fd430c8";
        let error = node(BrokerConfig::default()).check_cluster(other).unwrap_err();
        assert_eq!(error.code(), ErrorCode::WrongCluster);
        assert_eq!(
            error.to_string(),
            format!("the request is for cluster \"{other}\", but this broker belongs to {CLUSTER}")
        );
    }
}
