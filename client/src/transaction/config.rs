//! The settings of a transactional producer.

use std::time::Duration;

use crate::{ClientError, ProducerConfig};

/// Configuration of a [`TransactionalProducer`](crate::TransactionalProducer) or a [`Pipeline`](crate::Pipeline). Create it with
/// [`Self::new`] and then change its fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// Identifies the producer across restarts. A new producer with the same id fences the previous one and aborts its open
    /// transaction. 1 to 512 bytes of text without control characters.
    pub transactional_id: String,
    /// The coordinator aborts a transaction that is open for longer. 60 s by default, and at most 15 min.
    pub timeout: Duration,
    /// How often a pipeline commits. Readers wait this long for its output. 100 ms by default.
    pub commit_interval: Duration,
    /// Whether a commit also waits, for a few seconds at most, until consumers can read the records. True by default. The
    /// commit is durable and final either way.
    pub wait_until_visible: bool,
    /// How records are batched and retried. It must be idempotent.
    pub producer: ProducerConfig,
}

impl TransactionConfig {
    /// The defaults for a transactional id.
    #[must_use]
    pub fn new(transactional_id: impl Into<String>) -> Self {
        Self {
            transactional_id: transactional_id.into(),
            timeout: Duration::from_secs(60),
            commit_interval: Duration::from_millis(100),
            wait_until_visible: true,
            producer: ProducerConfig::default(),
        }
    }

    /// The broker checks the id and the upper limit of the timeout.
    pub(super) fn check(&self) -> Result<(), ClientError> {
        self.producer.check()?;
        if !self.producer.idempotent {
            return Err(invalid("producer.idempotent false", "true"));
        }
        if self.timeout < Duration::from_millis(1) {
            return Err(invalid(&format!("timeout {:?}", self.timeout), "1 ms or more"));
        }
        Ok(())
    }
}

pub(super) fn invalid(found: &str, allowed: &str) -> ClientError {
    let message = format!("transaction configuration: invalid {found}: expected {allowed}");
    ClientError::invalid(message)
}
