//! What the broker that takes a recovery point asks of all brokers. Steps and responses are encoded with postcard, and brokers
//! of different versions read them: add variants at the end and change none.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidemill_types::{Epoch, ErrorCode, GroupName, MemberRole, PartitionId, recovery::PartitionEnd};

use super::Recovery;
use crate::{
    access::{RequestContext, require_broker},
    deadline::Deadline,
    error::RequestError,
    names::address,
    peers::Forwarded,
    routing::{Call, Remote, Serve, Target},
};

/// Timeout of one step.
const TIMEOUT: Duration = Duration::from_secs(15);
/// C4: a hold ends after this long, so that an outage of the bucket does not stop compaction.
const MAX_HOLD: Duration = Duration::from_mins(10);

/// A number identifies the attempt that a hold or a pause belongs to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Step {
    /// `Status`.
    Status,
    /// `Vec<PartitionEnd>` of the partitions that the broker serves.
    Ends,
    /// `()`.
    Hold(u64),
    /// `QueuePage` from a partition of the queue state topic, after this queue.
    Queues(PartitionId, Option<GroupName>),
    /// `Paused`.
    Pause(u64),
    /// `u64`, the broker's count of commits.
    Resume(u64),
    /// `()`, once the broker has begun to seal every ledger that has records.
    Seal,
    /// `()`. It ends the hold and the pause.
    Release(u64),
}

/// For how many milliseconds the next recovery point has been due, and what it waits for.
pub(super) type Status = (Option<u64>, String);
/// The broker's count of commits, and its transaction coordinators.
pub(super) type Paused = (u64, Vec<(PartitionId, Epoch)>);

/// A live broker.
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) target: Target,
}

