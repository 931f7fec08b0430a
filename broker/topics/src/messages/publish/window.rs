//! The batches that a sender has in flight, and when it sends the next one. No I/O happens here.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tidemill_broker_base::{error::RequestError, routing::leaves_doubt};
use tidemill_record::ProducerFields;
use tidemill_runtime::defaults::PRODUCER_BATCHES;
use tidemill_types::{ErrorCode, Offset};
use tokio::time::Instant;

use crate::messages::submission::{Batch, Submission, error_after};

/// The result of one attempt: the batch's first offset, if that is known.
pub(super) type Written = Result<Option<Offset>, RequestError>;

/// A batch that was sent once.
struct Sent {
    batch: Batch,
    producer: ProducerFields,
    at: Instant,
    /// Whether an earlier batch was still in flight, which it may have overtaken.
    follows_another: bool,
}

/// A partition recognises the retries of [`PRODUCER_BATCHES`] batches, so no more are in flight.
#[derive(Default)]
pub(super) struct Window {
    sent: VecDeque<Sent>,
    /// How long the latest successful batch took.
    latency: Duration,
}

impl Window {
    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.sent.len() >= PRODUCER_BATCHES
    }

    /// When records that have waited since `queued` are sent. `None` while the window is full.
    ///
    /// Without a pause, the first requests of a burst would fill the window, and the others would wait for a whole write. The
    /// pause doubles with each batch in flight, up to the one that spreads a full window evenly over the time of a write.
    pub(super) fn send_at(&self, queued: Instant) -> Option<Instant> {
        let Some(last) = self.sent.back() else { return Some(queued) };
        let spare = PRODUCER_BATCHES.checked_sub(self.sent.len() + 1)?;
        Some(
            queued.max(last.at) + self.latency / u32::try_from(PRODUCER_BATCHES << spare).unwrap_or(u32::MAX),
        )
    }

    pub(super) fn push(&mut self, batch: Batch, producer: ProducerFields, at: Instant) {
        self.sent.push_back(Sent { batch, producer, at, follows_another: !self.is_empty() });
    }

    pub(super) fn set_latency(&mut self, latency: Duration) {
        self.latency = latency;
    }

    /// The oldest batch is durable.
    pub(super) fn succeed(&mut self, base: Option<Offset>, now: Instant) {
        let Some(sent) = self.sent.pop_front() else { return };
        self.latency = now - sent.at;
        sent.batch.succeed(base);
    }

    /// Empties the window after its oldest batch has failed. `results` has one result for each batch.
    ///
    /// The last batches return to `queue` if they only arrived out of order. They were not written, so their sequence numbers
    /// are free again. Returns the others, which must be retried unchanged, and the producer fields to continue with.
    pub(super) fn rewind(
        &mut self,
        results: Vec<Written>,
        queue: &mut VecDeque<Arc<Submission>>,
    ) -> (VecDeque<(Batch, Written)>, Option<ProducerFields>) {
        let producer = self.sent.front().map(|sent| sent.producer);
        let mut all: VecDeque<_> = self.sent.drain(..).zip(results).collect();
        while all
            .back()
            .is_some_and(|(sent, r)| sent.follows_another && r.as_ref().is_err_and(is_out_of_sequence))
        {
            if let Some((sent, _)) = all.pop_back() {
                sent.batch.requeue(queue);
            }
        }
        (all.into_iter().map(|(sent, result)| (sent.batch, result)).collect(), producer)
    }
}

/// Whether the partition has not seen the producer's previous batch, or has lost the producer's state.
pub(super) fn is_out_of_sequence(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::UnknownProducer | ErrorCode::OutOfOrderSequence)
}

/// Fails a batch that was sent after one that has failed with `error`. `result` is that of its own attempt.
pub(super) fn fail_follower(batch: Batch, result: &Written, error: &RequestError) {
    // Without the refused batch, the owner cannot have stored those that continue its sequence.
    if error.is_outdated() || result.as_ref().is_err_and(|own| !leaves_doubt(own)) {
        return batch.fail(&error_after(error));
    }
    let why =
        format!("the record may have been written, but an earlier record of the partition failed: {error}");
    batch.fail(&RequestError::outcome_unknown(why));
}

