//! `ShareFetch` and `ShareAcknowledge`. The queue's coordinator holds the leases, so any broker serves any partition.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use tidemill_broker_core::{
    RequestError,
    api::{AcquireRequest, AcquiredBatch, ShareAction},
};
use tidemill_kafka_wire::{Code, RecordBatch, Uuid, messages::*};
use tidemill_types::{ErrorCode, PartitionId, user::Permission};

use crate::{
    call::Call,
    codes::{self, Refusal},
    names,
    share_sessions::{CLOSE, OPEN, Session},
};

/// The kinds of acknowledgements. A gap is an offset at which the client found no record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// Clients repeat a failed fetch at once, so its response waits this long.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// The partitions of a response, by topic id and index.
#[derive(Default)]
struct Results(BTreeMap<(u128, i32), AcquiredPartition>);

impl Results {
    fn of(&mut self, topic: Uuid, index: i32) -> &mut AcquiredPartition {
        self.0.entry((topic.0, index)).or_insert_with(|| AcquiredPartition { index, ..Default::default() })
    }

    fn at(&mut self, call: &Call, id: PartitionId) -> &mut AcquiredPartition {
        self.of(names::topic_uuid(&call.broker, id.topic), id.index.cast_signed())
    }

    fn into_topics(self) -> Vec<AcquiredTopic> {
        let mut topics = BTreeMap::<u128, Vec<AcquiredPartition>>::new();
        for ((id, _), partition) in self.0 {
            topics.entry(id).or_default().push(partition);
        }
        topics.into_iter().map(|(id, partitions)| AcquiredTopic { id: Uuid(id), partitions }).collect()
    }
}

/// Clients treat most codes in these responses as fatal, so only those are used that they expect.
fn failure(e: &RequestError) -> Refusal {
    let code =
        if e.code() == ErrorCode::UnknownQueue { Code::UNKNOWN_TOPIC_OR_PARTITION } else { codes::read(e) };
    Refusal(code, e.to_string())
}

/// A partition that this broker has not seen yet stays in its session, because the client names it only once.
fn partition(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: names::topic_id(topic), index: names::index(index) }
}

fn check_partition(call: &Call, topic: Uuid, index: i32) -> Result<(), Refusal> {
    let unknown = || Refusal(Code::UNKNOWN_TOPIC_ID, "no topic has this id".to_owned());
    let (name, _) = names::topic_of(call, topic).ok_or_else(unknown)?;
    call.check_topic(Permission::Read, &name)?;
    call.broker.admin().partition_id(&call.ctx, &name, names::index(index)).map(drop).map_err(|e| failure(&e))
}

fn action(kind: i8) -> Result<ShareAction, Refusal> {
    match kind {
        ACCEPT => Ok(ShareAction::Acknowledge),
        RELEASE => Ok(ShareAction::Release { delay_ms: None, error: None, not_started: false }),
        GAP | REJECT => Ok(ShareAction::Reject { error: None }),
        RENEW => Ok(ShareAction::Extend { lease_ms: None }),
        _ => Err(Refusal::invalid("expected an acknowledgement type from 0 to 4")),
    }
}

/// Each range of offsets with its action.
fn actions(all: &[Acknowledgements]) -> Result<Vec<(RangeInclusive<u64>, ShareAction)>, Refusal> {
    let (mut ranges, mut previous) = (Vec::new(), -1);
    for Acknowledgements { first_offset, last_offset, kinds } in all {
        if *first_offset <= previous || last_offset < first_offset {
            return Err(Refusal::invalid("expected ascending ranges of offsets that do not overlap"));
        }
        previous = *last_offset;
        let (mut next, last) = (first_offset.unsigned_abs(), last_offset.unsigned_abs());
        match kinds.as_slice() {
            [kind] => ranges.push((next..=last, action(*kind)?)),
            _ if kinds.len() as u64 == last - next + 1 => {
                for same in kinds.chunk_by(|a, b| a == b) {
                    let end = next + same.len() as u64;
                    ranges.push((next..=end - 1, action(same[0])?));
                    next = end;
                }
            }
            _ => return Err(Refusal::invalid("expected one acknowledgement type, or one for each offset")),
        }
    }
    Ok(ranges)
}

