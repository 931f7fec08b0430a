//! Finds what earlier attempts of a publisher's request have stored in one partition.
//!
//! A record's sequence number is its index among the request's records for that partition. An earlier attempt may have cut them
//! into other batches, because its trace headers or the topic's limit differed. So only records are compared, never batches.

use parking_lot::Mutex;
use tidemill_broker_base::{
    api::{Isolation, Record},
    error::RequestError,
    limits,
    metadata::Topic,
    topic_settings::DELETE_ON_ACK,
};
use tidemill_partition_log::{BatchOutcome, OffsetSpec, producers::Sequenced};
use tidemill_record::ProducerFields;
use tidemill_types::{ErrorCode, Offset, PartitionId};

use super::{
    duplicates::{Comparison, Destination, Verdict},
    fingerprint::checksum,
    recent::Recent,
};
use crate::messages::Messages;

/// The requests that [`Checksums`] keeps at least. Twice as many take less than 1 MiB.
const GENERATION: usize = 7_000;

/// The epoch and the checksum of a request, by its producer id and partition.
type Sums = Recent<(i64, PartitionId), (i16, u64), GENERATION>;

/// The latest request that this broker has appended for each recent publisher and partition. A queue deletes a message soon
/// after its acknowledgement, and then only this is left to compare with.
#[derive(Default)]
pub(in crate::messages) struct Checksums(Mutex<Sums>);

impl Checksums {
    fn insert(&self, producer: ProducerFields, id: PartitionId, sum: u64) {
        self.0.lock().insert((producer.id, id), (producer.epoch, sum));
    }

    fn get(&self, producer: ProducerFields, id: PartitionId) -> Option<u64> {
        let (epoch, sum) = self.0.lock().get(&(producer.id, id)).copied()?;
        (epoch == producer.epoch).then_some(sum)
    }
}

/// What a partition has stored under the sequence numbers of some records.
pub(super) enum Earlier {
    /// The same records, for as many of the first ones as there are offsets. It has nothing for the others.
    Same(Vec<Option<Offset>>),
    /// Other records.
    Different,
    /// Records that cannot be read any more.
    Unknown,
    /// Not all of them, and it has a later request of the publisher.
    Superseded,
}

#[derive(Clone, Copy)]
enum Question {
    IsWritten,
    /// Whether one batch, which the partition remembers, has the record and all up to this later one.
    SharesBatchWith(usize),
}

/// The records of one request for one partition.
#[derive(Clone, Copy)]
pub(super) struct Share<'a> {
    pub(super) to: Destination<'a>,
    pub(super) producer: ProducerFields,
    pub(super) records: &'a [Record],
    /// Whether the publisher's later requests are written only after this one.
    pub(super) is_pipelined: bool,
}

