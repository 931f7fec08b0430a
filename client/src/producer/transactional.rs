//! What a [`TransactionalProducer`](crate::TransactionalProducer) needs from the producer that sends its records.

use std::time::Duration;

use super::{
    DeliveryError, Producer, ProducerConfig, accumulator::Identity, driver::Command, shared::Shared,
};
use crate::Client;

impl Producer {
    /// `config` must be valid and idempotent.
    pub(crate) fn start_transactional(
        client: Client,
        mut config: ProducerConfig,
        (id, epoch): (i64, i16),
    ) -> Self {
        // A batch in doubt aborts its transaction, so there is no need to ask whether it was written.
        config.outcome_timeout = Duration::ZERO;
        Self::new(client, Shared::new(config, Identity::Transactional { id, epoch }))
    }

    /// Why the current transaction must not commit, if a record of it has failed.
    pub(crate) fn transaction_failure(&self) -> Option<DeliveryError> {
        self.shared.failure.lock().clone()
    }

    /// Fails every record that is not acknowledged yet, without closing the producer.
    pub(crate) async fn discard(&self) {
        self.command(Command::Discard).await;
    }

    /// Later batches belong to the transaction of this producer id and epoch.
    pub(crate) fn next_transaction(&self, (id, epoch): (i64, i16)) {
        let identity = Identity::Transactional { id, epoch };
        // Partitions are added under this lock, so none can keep the old epoch.
        let _topics = self.shared.topics.lock();
        *self.shared.first_identity.lock() = identity;
        *self.shared.failure.lock() = None;
        for partition in self.shared.partitions.lock().iter() {
            partition.acc.lock().restart(identity);
        }
    }
}