fn has_acknowledgements(topics: &[ShareTopic]) -> bool {
    topics.iter().flat_map(|t| &t.partitions).any(|p| !p.acknowledgements.is_empty())
}

/// Applies the acknowledgements of a request. The result has each of its partitions.
async fn settle(call: &Call, session: &Session, topics: &[ShareTopic]) -> Results {
    let (mut results, mut items) = (Results::default(), Vec::new());
    for (topic, p) in topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.id, p))) {
        let result = results.of(topic, p.index);
        if !p.acknowledgements.is_empty() {
            let checked = check_partition(call, topic, p.index).and_then(|()| actions(&p.acknowledgements));
            let listed = checked.map(|ranges| items.push((partition(topic, p.index), ranges)));
            (result.acknowledge_error, result.acknowledge_message) = codes::outcome(listed);
        }
    }
    let ids: Vec<PartitionId> = items.iter().map(|(id, _)| *id).collect();
    if ids.is_empty() {
        return results;
    }
    let settled = call
        .broker
        .queues()
        .share_groups()
        .settle_acquired(&call.ctx, &session.group, session.holder, items)
        .await;
    for (n, id) in ids.into_iter().enumerate() {
        let outcome = match settled.as_ref().map(|all| all.get(n)) {
            Ok(Some(Ok(()))) => continue,
            Ok(_) => {
                Refusal(Code::INVALID_RECORD_STATE, "a record is not acquired by this member".to_owned())
            }
            Err(e) => failure(e),
        };
        let result = results.at(call, id);
        (result.acknowledge_error, result.acknowledge_message) = (outcome.0, Some(outcome.1));
    }
    results
}

fn lease_ms(call: &Call, session: &Session) -> i32 {
    call.broker
        .queues()
        .share_groups()
        .share_lease_ms(&call.ctx, &session.group)
        .and_then(|ms| ms.try_into().ok())
        .unwrap_or(0)
}

pub(crate) async fn fetch(call: Call, mut request: ShareFetchRequest) -> Result<ShareFetchResponse, Refusal> {
    if request.session_epoch == OPEN && has_acknowledgements(&request.topics) {
        return Err(Refusal::invalid("a request that opens a share session cannot acknowledge records"));
    }
    call.check_group(Permission::Read, &request.group)?;
    let (group, mut sessions) = (names::group_or_refusal(&request.group)?, call.share_sessions.lock().await);
    let session = sessions.advance(&call, &group, &request.member, request.session_epoch)?;
    let added = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| partition(t.id, p.index)));
    let forgotten =
        request.forgotten.iter().flat_map(|t| t.partitions.iter().map(|index| partition(t.id, *index)));
    session.update(added, forgotten)?;
    let mut results = settle(&call, session, &request.topics).await;
    request.max_bytes = request.max_bytes.min(call.record_bytes().unwrap_or(0));
    let wants_records = !request.is_renewal && request.max_records > 0 && request.max_bytes > 0;
    if request.session_epoch != CLOSE && wants_records {
        acquire(&call, session, &request, &mut results).await;
    }
    let response = ShareFetchResponse {
        lease_ms: lease_ms(&call, session),
        topics: results.into_topics(),
        ..Default::default()
    };
    if request.session_epoch == CLOSE {
        sessions.close(&call, group, request.member).await;
    }
    Ok(response)
}

