//! The records of one request for one partition, and how batches are filled from a queue of them. No I/O happens here.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_broker_base::{api::Record, error::RequestError, memory::Charge, metrics::usage::UsageMeter};
use tidemill_record::{
    BatchBuilder, BatchError, BatchOptions, HEADER_BYTES, HeaderRef, Limits, ProducerFields, Provenance,
};
use tidemill_types::{ErrorCode, Offset};
use tokio::{sync::Notify, time::Instant};

/// What became of one record.
type Outcome = Result<Option<Offset>, RequestError>;

/// Shared by the request and the partition's sender. Records are written strictly in order.
pub(super) struct Submission {
    records: Vec<Record>,
    provenance: Provenance,
    /// The number of partitions over which its request was routed by key, or 0.
    routed_over: u32,
    pub(super) created: Instant,
    progress: Mutex<Progress>,
    finished: Notify,
    meter: UsageMeter,
    _charge: Arc<Charge>,
}

#[derive(Default)]
struct Progress {
    /// One for each record so far.
    outcomes: Vec<Outcome>,
    /// How many records have an outcome or are in a batch.
    taken: usize,
    /// Why the latest attempt to write to the partition failed.
    cause: Option<RequestError>,
    /// The request no longer waits, so no further record may be sent.
    withdrawn: bool,
}

/// Records of one or more requests that are written together.
pub(super) struct Batch {
    /// Each submission with the range of its records.
    parts: Vec<(Arc<Submission>, std::ops::Range<usize>)>,
    /// An upper bound on the encoded size.
    bytes: usize,
    /// That of the submissions that have one. The others are refused with them.
    pub(super) routed_over: u32,
}

/// The record's headers, in the form that a batch builder takes.
pub fn header_refs(record: &Record) -> Vec<HeaderRef<'_>> {
    record.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }).collect()
}

/// An upper bound on a record's size at any position in a batch.
pub(super) fn size_bound(r: &Record) -> usize {
    // The longest varints: record length 5, attributes 1, timestamp 10, offset 5, key and value lengths 10, header count 5.
    const FRAMING: usize = 36;
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    FRAMING
        + len(&r.key)
        + len(&r.value)
        + r.headers.iter().map(|h| 10 + h.key.len() + len(&h.value)).sum::<usize>()
}

impl Submission {
    pub(super) fn new(records: Vec<Record>, provenance: Provenance, charge: Arc<Charge>) -> Self {
        Self {
            records,
            provenance,
            routed_over: 0,
            created: Instant::now(),
            progress: Mutex::default(),
            finished: Notify::new(),
            meter: UsageMeter::default(),
            _charge: charge,
        }
    }

    /// Counts its records when they are written. Those that an earlier request has stored do not count again.
    pub(super) fn metered(self, meter: UsageMeter) -> Self {
        Self { meter, ..self }
    }

    pub(super) fn routed_over(self, routed_over: u32) -> Self {
        Self { routed_over, ..self }
    }

    pub(super) fn records(&self) -> &[Record] {
        &self.records
    }

    /// The next records without an outcome are stored already, at these offsets. A batch that has them is void.
    pub(super) fn confirm(&self, offsets: Vec<Option<Offset>>) {
        let mut p = self.progress.lock();
        p.outcomes.extend(offsets.into_iter().map(Ok));
        p.taken = p.outcomes.len();
    }

    /// Fails all records without an outcome.
    pub(super) fn fail_rest(&self, error: &RequestError) {
        let mut p = self.progress.lock();
        p.outcomes.resize(self.records.len(), Err(error.clone()));
        p.taken = self.records.len();
    }

    /// Resolves once every record has an outcome.
    pub(super) async fn finished(&self) {
        self.finished.notified().await;
    }

    pub(super) fn withdraw(&self) {
        self.progress.lock().withdrawn = true;
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.progress.lock().withdrawn
    }

    /// Withdraws the submission and returns one outcome per record.
    pub(super) fn close(&self) -> Vec<Outcome> {
        let mut p = self.progress.lock();
        p.withdrawn = true;
        let mut outcomes = std::mem::take(&mut p.outcomes);
        if outcomes.len() < self.records.len() {
            let cause = p.cause.as_ref().map_or_else(String::new, |e| format!(": {e} ({})", e.code()));
            let unknown = format!("the record was not acknowledged in time and may have been written{cause}");
            outcomes.resize(p.taken, Err(RequestError::outcome_unknown(unknown)));
            let unsent = format!("the record could not be sent in time and was not written{cause}");
            outcomes.resize(self.records.len(), Err(RequestError::new(ErrorCode::NotWritten, unsent)));
        }
        outcomes
    }