impl Share<'_> {
    /// The producer fields of a batch that starts with the record at `index`.
    pub(super) fn fields_at(self, index: usize) -> ProducerFields {
        ProducerFields { base_sequence: sequence(index), ..self.producer }
    }

    /// Call it once this request has appended some of its records.
    pub(super) fn remember(self) {
        self.to.messages.checksums.insert(self.producer, self.to.id, checksum(self.records));
    }

    /// Looks for the records from the index `from` on. With `base`, one batch is known to have all their sequence numbers there.
    pub(super) async fn find(self, from: usize, base: Option<Offset>) -> Result<Earlier, RequestError> {
        match self.find_in_latest(from, base).await {
            Err(error) if self.is_pipelined && error.code() == ErrorCode::ProducerFenced => {
                Box::pin(self.find_in_log(from)).await
            }
            found => found,
        }
    }

    /// Finds the offsets of a request that a later one has followed, so that the partition has forgotten its batches. The
    /// records count as written unless the log shows that they are not.
    async fn find_in_log(self, from: usize) -> Result<Earlier, RequestError> {
        let Destination { messages, ctx, topic, id } = self.to;
        let queries = [(id, OffsetSpec::Earliest), (id, OffsetSpec::Latest)];
        let found = messages.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
        let [start, end] =
            <[_; 2]>::try_from(found).map_err(|_| RequestError::unexpected_response("find an offset"))?;
        let (start, end, records) = (start?, end?, &self.records[from..]);
        let mut comparison = Comparison::new(self.to, records);
        comparison.compare_before(self.fields_at(from), records.len(), end).await?;
        let has_first = matches!(comparison.offsets.first(), Some(Some(_)));
        let would_be_stored = (start.0 == 0 || has_first) && !deletes_early(messages, topic);
        Ok(match comparison.verdict() {
            Verdict::Different => Earlier::Different,
            Verdict::Deleted if would_be_stored => Earlier::Superseded,
            Verdict::Same | Verdict::Deleted | Verdict::NotFound => Earlier::Same(comparison.offsets),
        })
    }

    /// [`Self::find`] among the batches that the partition remembers, which are those of the publisher's latest request.
    async fn find_in_latest(self, from: usize, base: Option<Offset>) -> Result<Earlier, RequestError> {
        let last = self.records.len() - 1;
        let end = match base {
            Some(_) => last + 1,
            None if self.holds(Question::IsWritten, from).await? => {
                self.farthest(Question::IsWritten, from, last).await? + 1
            }
            None => return Ok(Earlier::Same(Vec::new())),
        };
        let mut comparison = Comparison::new(self.to, &self.records[from..end]);
        match base {
            Some(base) => comparison.compare_at(0..end - from, base).await?,
            None => self.compare(&mut comparison, from, end).await?,
        }
        let remembered = || self.to.messages.checksums.get(self.producer, self.to.id);
        let is_same = match comparison.verdict() {
            Verdict::Same => true,
            Verdict::Different => false,
            verdict => match remembered() {
                Some(sum) => sum == checksum(self.records),
                // Otherwise a correct retry would stay in doubt whenever its broker has died and a worker was quick.
                None if verdict == Verdict::Deleted && deletes_early(self.to.messages, self.to.topic) => true,
                None => return Ok(Earlier::Unknown),
            },
        };
        Ok(if is_same { Earlier::Same(comparison.offsets) } else { Earlier::Different })
    }

    /// Compares the records from `from` to before `end`, which are all written, starting with the last batch.
    async fn compare(
        self,
        comparison: &mut Comparison<'_>,
        from: usize,
        mut end: usize,
    ) -> Result<(), RequestError> {
        let mut earliest = None;
        while end > from {
            let last = end - 1;
            let Some(offset) = self.offset_of(last).await? else { break };
            let first = self.farthest(Question::SharesBatchWith(last), last, from).await?;
            let base = Offset(offset.0 - (last - first) as i64);
            comparison.compare_at(first - from..end - from, base).await?;
            (end, earliest) = (first, Some(base));
        }
        if end == from {
            return Ok(());
        }
        if earliest.is_none() {
            // The earlier request was much longer than this one.
            let newest = self.farthest(Question::IsWritten, end - 1, limits::MAX_RECORDS).await?;
            earliest = self.offset_of(newest).await?;
        }
        let before = earliest.ok_or_else(|| RequestError::not_ready("the publisher is still writing"))?;
        comparison.compare_before(self.fields_at(from), end - from, before).await
    }

    /// The index nearest to `limit` for which the answer is yes, given that it is yes for `yes`.
    async fn farthest(self, question: Question, mut yes: usize, limit: usize) -> Result<usize, RequestError> {
        if yes == limit || self.holds(question, limit).await? {
            return Ok(limit);
        }
        let mut no = limit;
        while yes.abs_diff(no) > 1 {
            let middle = yes.midpoint(no);
            if self.holds(question, middle).await? {
                yes = middle;
            } else {
                no = middle;
            }
        }
        Ok(yes)
    }

    async fn holds(self, question: Question, index: usize) -> Result<bool, RequestError> {
        Ok(match question {
            Question::IsWritten => matches!(self.outcome(index, index).await?, BatchOutcome::Written { .. }),
            Question::SharesBatchWith(last) => {
                matches!(self.outcome(index, last).await?, BatchOutcome::Written { place: Some(_) })
            }
        })
    }

    async fn offset_of(self, index: usize) -> Result<Option<Offset>, RequestError> {
        Ok(match self.outcome(index, index).await? {
            BatchOutcome::Written { place } => place.map(|(offset, _)| offset),
            _ => None,
        })
    }

    async fn outcome(self, first: usize, last: usize) -> Result<BatchOutcome, RequestError> {
        let Destination { messages, ctx, topic, id } = self.to;
        let ProducerFields { id: producer, epoch, .. } = self.producer;
        let batch = Sequenced { id: producer, epoch, first: sequence(first), last: sequence(last) };
        match messages.writes.outcome_at_owner(ctx, &topic.name, id, batch).await? {
            BatchOutcome::Forgotten if self.is_pipelined => {
                Err(RequestError::new(ErrorCode::ProducerFenced, "the partition has a later request"))
            }
            outcome => Ok(outcome),
        }
    }
}

/// Whether the topic deletes records that are only seconds old as a matter of course.
pub(super) fn deletes_early(messages: &Messages, topic: &Topic) -> bool {
    let table = messages.metadata.mirror().table();
    let on_ack = table.topic(topic.id).and_then(|t| t.config.settings.parse(DELETE_ON_ACK));
    topic.compacted || on_ack == Some(true)
}

fn sequence(index: usize) -> i32 {
    i32::try_from(index).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    #[test]
    fn only_the_latest_request_of_recent_publishers_is_remembered() {
        let (sums, id) = (Checksums::default(), PartitionId { topic: TopicId(1), index: 0 });
        let request = |id: i64, epoch: i16| ProducerFields { id, epoch, base_sequence: 0 };
        sums.insert(request(0, 0), id, 7);
        sums.insert(request(0, 1), id, 8);
        let others = |ids: std::ops::RangeInclusive<i64>| ids.for_each(|n| sums.insert(request(n, 0), id, 9));
        others(1..=GENERATION as i64);
        assert_eq!([0, 1].map(|epoch| sums.get(request(0, epoch), id)), [None, Some(8)]);
        others(-(GENERATION as i64)..=-1);
        assert_eq!(sums.get(request(0, 1), id), None);
    }
}
