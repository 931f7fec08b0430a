//! A request whose records are split by partition. Those that owners refuse because the topic has grown are routed again.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_broker_base::{
    access::RequestContext,
    api::{Published, Record},
    error::RequestError,
    memory::Charge,
    metadata::Topic,
};
use tidemill_record::Provenance;

use super::{Partitioner, turns::Turn};
use crate::{
    messages::{Messages, submission::Submission},
    produce::RoomPermit,
};

/// A request, split by partition.
pub(super) struct Routed {
    /// Its deadline is the end of all retries.
    pub(super) ctx: RequestContext,
    /// With the number of partitions that `parts` are routed over.
    pub(super) topic: Topic,
    pub(super) partitioner: Partitioner,
    pub(super) provenance: Provenance,
    /// The memory of the records, except those of routed messages.
    pub(super) charge: Arc<Charge>,
    /// The memory of routed messages.
    pub(super) routed_charge: Option<Charge>,
    /// Their room in the topic's queues, until they are written.
    pub(super) _permits: Vec<RoomPermit>,
    pub(super) _turn: Option<Turn>,
    /// Only for a request with a sequence: why it may write nothing, and can only repeat what is stored.
    pub(super) refusal: Option<RequestError>,
    /// The records that are still to be written.
    pub(super) parts: BTreeMap<u32, Arc<Submission>>,
    /// The partition of each of those.
    pub(super) routes: Vec<u32>,
    /// The count that their writes carry, or 0 if none is routed by its key.
    pub(super) routed_over: u32,
    /// Empty unless records were refused. Then it has the latest result of every record.
    pub(super) earlier: Vec<Published>,
}

fn is_refused(result: &Published) -> bool {
    result.offset.as_ref().is_err_and(RequestError::is_outdated)
}

impl Routed {
    /// Replaces the parts.
    pub(super) fn split(&mut self, messages: &Messages, records: Vec<Record>) {
        self.routed_over = self.partitioner.routed_over(records.iter().any(|record| record.key.is_some()));
        self.routes = Vec::with_capacity(records.len());
        let mut parts: BTreeMap<u32, Vec<Record>> = BTreeMap::new();
        for record in records {
            let index = self.partitioner.partition_of(record.key.as_deref());
            self.routes.push(index);
            parts.entry(index).or_default().push(record);
        }
        let submission = |(index, records)| {
            let submission = Submission::new(records, self.provenance, self.charge.clone());
            let meter = messages.write_meter(&self.ctx, &self.topic, index);
            (index, Arc::new(submission.routed_over(self.routed_over).metered(meter)))
        };
        self.parts = parts.into_iter().map(submission).collect();
    }

    /// Closes the parts. Returns the result of each record of the request, or `None` if there are new parts to write.
    ///
    /// Records are routed again only if all others are written. They are then the same in every attempt of the request.
    pub(super) async fn finish(
        &mut self,
        messages: &Messages,
    ) -> Result<Option<Vec<Published>>, RequestError> {
        let mut results = self.outcomes()?;
        let mut rest = Vec::new();
        if results.iter().any(is_refused) {
            let other = results.iter().filter_map(|r| r.offset.as_ref().err()).find(|e| !e.is_outdated());
            let next = match other.cloned() {
                Some(error) => Err(error),
                None => Box::pin(messages.metadata.after_growth(&self.ctx, &self.topic)).await,
            };
            match next {
                Ok(topic) => {
                    rest = self.refused_records(&results);
                    self.partitioner.count = topic.count;
                    self.topic = topic;
                }
                Err(error) => {
                    for result in results.iter_mut().filter(|result| is_refused(result)) {
                        result.offset = Err(error.clone());
                    }
                }
            }
        }
        if !self.earlier.is_empty() {
            for (earlier, later) in self.earlier.iter_mut().filter(|result| is_refused(result)).zip(results) {
                *earlier = later;
            }
            results = std::mem::take(&mut self.earlier);
        }
        if rest.is_empty() {
            return Ok(Some(results));
        }
        self.earlier = results;
        self.split(messages, rest);
        Ok(None)
    }

    fn outcomes(&self) -> Result<Vec<Published>, RequestError> {
        let mut outcomes: BTreeMap<_, _> =
            self.parts.iter().map(|(i, s)| (*i, s.close().into_iter())).collect();
        let result = |partition| Some(Published { partition, offset: outcomes.get_mut(&partition)?.next()? });
        let results: Option<Vec<_>> = self.routes.iter().copied().map(result).collect();
        results.ok_or_else(|| RequestError::internal("publish", "a record has no result"))
    }

    fn refused_records(&self, results: &[Published]) -> Vec<Record> {
        let mut records: BTreeMap<_, _> = self.parts.iter().map(|(i, s)| (*i, s.records().iter())).collect();
        let refused = |result: &Published| {
            records.get_mut(&result.partition)?.next().filter(|_| is_refused(result)).cloned()
        };
        results.iter().filter_map(refused).collect()
    }
}

/// Withdraws what has not been sent yet, also when the caller goes away.
impl Drop for Routed {
    fn drop(&mut self) {
        self.parts.values().for_each(|submission| submission.withdraw());
    }
}
