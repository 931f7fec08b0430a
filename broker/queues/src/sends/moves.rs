//! Sends the batch of a move to the owner of its target, and asks that owner for the outcome.

use bytes::Bytes;
use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_broker_topics::produce::MoveTerms;
use tidemill_queue::Move;
use tidemill_record::ProducerFields;
use tidemill_types::{Epoch, PartitionId};

use super::Sends;
use crate::calls::requests::{CloseMove, WriteMove};

impl Sends {
    /// The terms for a batch to `target`. Get them before the coordinator confirms the move, so that they are out of date if a
    /// later coordinator has closed it at an owner that is gone.
    pub(crate) fn move_terms(&self, target: PartitionId, is_urgent: bool) -> MoveTerms {
        let epoch = self.metadata.mirror().table().partition(target).map_or(Epoch(0), |p| p.epoch);
        MoveTerms { epoch, is_urgent }
    }

    /// Makes one attempt to write a batch.
    pub(crate) async fn write_move(
        &self,
        ctx: &RequestContext,
        partition: PartitionId,
        terms: MoveTerms,
        batch: Bytes,
    ) -> Result<(), RequestError> {
        self.calls.call_owner_once(ctx, WriteMove { partition, terms, batch }).await
    }

    /// Returns whether the batch of a move was written. If not, it never will be.
    pub(crate) async fn close_move(&self, ctx: &RequestContext, begun: &Move) -> Result<bool, RequestError> {
        let fields = ProducerFields { id: begun.producer, epoch: 0, base_sequence: begun.sequence };
        let last = fields.last_sequence(i32::try_from(begun.offsets.len()).unwrap_or(i32::MAX) - 1);
        let request =
            CloseMove { partition: begun.target, producer: begun.producer, first: begun.sequence, last };
        self.calls.call_owner_once(ctx, request).await
    }
}
