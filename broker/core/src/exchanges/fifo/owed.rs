//! A message of the journal on its way to its destinations, and what its delivery reports to the coordinator.

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;
use tidemill_broker_base::error::RequestError;
use tidemill_broker_queues::sends::once::Position;
use tidemill_fifo::{Entry, FifoTopic, Pending};
use tidemill_types::{PartitionId, exchange::Destination};
use tokio::sync::{mpsc, oneshot};

use super::message::Journaled;

/// What the journal must record about the topic's message with this sequence.
pub(super) enum Report {
    /// It and all earlier ones are delivered.
    Delivered(FifoTopic, u64),
    /// Its copy leaves this lane. The sender is used once that is durable.
    Diverted(FifoTopic, u64, u128, oneshot::Sender<()>),
}

/// A durable message that is not delivered yet.
pub(in crate::exchanges) struct Owed {
    pub(super) entry: Arc<Entry<Journaled>>,
    pub(in crate::exchanges) position: Position,
    /// The lanes whose diversion is durable.
    diverted: Mutex<BTreeSet<u128>>,
    reporter: mpsc::UnboundedSender<Report>,
}

impl Owed {
    pub(super) fn new(
        Pending { entry, diverted }: Pending<Journaled>,
        journal: PartitionId,
        reporter: mpsc::UnboundedSender<Report>,
    ) -> Arc<Self> {
        let source = format!("{journal} {} {}", entry.topic.name, entry.topic.id);
        let position = Position { source, sequence: entry.sequence };
        Arc::new(Self { entry, position, diverted: Mutex::new(diverted), reporter })
    }

    /// F5: whether an earlier attempt may have given this destination's copy to its fallback.
    pub(in crate::exchanges) fn is_diverted(&self, destination: &Destination) -> bool {
        let diverted = self.diverted.lock();
        !diverted.is_empty() && diverted.contains(&self.position.lane(destination))
    }

    /// F5: returns once the journal has recorded that this destination's copy goes to its fallback.
    pub(in crate::exchanges) async fn record_diversion(
        &self,
        destination: &Destination,
    ) -> Result<(), RequestError> {
        let (lane, (done, durable)) = (self.position.lane(destination), oneshot::channel());
        self.report(Report::Diverted(self.entry.topic.clone(), self.entry.sequence, lane, done));
        durable
            .await
            .map_err(|_| RequestError::not_ready("the coordinator of the FIFO topic has stopped"))?;
        self.diverted.lock().insert(lane);
        Ok(())
    }

    pub(super) fn report_delivered(&self) {
        self.report(Report::Delivered(self.entry.topic.clone(), self.entry.sequence));
    }

    fn report(&self, report: Report) {
        // It fails only if the coordinator has stopped, and its successor then repeats the delivery.
        drop(self.reporter.send(report));
    }
}
