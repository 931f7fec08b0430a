//! A client of `ConsumeStream` that reports only what a test tells it to.

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use tidemill_record::Limits;
use tonic::{Response, Status};

use super::*;

type Responses = Streaming<v1::ConsumeStreamResponse>;

pub(super) struct Session {
    requests: UnboundedSender<v1::ConsumeStreamRequest>,
    pub(super) responses: Responses,
    /// The lists of all responses so far, without the deliveries that were processed or dropped.
    pub(super) seen: v1::ConsumeStreamResponse,
    /// The redriven records of all deliveries so far.
    pub(super) redriven: Vec<v1::RedrivenRecord>,
    /// The pauses and back-offs that were sent for each assignment.
    rewinds: BTreeMap<u64, u64>,
}

pub(super) fn streamed(consume: v1::ConsumeRequest) -> v1::ConsumeStreamStart {
    v1::ConsumeStreamStart { consume: Some(consume), ..Default::default() }
}

/// Like [`streamed`], for a client that decodes uncompressed batches itself.
pub(super) fn streamed_batches(consume: v1::ConsumeRequest) -> v1::ConsumeStreamStart {
    v1::ConsumeStreamStart { batch_codecs: vec![v1::Compression::None.into()], ..streamed(consume) }
}

pub(super) fn processed(assignment: u64, offset: i64) -> v1::PartitionUpdate {
    v1::PartitionUpdate { assignment, processed: Some(offset), ..Default::default() }
}

pub(super) fn acting(action: v1::PartitionAction, update: v1::PartitionUpdate) -> v1::PartitionUpdate {
    v1::PartitionUpdate { action: action.into(), ..update }
}

impl Session {
    pub(super) async fn open(b: &Broker, start: v1::ConsumeStreamStart) -> Self {
        Self::through(start, |requests| async move { stub(b).consume_stream(requests).await }).await.unwrap()
    }

    /// `call` calls the method with the given requests.
    pub(super) async fn through<F: Future<Output = Result<Response<Responses>, Status>>>(
        start: v1::ConsumeStreamStart,
        call: impl FnOnce(UnboundedReceiver<v1::ConsumeStreamRequest>) -> F,
    ) -> Result<Self, Status> {
        let (requests, outgoing) = unbounded();
        requests
            .unbounded_send(v1::ConsumeStreamRequest { start: Some(start), ..Default::default() })
            .unwrap();
        let responses = Box::pin(call(outgoing)).await?.into_inner();
        Ok(Self {
            requests,
            responses,
            seen: v1::ConsumeStreamResponse::default(),
            redriven: Vec::new(),
            rewinds: BTreeMap::new(),
        })
    }

    pub(super) fn send(&self, request: v1::ConsumeStreamRequest) {
        self.requests.unbounded_send(request).unwrap();
    }

    pub(super) fn report(&mut self, updates: Vec<v1::PartitionUpdate>) {
        for update in &updates {
            let rewinds =
                matches!(update.action(), v1::PartitionAction::Pause | v1::PartitionAction::BackOff);
            if rewinds || update.seek.is_some() {
                *self.rewinds.entry(update.assignment).or_default() += 1;
                self.seen.deliveries.retain(|d| d.assignment != update.assignment);
            }
        }
        self.send(v1::ConsumeStreamRequest { updates, ..Default::default() });
    }

    /// Adds a response to `seen`. Returns false once the stream has ended with OK.
    async fn read(&mut self) -> Result<bool, Status> {
        let Some(mut response) = within("a response", self.responses.message()).await? else {
            return Ok(false);
        };
        response.deliveries.retain(|d| d.rewinds == self.rewinds.get(&d.assignment).copied().unwrap_or(0));
        self.seen.assigned.extend(response.assigned);
        self.redriven.extend(response.deliveries.iter().flat_map(|d| &d.redriven));
        self.seen.deliveries.extend(response.deliveries);
        self.seen.committed.extend(response.committed);
        self.seen.revoked.extend(response.revoked);
        self.seen.lost.extend(response.lost);
        self.seen.released.extend(response.released);
        self.seen.verdicts.extend(response.verdicts);
        self.seen.failures.extend(response.failures);
        self.seen.loss_reasons.extend(response.loss_reasons);
        self.seen.committed_outputs += response.committed_outputs;
        self.seen.committed_dead_letters += response.committed_dead_letters;
        self.seen.caught_up |= response.caught_up;
        self.seen.resumable |= response.resumable;
        self.seen.confirmed |= response.confirmed;
        if !response.resume_token.is_empty() {
            self.seen.resume_token = response.resume_token;
        }
        Ok(true)
    }

    pub(super) async fn until(&mut self, fits: impl Fn(&Self) -> bool) {
        while !fits(self) {
            assert!(self.read().await.unwrap(), "the stream has ended");
        }
    }

    /// Reads the rest of the stream.
    pub(super) async fn end(&mut self) -> Result<(), Status> {
        while self.read().await? {}
        Ok(())
    }

    /// Returns the lists of all responses.
    pub(super) async fn close(mut self) -> v1::ConsumeStreamResponse {
        self.requests.close_channel();
        self.end().await.unwrap();
        self.seen
    }

    pub(super) fn assignment(&self, id: u64) -> &v1::PartitionAssignment {
        self.seen.assigned.iter().find(|a| a.id == id).unwrap()
    }

    /// The records of the deliveries in `seen`.
    pub(super) fn records(&self) -> Vec<v1::ConsumedRecord> {
        self.seen.deliveries.iter().flat_map(|d| self.decode(d)).collect()
    }

    fn decode(&self, delivery: &v1::PartitionDelivery) -> Vec<v1::ConsumedRecord> {
        let partition = self.assignment(delivery.assignment).partition;
        let consumed =
            |offset, key, value| v1::ConsumedRecord { partition, offset, key, value, ..Default::default() };
        let mut records: Vec<_> =
            delivery.records.iter().map(|r| consumed(r.offset, r.key.clone(), r.value.clone())).collect();
        for stored in &delivery.batches {
            for r in tidemill_record::records(&stored.batch, &Limits::DEFAULT).unwrap().map(Result::unwrap) {
                let offset = stored.base_offset + i64::from(r.offset_delta);
                if (delivery.offset..delivery.next_offset).contains(&offset) {
                    records.push(consumed(offset, r.key, r.value));
                }
            }
        }
        records
    }

    /// Processes deliveries until they have had `count` records. Those of the assignment `stuck` stay in `seen`.
    pub(super) async fn process(&mut self, count: usize, stuck: Option<u64>) -> Vec<v1::ConsumedRecord> {
        let (mut records, is_stuck) = (Vec::new(), |d: &v1::PartitionDelivery| Some(d.assignment) == stuck);
        while records.len() < count {
            self.until(|s| !s.seen.deliveries.iter().all(is_stuck)).await;
            let (kept, taken): (Vec<_>, Vec<_>) = self.seen.deliveries.drain(..).partition(is_stuck);
            self.seen.deliveries = kept;
            records.extend(taken.iter().flat_map(|d| self.decode(d)));
            self.report(taken.iter().map(|d| processed(d.assignment, d.next_offset)).collect());
        }
        assert_eq!(records.len(), count);
        records
    }
}