fn encode<T: Serialize>(message: &T) -> Result<Bytes, RequestError> {
    let bytes = postcard::to_stdvec(message);
    bytes.map(Bytes::from).map_err(|e| RequestError::internal("encode a recovery step", &e.to_string()))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RequestError> {
    postcard::from_bytes(bytes).map_err(|e| {
        RequestError::new(ErrorCode::InvalidArgument, format!("cannot decode a recovery step: {e}"))
    })
}

impl Call for Step {
    type Response = Bytes;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Bytes> {
        let request = encode(&self);
        Box::pin(async move { to.peers.recovery_step(to.ctx, to.address, request?).await })
    }
}

impl Serve for Step {
    type Part = Recovery;

    fn serve<'a>(self, recovery: &'a Recovery, _: &'a RequestContext) -> Forwarded<'a, Bytes> {
        Box::pin(recovery.run_step(self))
    }
}

impl Recovery {
    /// Serves what another broker sent with [`Peers::recovery_step`](crate::Peers::recovery_step).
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
            self.run_step(decode(&request)?).await
        })
    }

    async fn run_step(&self, step: Step) -> Result<Bytes, RequestError> {
        let ownership = &self.offload.ownership;
        match step {
            Step::Status => {
                let progress = self.offload.writable_bucket()?.health.lock().recovery.clone();
                let due_for = progress.waiting.as_ref().map(|(since, _)| since.elapsed().as_millis());
                let status: Status = (due_for.and_then(|ms| u64::try_from(ms).ok()), progress.held_back_by());
                encode(&status)
            }
            Step::Ends => {
                let logs = ownership.owned().logs();
                encode(&logs.iter().filter_map(|log| log.current_end()).collect::<Vec<PartitionEnd>>())
            }
            Step::Hold(id) => {
                ownership.logs().tier.hold_history(id, MAX_HOLD);
                encode(&())
            }
            Step::Queues(partition, after) => {
                encode(&Box::pin(self.queues.export_queues(partition, after)).await?)
            }
            Step::Pause(id) => encode::<Paused>(&Box::pin(self.transactions.pause_commits(id)).await?),
            Step::Resume(id) => encode(&self.transactions.resume_commits(id)),
            Step::Seal => {
                for log in ownership.owned().logs() {
                    log.seal_before(log.high_watermark());
                }
                encode(&())
            }
            Step::Release(id) => {
                self.transactions.resume_commits(id);
                ownership.logs().tier.release_history(id);
                encode(&())
            }
        }
    }

    /// The live brokers, in order of ID.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let table = self.offload.metadata.mirror().table();
        let mut live: Vec<_> = table.members_of(MemberRole::Broker).filter(|m| m.session.is_some()).collect();
        live.sort_by_key(|m| m.id);
        let peers = live.into_iter().map(|m| {
            let is_local = m.id == self.offload.node.member();
            let target = if is_local { Target::Local } else { Target::Remote(address(&m.endpoint)) };
            Peer { name: m.name.to_string(), target }
        });
        peers.collect()
    }

    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        target: &Target,
        step: Step,
    ) -> Result<T, RequestError> {
        let ctx = RequestContext::system(Deadline::within(TIMEOUT));
        let response = ctx.deadline.bound(self.offload.router.call(&ctx, target, step, self)).await;
        decode(&response.map_err(|_| RequestError::deadline())??)
    }

    /// Runs a step on all brokers at once, to its end. The responses are in the order of `peers`.
    pub(super) async fn ask_all<T: DeserializeOwned>(
        &self,
        peers: &[Peer],
        step: Step,
    ) -> Result<Vec<T>, String> {
        let mut requests = Vec::new();
        for peer in peers {
            requests.push(self.ask::<T>(&peer.target, step.clone()));
        }
        let responses = join_all(requests).await.into_iter().zip(peers);
        responses.map(|(response, peer)| response.map_err(|e| format!("broker {}: {e}", peer.name))).collect()
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{Offset, TopicId};

    use super::*;
    use crate::queues::machines::backup::QueuePage;

    const PARTITION: PartitionId = PartitionId { topic: TopicId(8), index: 5 };

    fn bytes(step: &Step) -> Vec<u8> {
        encode(step).unwrap().to_vec()
    }

    /// Decodes a response, and checks that this broker would send the same bytes.
    fn response<T: Serialize + DeserializeOwned>(released: &[u8]) -> T {
        let decoded = decode(released).unwrap();
        assert_eq!(encode(&decoded).unwrap(), released);
        decoded
    }

    #[test]
    fn the_format_of_steps_is_fixed() {
        assert_eq!(bytes(&Step::Status), [0]);
        assert_eq!(bytes(&Step::Ends), [1]);
        assert_eq!(bytes(&Step::Hold(300)), [2, 0xac, 2]);
        assert_eq!(bytes(&Step::Queues(PARTITION, GroupName::new("q").ok())), [3, 8, 5, 1, 1, b'q']);
        assert_eq!(bytes(&Step::Pause(9)), [4, 9]);
        assert_eq!(bytes(&Step::Resume(9)), [5, 9]);
        assert_eq!(bytes(&Step::Seal), [6]);
        assert_eq!(bytes(&Step::Release(9)), [7, 9]);
    }

    #[test]
    fn the_format_of_responses_is_fixed() {
        assert_eq!(response::<Status>(&[1, 9, 1, b'w']), (Some(9), "w".to_owned()));
        let end = response::<Vec<PartitionEnd>>(&[1, 8, 5, 3, 4, 42, 1, 6, 1, 14, 20, 22]).remove(0);
        assert_eq!((end.partition, end.log_start, end.end), (PARTITION, Offset(2), Offset(21)));
        assert_eq!((end.epoch, end.last_append_ms, end.max_timestamp_ms), (Epoch(3), 10, 11));
        let (records, next) = response::<QueuePage>(&[1, 1, b'q', 8, 5, 2, 6, 7, 1, 1, b'r']);
        assert_eq!((records[0].queue.as_str(), &records[0].bytes[..]), ("q", &[6, 7][..]));
        assert_eq!(next, GroupName::new("r").ok());
        assert_eq!(response::<Paused>(&[9, 1, 8, 5, 3]), (9, vec![(PARTITION, Epoch(3))]));
        assert_eq!(response::<u64>(&[9]), 9);
        response::<()>(&[]);
    }
}