async fn acquire(call: &Call, session: &mut Session, request: &ShareFetchRequest, results: &mut Results) {
    let mut partitions = Vec::with_capacity(session.partitions.len());
    for id in &session.partitions {
        match check_partition(call, names::topic_uuid(&call.broker, id.topic), id.index.cast_signed()) {
            Ok(()) => partitions.push(*id),
            Err(refusal) => fail(results.at(call, *id), refusal),
        }
    }
    let wait = Duration::from_millis(request.max_wait_ms.max(0).unsigned_abs().into());
    if partitions.is_empty() {
        return tokio::time::sleep(wait.min(ERROR_DELAY)).await;
    }
    let wanted = AcquireRequest {
        holder: session.holder,
        number: session.begin_request(call),
        partitions: partitions.clone(),
        max_records: request.max_records.unsigned_abs(),
        max_bytes: request.max_bytes.unsigned_abs(),
        wait,
    };
    match call.broker.queues().share_groups().acquire_records(&call.ctx, &session.group, wanted).await {
        Ok(batches) => batches.iter().for_each(|batch| add(results.at(call, batch.partition), batch)),
        Err(e) => {
            partitions.into_iter().for_each(|id| fail(results.at(call, id), failure(&e)));
            tokio::time::sleep(wait.min(ERROR_DELAY)).await;
        }
    }
}

fn fail(partition: &mut AcquiredPartition, Refusal(error, why): Refusal) {
    (partition.error, partition.message) = (error, Some(why));
}

fn add(partition: &mut AcquiredPartition, batch: &AcquiredBatch) {
    let (first_offset, last_offset) =
        (batch.offsets.start().cast_signed(), batch.offsets.end().cast_signed());
    let rest = batch.bytes.slice(RecordBatch::PREFIX..);
    partition.records.0.push(RecordBatch { base_offset: first_offset, leader_epoch: -1, rest });
    let deliveries = batch.deliveries.try_into().unwrap_or(i16::MAX);
    partition.acquired.push(AcquiredRange { first_offset, last_offset, deliveries });
}

pub(crate) async fn acknowledge(
    call: Call,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Refusal> {
    if request.session_epoch == OPEN {
        return Err(Refusal(
            Code::INVALID_SHARE_SESSION_EPOCH,
            "only a fetch opens a share session".to_owned(),
        ));
    }
    call.check_group(Permission::Read, &request.group)?;
    let (group, mut sessions) = (names::group_or_refusal(&request.group)?, call.share_sessions.lock().await);
    let session = sessions.advance(&call, &group, &request.member, request.session_epoch)?;
    let partition = |p: AcquiredPartition| AcknowledgedPartition {
        index: p.index,
        error: p.acknowledge_error,
        message: p.acknowledge_message,
        leader: p.leader,
    };
    let topics = settle(&call, session, &request.topics).await.into_topics().into_iter();
    let topics = topics.map(|t| AcknowledgedTopic {
        id: t.id,
        partitions: t.partitions.into_iter().map(partition).collect(),
    });
    let response = ShareAcknowledgeResponse {
        lease_ms: lease_ms(&call, session),
        topics: topics.collect(),
        ..Default::default()
    };
    if request.session_epoch == CLOSE {
        sessions.close(&call, group, request.member).await;
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(all: &[(i64, i64, &[i8])]) -> Result<Vec<(RangeInclusive<u64>, ShareAction)>, Code> {
        let one = |&(first_offset, last_offset, kinds): &(i64, i64, &[i8])| Acknowledgements {
            first_offset,
            last_offset,
            kinds: kinds.to_vec(),
        };
        actions(&all.iter().map(one).collect::<Vec<_>>()).map_err(|refusal| refusal.0)
    }

    #[test]
    fn acknowledgements_become_ranges_without_being_expanded() {
        let expected = [(0..=1, ACCEPT), (2..=2, RENEW), (9..=i64::MAX.unsigned_abs(), REJECT)];
        assert_eq!(
            ranges(&[(0, 2, &[ACCEPT, ACCEPT, RENEW]), (9, i64::MAX, &[REJECT])]),
            Ok(expected.map(|(range, kind)| (range, action(kind).unwrap())).to_vec())
        );
    }

    #[test]
    fn malformed_acknowledgements_are_refused() {
        for bad in [
            &[(-1, 0, &[ACCEPT][..])][..],
            &[(1, 0, &[ACCEPT])],
            &[(0, 0, &[])],
            &[(0, 0, &[5])],
            &[(0, 2, &[ACCEPT, ACCEPT])],
            &[(0, 1, &[ACCEPT]), (1, 2, &[ACCEPT])],
        ] {
            assert_eq!(ranges(bad), Err(Code::INVALID_REQUEST), "{bad:?}");
        }
    }
}
