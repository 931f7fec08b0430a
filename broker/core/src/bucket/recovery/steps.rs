//! What the broker that takes a recovery point asks of all brokers.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{RequestContext, require_broker},
    deadline::Deadline,
    error::RequestError,
    metadata::live_brokers,
    names::address,
    peers::Service,
    routing::{AnyBroker, Owner, Request, Scoped, Target, declare_requests},
};
use tidemill_broker_queues::machines::backup::QueuePage;
use tidemill_types::{Epoch, GroupName, PartitionId, recovery::PartitionEnd};

use super::Recovery;
use crate::bucket::{Bucket, Offload, unchanged::Confirmation};

/// Timeout of one step.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The check of the bucket waits for the confirmations, which come from memory.
const CONFIRMATIONS_TIMEOUT: Duration = Duration::from_secs(2);
/// C4: a hold ends unless it is renewed within this time, so that it does not outlast an attempt whose broker is lost.
pub(super) const HOLD_LEASE: Duration = Duration::from_secs(30);

// An `id` identifies the attempt that a hold or a pause belongs to.
declare_requests! {
    service = Service::Recovery, scope_tag = [];
    pub(super) fn dispatch(recovery: &Recovery, ctx, scope: ());

    /// Asks for how many milliseconds the next recovery point has been due, and what it waits for.
    Status -> (Option<u64>, String)
    where tag = [0], target = AnyBroker, repeatable = true
    {
        let progress = recovery.offload.writable_bucket()?.health.lock().recovery.clone();
        let due_for = progress.waiting.as_ref().map(|(since, _)| since.elapsed().as_millis());
        Ok((due_for.and_then(|ms| u64::try_from(ms).ok()), progress.held_back_by()))
    }

    /// Asks where the partitions that the broker serves end.
    ReadEnds -> Vec<PartitionEnd>
    where tag = [1], target = AnyBroker, repeatable = true
    { Ok(recovery.offload.ownership.owned().logs().iter().filter_map(|log| log.current_end()).collect()) }

    /// Holds the history of the broker's partitions (C4).
    Hold(id: u64) -> ()
    where tag = [2], target = AnyBroker, repeatable = true
    {
        recovery.offload.ownership.logs().tier.hold_history(id, HOLD_LEASE);
        Ok(())
    }

    /// Reads the next queues in a partition of the queue state topic.
    ExportQueues(partition: PartitionId, after: Option<GroupName>) -> QueuePage
    where tag = [3], target = Owner(partition), repeatable = true
    { Box::pin(recovery.queues.export_queues(partition, after)).await }

    /// Pauses commits. Returns the broker's count of commits, and its transaction coordinators.
    Pause(id: u64) -> (u64, Vec<(PartitionId, Epoch)>)
    where tag = [4], target = AnyBroker, repeatable = true
    { Box::pin(recovery.transactions.pause_commits(id)).await }

    /// Ends the pause, and returns the broker's count of commits.
    Resume(id: u64) -> u64
    where tag = [5], target = AnyBroker, repeatable = true
    { Ok(recovery.transactions.resume_commits(id)) }

    /// Begins to seal every ledger that has records.
    Seal -> ()
    where tag = [6], target = AnyBroker, repeatable = true
    {
        for log in recovery.offload.ownership.owned().logs() {
            log.seal_before(log.high_watermark());
        }
        Ok(())
    }

    /// Ends the hold and the pause.
    Release(id: u64) -> ()
    where tag = [7], target = AnyBroker, repeatable = true
    {
        recovery.transactions.resume_commits(id);
        recovery.offload.ownership.logs().tier.release_history(id);
        Ok(())
    }

    /// Asks when the catalog and the recovery point were last found to be up to date.
    ReadConfirmations -> (Confirmation, Confirmation)
    where tag = [8], target = AnyBroker, repeatable = true
    {
        let known = recovery.offload.writable_bucket()?.health.lock().unchanged.clone();
        Ok((known.confirmed_catalog, known.confirmed_point))
    }
}

impl Offload {
    /// Copies the confirmations of the broker that writes the catalogs. Without them, this one takes its place in time.
    pub(in crate::bucket) async fn learn_confirmations(&self, bucket: &Bucket) {
        let first =
            live_brokers(&self.metadata.mirror().table()).min_by_key(|m| m.id).map(|m| address(&m.endpoint));
        let Some(first) = first else { return };
        let ctx = RequestContext::system(Deadline::within(CONFIRMATIONS_TIMEOUT));
        match self.router.send(&ctx, &first, Scoped((), ReadConfirmations)).await {
            Ok((catalog, point)) => {
                let known = &mut bucket.health.lock().unchanged;
                (known.confirmed_catalog, known.confirmed_point) = (catalog, point);
            }
            Err(error) => tracing::debug!(%error, "cannot ask whether the catalog is up to date"),
        }
    }
}