#[cfg(test)]
mod tests {
    use ErrorCode::{NotOwner, NotWritten, OutOfOrderSequence, OutcomeUnknown};
    use tidemill_broker_base::api::Record;
    use tidemill_record::Provenance;

    use super::*;

    /// A request with six records, and a window with its first `batches` records, one in each batch.
    fn window(batches: i32, at: Instant) -> (Window, Arc<Submission>, VecDeque<Arc<Submission>>) {
        let request =
            Arc::new(Submission::new(vec![Record::default(); 6], Provenance::Client, Arc::default()));
        let (mut window, mut queue) = (Window::default(), VecDeque::from([request.clone()]));
        for base_sequence in 0..batches {
            window.push(
                Batch::fill(&mut queue, 0).unwrap(),
                ProducerFields { id: 1, epoch: 0, base_sequence },
                at,
            );
        }
        (window, request, queue)
    }

    fn errors(codes: &[ErrorCode]) -> Vec<Written> {
        codes.iter().map(|code| Err(RequestError::new(*code, "failed"))).collect()
    }

    #[test]
    fn the_pause_grows_with_the_batches_in_flight_until_there_are_five() {
        let now = Instant::now();
        let pauses = [0, 1, 2, 3, 4, 5].map(|batches| {
            let (mut window, ..) = window(batches, now);
            window.set_latency(Duration::from_millis(400));
            window.send_at(now).map(|at| (at - now).as_millis())
        });
        assert_eq!(pauses, [Some(0), Some(10), Some(20), Some(40), Some(80), None]);
    }

    #[test]
    fn batches_that_arrived_out_of_order_are_combined_and_sent_again() {
        let (mut window, request, mut queue) = window(3, Instant::now());
        window.succeed(Some(Offset(0)), Instant::now());
        let (retries, producer) = window.rewind(errors(&[OutOfOrderSequence; 2]), &mut queue);
        assert_eq!((retries.len(), producer.map(|p| p.base_sequence)), (0, Some(1)));
        Batch::fill(&mut queue, usize::MAX).unwrap().succeed(Some(Offset(1)));
        let offsets: Vec<_> = request.close().into_iter().map(|o| o.unwrap().unwrap().0).collect();
        assert_eq!(offsets, [0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_batch_that_may_have_been_written_is_retried_unchanged_with_all_before_it() {
        for (codes, kept) in [
            ([OutOfOrderSequence, OutOfOrderSequence, OutOfOrderSequence], 1),
            ([NotOwner, OutOfOrderSequence, OutcomeUnknown], 3),
            ([OutcomeUnknown, OutcomeUnknown, OutOfOrderSequence], 2),
        ] {
            let (mut window, _request, mut queue) = window(3, Instant::now());
            assert_eq!(window.rewind(errors(&codes), &mut queue).0.len(), kept, "{codes:?}");
            assert_eq!(Batch::fill(&mut queue, usize::MAX).unwrap().records(), 6 - kept);
        }
    }

    #[test]
    fn a_failure_takes_the_later_batches_and_hides_no_unknown_outcome() {
        let (mut window, request, mut queue) = window(4, Instant::now());
        let mut results = errors(&[OutcomeUnknown, NotOwner, OutcomeUnknown, NotOwner]);
        results[1] = Ok(Some(Offset(1)));
        let (mut retries, _) = window.rewind(results, &mut queue);
        let error = RequestError::outcome_unknown("lost");
        retries.pop_front().unwrap().0.fail(&error);
        for (batch, result) in retries {
            fail_follower(batch, &result, &error);
        }
        assert!(Batch::fill(&mut queue, usize::MAX).is_none());
        let codes: Vec<_> = request.close().into_iter().map(|o| o.unwrap_err().code()).collect();
        assert_eq!(
            codes,
            [OutcomeUnknown, OutcomeUnknown, OutcomeUnknown, NotWritten, NotWritten, NotWritten]
        );
    }
}