    /// Records why the partition is not making progress, for the error at the deadline.
    pub(super) fn note(&self, cause: &RequestError) {
        self.progress.lock().cause = Some(cause.clone());
    }
}

impl Batch {
    /// Takes records from the front of `queue`, up to `max_bytes` but at least one. `None` if the queue has none to send.
    pub(super) fn fill(queue: &mut VecDeque<Arc<Submission>>, max_bytes: usize) -> Option<Self> {
        let mut batch = Self { parts: Vec::new(), bytes: HEADER_BYTES, routed_over: 0 };
        while let Some(submission) = queue.front().cloned() {
            let counts = [batch.routed_over, submission.routed_over];
            if counts[0] != counts[1] && !counts.contains(&0) {
                break;
            }
            let mut p = submission.progress.lock();
            let first = if p.withdrawn { submission.records.len() } else { p.taken };
            let mut end = first;
            for size in submission.records[first..].iter().map(size_bound) {
                if batch.bytes > HEADER_BYTES && batch.bytes + size > max_bytes {
                    break;
                }
                batch.bytes += size;
                end += 1;
            }
            if end > first {
                p.taken = end;
                batch.routed_over = batch.routed_over.max(submission.routed_over);
                batch.parts.push((submission.clone(), first..end));
            }
            if end < submission.records.len() {
                break;
            }
            queue.pop_front();
        }
        (!batch.parts.is_empty()).then_some(batch)
    }