/// A live broker.
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) target: Target,
}

impl Recovery {
    /// Serves what another broker sent to [`Service::Recovery`].
    ///
    /// # Errors
    /// `PERMISSION_DENIED` unless a broker sent it, `INVALID_ARGUMENT` if it is malformed, or the error of the step.
    pub fn serve_step<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            dispatch(self, ctx, Service::Recovery.after_version(&request)?)?.await
        })
    }

    /// The live brokers, in order of ID.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let table = self.offload.metadata.mirror().table();
        let mut live: Vec<_> = live_brokers(&table).collect();
        live.sort_by_key(|m| m.id);
        let peers = live.into_iter().map(|m| {
            let is_local = m.id == self.offload.node.member();
            let target = if is_local { Target::Local } else { Target::Remote(address(&m.endpoint)) };
            Peer { name: m.name.to_string(), target }
        });
        peers.collect()
    }

    pub(super) async fn ask<R: Request<Part = Self, Scope = ()>>(
        &self,
        target: &Target,
        step: R,
    ) -> Result<R::Response, RequestError> {
        let ctx = RequestContext::system(Deadline::within(TIMEOUT));
        ctx.deadline.bound(self.offload.router.call(&ctx, target, Scoped((), step), self)).await?
    }

    /// Runs a step on all brokers at once, to its end. The responses are in the order of `peers`.
    pub(super) async fn ask_all<R: Request<Part = Self, Scope = (), Target = AnyBroker>>(
        &self,
        peers: &[Peer],
        step: R,
    ) -> Result<Vec<R::Response>, String> {
        let mut requests = Vec::new();
        for peer in peers {
            requests.push(self.ask(&peer.target, step.clone()));
        }
        let responses = join_all(requests).await.into_iter().zip(peers);
        responses.map(|(response, peer)| response.map_err(|e| format!("broker {}: {e}", peer.name))).collect()
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::routing::test_support::{bytes, response};
    use tidemill_types::{Offset, TopicId};

    use super::*;

    const PARTITION: PartitionId = PartitionId { topic: TopicId(8), index: 5 };

    #[test]
    fn the_format_of_steps_is_fixed() {
        assert_eq!(bytes(Status), [0]);
        assert_eq!(bytes(ReadEnds), [1]);
        assert_eq!(bytes(Hold(300)), [2, 0xac, 2]);
        assert_eq!(bytes(ExportQueues(PARTITION, GroupName::new("q").ok())), [3, 8, 5, 1, 1, b'q']);
        assert_eq!(bytes(Pause(9)), [4, 9]);
        assert_eq!(bytes(Resume(9)), [5, 9]);
        assert_eq!(bytes(Seal), [6]);
        assert_eq!(bytes(Release(9)), [7, 9]);
        assert_eq!(bytes(ReadConfirmations), [8]);
    }

    #[test]
    fn the_format_of_responses_is_fixed() {
        assert_eq!(response::<Status>(&[1, 9, 1, b'w']), (Some(9), "w".to_owned()));
        let end = response::<ReadEnds>(&[1, 8, 5, 3, 4, 42, 1, 6, 1, 14, 20, 22]).remove(0);
        assert_eq!((end.partition, end.log_start, end.end), (PARTITION, Offset(2), Offset(21)));
        assert_eq!((end.epoch, end.last_append_ms, end.max_timestamp_ms), (Epoch(3), 10, 11));
        let (records, next) = response::<ExportQueues>(&[1, 1, b'q', 8, 5, 2, 6, 7, 1, 1, b'r']);
        assert_eq!((records[0].queue.as_str(), &records[0].bytes[..]), ("q", &[6, 7][..]));
        assert_eq!(next, GroupName::new("r").ok());
        assert_eq!(response::<Pause>(&[9, 1, 8, 5, 3]), (9, vec![(PARTITION, Epoch(3))]));
        assert_eq!(response::<Resume>(&[9]), 9);
        let (catalog, point) = response::<ReadConfirmations>(&[2, 4, 6, 8]);
        assert_eq!((catalog.time_of(1), point.time_of(3)), (2, 4));
        response::<Hold>(&[]);
        response::<Seal>(&[]);
        response::<Release>(&[]);
    }
}
