//! The frames of a stream that wait for their partitions to join a transaction. Partitions join at the same time, and each
//! keeps the order of its frames.

use std::collections::{HashMap, VecDeque};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemill_broker_base::error::RequestError;
use tidemill_types::PartitionId;

/// Generic over the frame, so that the order can be tested without a broker.
pub(super) struct Enrolling<F> {
    waiting: HashMap<PartitionId, VecDeque<F>>,
    requests: FuturesUnordered<BoxFuture<'static, (PartitionId, Result<(), RequestError>)>>,
    /// Frames to continue with, before any new one.
    ready: VecDeque<F>,
}

impl<F> Default for Enrolling<F> {
    fn default() -> Self {
        Self { waiting: HashMap::new(), requests: FuturesUnordered::new(), ready: VecDeque::new() }
    }
}

impl<F> Enrolling<F> {
    /// The queue of a partition that is joining.
    #[inline]
    pub(super) fn queue(&mut self, id: PartitionId) -> Option<&mut VecDeque<F>> {
        if self.waiting.is_empty() { None } else { self.waiting.get_mut(&id) }
    }

    /// Holds `frame` and the partition's later frames until `request` ends.
    pub(super) fn start(
        &mut self,
        id: PartitionId,
        frame: F,
        request: impl Future<Output = Result<(), RequestError>> + Send + 'static,
    ) {
        self.waiting.insert(id, VecDeque::from([frame]));
        self.requests.push(Box::pin(async move { (id, request.await) }));
    }

    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Waits for a request to end, and returns its result with the partition's frames. It is cancel safe.
    pub(super) async fn next(&mut self) -> Option<(Result<(), RequestError>, VecDeque<F>)> {
        let (id, result) = self.requests.next().await?;
        Some((result, self.waiting.remove(&id)?))
    }

    /// Puts frames before those that are ready already, which may be later ones of the same partition.
    pub(super) fn resume(&mut self, mut frames: VecDeque<F>) {
        frames.append(&mut self.ready);
        self.ready = frames;
    }

    #[inline]
    pub(super) fn pop_ready(&mut self) -> Option<F> {
        self.ready.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, channel::oneshot};
    use tidemill_types::TopicId;

    use super::*;

    #[test]
    fn a_slow_partition_holds_only_its_own_frames_and_keeps_their_order() {
        let [slow, fast] = [0, 1].map(|index| PartitionId { topic: TopicId(1), index });
        let (tx, rx) = oneshot::channel();
        let mut enrolling = Enrolling::default();
        enrolling.start(slow, 1, rx.map(Result::unwrap));
        enrolling.start(fast, 2, async { Ok(()) });
        enrolling.queue(slow).unwrap().push_back(3);
        assert_eq!(enrolling.next().now_or_never(), Some(Some((Ok(()), [2].into()))));
        assert!(enrolling.queue(fast).is_none() && enrolling.next().now_or_never().is_none());

        enrolling.resume([4].into());
        tx.send(Ok(())).unwrap();
        let (_, frames) = enrolling.next().now_or_never().flatten().unwrap();
        enrolling.resume(frames);
        assert_eq!(std::iter::from_fn(|| enrolling.pop_ready()).collect::<Vec<_>>(), [1, 3, 4]);
        assert!(!enrolling.is_waiting());
    }
}