    pub(super) fn records(&self) -> usize {
        self.parts.iter().map(|(_, range)| range.len()).sum()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Record> {
        self.parts.iter().flat_map(|(submission, range)| &submission.records[range.clone()])
    }

    pub(super) fn encode(&self, producer: ProducerFields) -> Result<Bytes, BatchError> {
        self.encode_with(&BatchOptions { producer: Some(producer), ..BatchOptions::default() })
    }

    pub(super) fn encode_with(&self, options: &BatchOptions) -> Result<Bytes, BatchError> {
        let mut builder = BatchBuilder::new(Limits { batch: self.bytes, ..Limits::DEFAULT });
        builder.reserve(self.bytes);
        for (submission, range) in &self.parts {
            for r in &submission.records[range.clone()] {
                let (key, value) = (r.key.as_deref(), r.value.as_deref());
                builder.append_as(submission.provenance, r.timestamp_ms, key, value, &header_refs(r))?;
            }
        }
        builder.finish_with(options)
    }

    /// Whether no request waits for this batch any more.
    pub(super) fn is_abandoned(&self) -> bool {
        self.parts.iter().all(|(s, _)| s.is_withdrawn())
    }

    pub(super) fn note(&self, cause: &RequestError) {
        self.parts.iter().for_each(|(s, _)| s.note(cause));
    }

    /// The batch is durable. `base` is the offset of its first record, if known.
    pub(super) fn succeed(self, base: Option<Offset>) {
        let mut offsets = (0..).map(|i| Ok(base.map(|base| Offset(base.0 + i))));
        for (submission, range) in self.parts {
            submission.meter.count_records(&submission.records[range.clone()]);
            let mut p = submission.progress.lock();
            p.outcomes.extend(offsets.by_ref().take(range.len()));
            if range.end == submission.records.len() {
                submission.finished.notify_one();
            }
        }
    }

    /// Returns the records to the front of `queue`. The batch was not written, and later ones have returned already.
    pub(super) fn requeue(self, queue: &mut VecDeque<Arc<Submission>>) {
        for (submission, range) in self.parts.into_iter().rev() {
            submission.progress.lock().taken = range.start;
            if !queue.front().is_some_and(|front| Arc::ptr_eq(front, &submission)) {
                queue.push_front(submission);
            }
        }
    }

    /// Fails the batch's records, and the unsent records of the same requests so that no key is reordered. The caller must
    /// then fail all later batches, in order.
    pub(super) fn fail(self, error: &RequestError) {
        let later = error_after(error);
        for (submission, range) in self.parts {
            let mut p = submission.progress.lock();
            p.outcomes.resize(range.end, Err(error.clone()));
            if p.taken == range.end {
                p.taken = submission.records.len();
                p.outcomes.resize(submission.records.len(), Err(later.clone()));
                submission.finished.notify_one();
            }
        }
    }
}

/// The error of the records that are not written because an earlier one has failed with `error`.
pub(super) fn error_after(error: &RequestError) -> RequestError {
    if error.code() != ErrorCode::OutcomeUnknown {
        return error.clone();
    }
    RequestError::new(ErrorCode::NotWritten, "not written because an earlier record of the partition failed")
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidemill_broker_base::api::Header;

    use super::*;

    const PRODUCER: ProducerFields = ProducerFields { id: 1, epoch: 0, base_sequence: 0 };
    /// Room for three records.
    const MAX: usize = 3_500;

    fn queue(sizes: &[usize]) -> (Vec<Arc<Submission>>, VecDeque<Arc<Submission>>) {
        let record = Record { value: Some(vec![7; 1_000].into()), timestamp_ms: 1, ..Record::default() };
        let all: Vec<_> = sizes
            .iter()
            .map(|n| Arc::new(Submission::new(vec![record.clone(); *n], Provenance::Client, Arc::default())))
            .collect();
        (all.clone(), all.into())
    }

    fn outcomes(s: &Submission) -> Vec<Result<i64, ErrorCode>> {
        s.close().into_iter().map(|o| o.map(|offset| offset.unwrap().0).map_err(|e| e.code())).collect()
    }

    #[test]
    fn batches_combine_requests_and_split_them_by_size() {
        let (all, mut queue) = queue(&[1, 3, 1]);
        Batch::fill(&mut queue, MAX).unwrap().succeed(Some(Offset(10)));
        assert!(all[0].finished().now_or_never().is_some());
        assert!(all[1].finished().now_or_never().is_none());
        Batch::fill(&mut queue, MAX).unwrap().succeed(Some(Offset(20)));
        assert!(Batch::fill(&mut queue, MAX).is_none());
        assert_eq!(outcomes(&all[0]), [Ok(10)]);
        assert_eq!(outcomes(&all[1]), [Ok(11), Ok(12), Ok(20)]);
        assert_eq!(outcomes(&all[2]), [Ok(21)]);
    }

    #[test]
    fn a_failure_takes_the_rest_of_its_request_and_no_other() {
        let (all, mut queue) = queue(&[7, 1]);
        Batch::fill(&mut queue, MAX).unwrap().succeed(Some(Offset(0)));
        Batch::fill(&mut queue, MAX).unwrap().fail(&RequestError::outcome_unknown("lost"));
        Batch::fill(&mut queue, MAX).unwrap().succeed(Some(Offset(3)));
        let unknown = Err(ErrorCode::OutcomeUnknown);
        assert_eq!(
            outcomes(&all[0]),
            [Ok(0), Ok(1), Ok(2), unknown, unknown, unknown, Err(ErrorCode::NotWritten)]
        );
        assert_eq!(outcomes(&all[1]), [Ok(3)]);
    }

    #[test]
    fn records_reported_as_not_written_are_never_sent() {
        let (all, mut queue) = queue(&[4]);
        let batch = Batch::fill(&mut queue, MAX).unwrap();
        let unknown = Err(ErrorCode::OutcomeUnknown);
        assert_eq!(outcomes(&all[0]), [unknown, unknown, unknown, Err(ErrorCode::NotWritten)]);
        assert!(batch.is_abandoned());
        batch.succeed(Some(Offset(0)));
        assert!(Batch::fill(&mut queue, MAX).is_none());
    }

    #[test]
    fn a_batch_stays_within_its_limit_with_the_longest_varints() {
        let record = |timestamp_ms| Record {
            key: Some(vec![1; 70].into()),
            value: Some(vec![2; 70].into()),
            headers: vec![Header { key: "h".repeat(70), value: Some(vec![3; 70].into()) }],
            timestamp_ms,
        };
        let records = [1, i64::MAX].repeat(200).into_iter().map(record).collect();
        let mut queue =
            VecDeque::from([Arc::new(Submission::new(records, Provenance::Client, Arc::default()))]);
        let batch = Batch::fill(&mut queue, 50_000).unwrap();
        assert!((45_000..=50_000).contains(&batch.encode(PRODUCER).unwrap().len()));
    }
}
