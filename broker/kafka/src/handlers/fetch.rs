//! `Fetch`. Batches are sent with a new offset and epoch. Small ones may be merged, except for a mirror.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_core::{
    Deadline, ResponseCharge, Rotation, SessionKey, SessionTopic,
    api::{self, Isolation},
    limits,
};
use tidemill_kafka_wire::{
    Code, MIRROR_CLIENT_PREFIX, RecordBatch, Records,
    messages::{
        FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchedPartition, FetchedTopic,
        MarkedGrowth, WithheldOffsets,
    },
};
use tidemill_partition_log::GapKind;
use tidemill_record::control::{Marker, MarkerKind, marker_batch};
use tidemill_types::{Offset, TopicId, growth::MAX_MARKS};

use crate::{
    call::Call,
    codes,
    fetch_sessions::{Resolved, Session, TOPIC_IDS, is_incremental, topic_key},
    names,
};

/// Time for the reads themselves, after the wait for data.
const READ_TIMEOUT: Duration = Duration::from_secs(25);
/// The most ranges of redriven messages in one partition of a response to a mirror.
const MAX_WITHHELD: usize = 256;

pub(super) fn isolation(level: i8) -> Isolation {
    if level == 0 { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
}

pub(crate) fn size(bytes: i32) -> u32 {
    bytes.max(1).unsigned_abs().min(limits::MAX_FETCH_BYTES)
}

pub(crate) async fn fetch(mut call: Call, mut request: FetchRequest) -> (FetchResponse, ResponseCharge) {
    call.broker.metadata().note_client_zone(&mut call.ctx, &request.rack);
    let sessions = call.fetch_sessions.clone();
    let mut sessions = sessions.lock().await;
    // A mirror's link is usually long, so it gets as much for each round trip as it asks for.
    let rotation = (!is_mirror(&call)).then(|| sessions.rotation.clone());
    let rotation = rotation.as_ref();
    let resolved: Vec<Resolved> = request.topics.iter().map(|topic| resolve(&call, topic)).collect();
    let allowance = call.record_bytes();
    let session = if is_incremental(&request) {
        match sessions.advance(&call, &request, &resolved) {
            Ok(session) => Some(session),
            Err(error) => return (FetchResponse { error, ..Default::default() }, ResponseCharge::default()),
        }
    } else {
        allowance.and_then(|_| sessions.open(&call, &request, &resolved))
    };
    let Some(allowance) = allowance else {
        // Clients accept a response without partitions only if it has a throttle time.
        let session_id = session.map_or(0, |session| session.id);
        return (
            FetchResponse { throttle_ms: 1, session_id, ..Default::default() },
            ResponseCharge::default(),
        );
    };
    request.max_bytes = request.max_bytes.min(allowance);
    let waits = resolved.iter().all(Result::is_ok);
    let max_wait_ms =
        if waits { request.max_wait_ms.max(0).unsigned_abs().min(limits::MAX_FETCH_WAIT_MS) } else { 0 };
    call.ctx.deadline = Deadline::within(Duration::from_millis(max_wait_ms.into()) + READ_TIMEOUT);
    let read = api::FetchRequest {
        min_bytes: size(request.min_bytes),
        max_bytes: size(request.max_bytes),
        max_wait_ms,
        isolation: isolation(request.isolation_level),
        merge_batches: !is_mirror(&call),
        ..Default::default()
    };
    let Some(session) = session else { return fetch_listed(&call, request, resolved, read, rotation).await };
    let session_id = session.id;
    match call.broker.reads().fetch_in_session(&call.ctx, &mut session.partitions, read, rotation).await {
        Ok((found, charge)) => {
            let topics = if is_incremental(&request) {
                changed_topics(&call, session, found)
            } else {
                listed_topics(&call, request, session, found)
            };
            (FetchResponse { session_id, topics, ..Default::default() }, charge)
        }
        // An incremental response cannot list every partition. The client tries again with its next request.
        Err(error) if is_incremental(&request) => {
            tracing::debug!(%error, "a fetch in a session has read nothing");
            (FetchResponse { session_id, ..Default::default() }, ResponseCharge::default())
        }
        Err(error) => {
            let code = codes::read(&error);
            let topics = request.topics.into_iter().map(|topic| respond(topic, |_| Err(code))).collect();
            (FetchResponse { session_id, topics, ..Default::default() }, ResponseCharge::default())
        }
    }
}

/// A topic of a full response, with one result for each partition of the request.
fn respond(
    topic: FetchTopic,
    mut result: impl FnMut(&FetchPartition) -> Result<FetchedPartition, Code>,
) -> FetchedTopic {
    let partitions = topic.partitions.iter().map(|p| with_index(p.index, result(p))).collect();
    FetchedTopic { partitions, name: topic.name, id: topic.id, growths: Vec::new() }
}

fn with_index(index: i32, result: Result<FetchedPartition, Code>) -> FetchedPartition {
    FetchedPartition {
        index,
        ..result.unwrap_or_else(|error| FetchedPartition { error, ..Default::default() })
    }
}

/// Whether the client is the mirror of another cluster. Every release names itself in this way.
fn is_mirror(call: &Call) -> bool {
    call.header.client_id.starts_with(MIRROR_CLIENT_PREFIX)
}

fn convert(call: &Call, offset: i64, found: api::FetchedPartition) -> Result<FetchedPartition, Code> {
    if is_mirror(call) { for_mirror(offset, found) } else { translate(offset, found) }
}

/// The topics of an incremental response. `found` is in the order of its keys.
fn changed_topics(
    call: &Call,
    session: &Session,
    found: Vec<(SessionKey, api::FetchedPartition)>,
) -> Vec<FetchedTopic> {
    let (mut topics, mut last): (Vec<FetchedTopic>, Option<SessionTopic>) = (Vec::new(), None);
    for (key, found) in found {
        let offset = session.partitions.offset(&key).unwrap_or(found.next_offset);
        let partition = with_index(key.1.cast_signed(), convert(call, offset.0, found));
        if let Some(topic) = topics.last_mut().filter(|_| last.as_ref() == Some(&key.0)) {
            topic.partitions.push(partition);
            continue;
        }
        let mut topic = FetchedTopic { partitions: vec![partition], ..Default::default() };
        match &key.0 {
            SessionTopic::Name(name) => topic.name = name.to_string(),
            SessionTopic::Id(id) => topic.id = names::topic_uuid(&call.broker, *id),
        }
        topics.push(topic);
        last = Some(key.0);
    }
    topics
}

/// The topics of a full response. A partition that is not in `found` has the offsets of its previous result.
fn listed_topics(
    call: &Call,
    request: FetchRequest,
    session: &Session,
    found: Vec<(SessionKey, api::FetchedPartition)>,
) -> Vec<FetchedTopic> {
    let mut found: BTreeMap<SessionKey, api::FetchedPartition> = found.into_iter().collect();
    let topic = |topic: FetchTopic| {
        let mut key = (topic_key(call, &topic.name, topic.id), 0);
        respond(topic, |p| {
            key.1 = names::index(p.index);
            if let Some(found) = found.remove(&key) {
                return convert(call, p.offset, found);
            }
            let ends = session.partitions.ends(&key).ok_or(Code::UNKNOWN_SERVER_ERROR)?;
            Ok(FetchedPartition {
                high_watermark: ends.high_watermark.0,
                last_stable_offset: ends.last_stable_offset.0,
                log_start: ends.log_start.0,
                ..Default::default()
            })
        })
    };
    request.topics.into_iter().map(topic).collect()
}

/// Reads every partition of the request, without a session.
async fn fetch_listed(
    call: &Call,
    request: FetchRequest,
    resolved: Vec<Resolved>,
    read: api::FetchRequest,
    rotation: Option<&Rotation>,
) -> (FetchResponse, ResponseCharge) {
    let mut partitions = Vec::new();
    for (topic, (name, id)) in
        request.topics.iter().zip(&resolved).filter_map(|(t, r)| Some((t, r.as_ref().ok()?)))
    {
        partitions.extend(topic.partitions.iter().map(|p| api::FetchPartition {
            topic: name.clone(),
            topic_id: *id,
            partition: names::index(p.index),
            epoch: names::epoch(p.current_leader_epoch),
            offset: Offset(p.offset),
            max_bytes: size(p.max_bytes),
        }));
    }
    let read = api::FetchRequest { partitions, ..read };
    let (found, failure) = match call.broker.reads().fetch_in_turn(&call.ctx, read, rotation).await {
        Ok(found) => (found, Code::UNKNOWN_SERVER_ERROR),
        Err(e) => (api::FetchResponse::default(), codes::read(&e)),
    };
    let mut results = found.partitions.into_iter();
    let mut marks_left = MAX_MARKS;
    let topics = request.topics.into_iter().zip(resolved).map(|(topic, resolved)| {
        let grown_to = u32::try_from(topic.grown_to);
        let mut fetched = respond(topic, |p| {
            resolved.as_ref().map_err(|code| *code)?;
            convert(call, p.offset, results.next().ok_or(failure)?)
        });
        if let (Ok(grown_to), Ok((_, Some(id)))) = (grown_to, resolved) {
            add_growths(call, id, grown_to, &mut fetched, &mut marks_left);
        }
        fetched
    });
    (FetchResponse { topics: topics.collect(), ..Default::default() }, found.charge)
}

/// Adds the growths that a mirror lacks. If their marks do not fit, the topic's records wait for a later response too.
fn add_growths(call: &Call, id: TopicId, grown_to: u32, topic: &mut FetchedTopic, marks_left: &mut usize) {
    // Only a successful read shows that the client may see the topic.
    if !is_mirror(call) || topic.partitions.iter().all(|p| p.error != Code::NONE) {
        return;
    }
    let growths = call.broker.metadata().marks_after(id, grown_to);
    let Some(left) = marks_left.checked_sub(growths.iter().map(|(_, marks)| marks.len()).sum()) else {
        for partition in &mut topic.partitions {
            partition.records = Records::default();
        }
        return;
    };
    *marks_left = left;
    for (to, marks) in growths {
        topic
            .growths
            .push(MarkedGrowth { to: to.cast_signed(), marks: marks.iter().map(|mark| mark.0).collect() });
    }
}

fn resolve(call: &Call, topic: &FetchTopic) -> Resolved {
    if call.header.version >= TOPIC_IDS {
        let (name, id) = names::topic_of(call, topic.id).ok_or(Code::UNKNOWN_TOPIC_ID)?;
        return Ok((name, Some(id)));
    }
    if names::is_internal(&topic.name) {
        return Err(Code::UNKNOWN_TOPIC_OR_PARTITION);
    }
    Ok((topic.name.clone(), None))
}

fn translate(offset: i64, found: api::FetchedPartition) -> Result<FetchedPartition, Code> {
    match (&found.error, found.gap) {
        _ if offset < 0 => return Err(Code::OFFSET_OUT_OF_RANGE),
        (Some(e), _) => return Err(codes::read(e)),
        (None, Some(gap)) if gap.kind == GapKind::Trimmed => return Err(Code::OFFSET_OUT_OF_RANGE),
        (None, Some(gap)) if gap.kind == GapKind::DataLoss => {
            tracing::warn!(topic = found.topic, partition = found.partition, from = %gap.from, to = %gap.to, "a Kafka consumer skips lost records");
        }
        _ => {}
    }
    let leader_epoch = names::leader_epoch(found.epoch);
    let mut batches = Vec::with_capacity(found.batches.len() + 1);
    let mut end = offset;
    for stored in found.batches {
        // Each batch of a series needs the current epoch too, because clients order their positions by it.
        let (mut base_offset, mut at) = (stored.base_offset.0, 0);
        for header in stored.headers() {
            let rest = stored.bytes.slice(at + RecordBatch::PREFIX..at + header.size());
            batches.push(RecordBatch { base_offset, leader_epoch, rest });
            base_offset += i64::from(header.last_offset_delta) + 1;
            at += header.size();
        }
        if at < stored.bytes.len() {
            return Err(Code::CORRUPT_MESSAGE);
        }
        end = end.max(base_offset);
    }
    if found.next_offset.0 > end {
        batches.push(skip_to(found.next_offset, leader_epoch)?);
    }
    Ok(FetchedPartition {
        high_watermark: found.high_watermark.0,
        last_stable_offset: found.last_stable_offset.0,
        log_start: found.log_start.0,
        records: Records(batches),
        ..Default::default()
    })
}

/// As [`translate`], with the offsets that had records and are passed over, so that the mirror can count them.
fn for_mirror(offset: i64, mut found: api::FetchedPartition) -> Result<FetchedPartition, Code> {
    if let Some(limit) = found.redriven.get(MAX_WITHHELD).map(|offsets| offsets.start) {
        found.batches.retain(|batch| batch.base_offset < limit);
        found.next_offset = limit;
    }
    let listed = found.redriven.iter().take(MAX_WITHHELD);
    let withheld = listed.map(|range| WithheldOffsets { from: range.start.0, to: range.end.0 }).collect();
    let lost_until = found.gap.filter(|gap| gap.kind == GapKind::DataLoss).map_or(-1, |gap| gap.to.0);
    Ok(FetchedPartition { lost_until, withheld, ..translate(offset, found)? })
}

/// A batch without records for the application that moves a consumer to `next`, past markers, aborted records or a gap.
///
/// It is a commit marker of producer 0, which is never allocated. Not every client advances on an empty batch.
fn skip_to(next: Offset, leader_epoch: i32) -> Result<RecordBatch, Code> {
    let (marker, base_offset) = (Marker { kind: MarkerKind::Commit, coordinator_epoch: 0 }, next.0 - 1);
    let batch = marker_batch(marker, 0, 0, 0, Offset(base_offset), leader_epoch)
        .map_err(|_| Code::UNKNOWN_SERVER_ERROR)?;
    Ok(RecordBatch { base_offset, leader_epoch, rest: batch.slice(RecordBatch::PREFIX..) })
}

#[cfg(test)]
mod tests {
    use tidemill_partition_log::Gap;

    use super::*;

    #[test]
    fn a_consumer_passes_a_gap_but_not_the_log_start() {
        let fetch = |kind| {
            let gap = Some(Gap { kind, from: Offset(3), to: Offset(9) });
            translate(3, api::FetchedPartition { next_offset: Offset(9), gap, ..Default::default() })
        };
        for kind in [GapKind::Compacted, GapKind::DataLoss] {
            let batches = fetch(kind).unwrap().records.0;
            assert_eq!(batches.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(), [8]);
        }
        assert_eq!(fetch(GapKind::Trimmed), Err(Code::OFFSET_OUT_OF_RANGE));
    }

    #[test]
    fn only_a_mirror_is_told_which_offsets_had_records() {
        let found = |kind, ranges: i64| api::FetchedPartition {
            next_offset: Offset(2_000),
            gap: Some(Gap { kind, from: Offset(3), to: Offset(9) }),
            redriven: (0..ranges).map(|n| Offset(10 + 2 * n)..Offset(11 + 2 * n)).collect(),
            ..Default::default()
        };
        let told =
            |sent: FetchedPartition| (sent.lost_until, sent.withheld.len(), sent.records.0[0].base_offset);
        assert_eq!(told(translate(3, found(GapKind::DataLoss, 2)).unwrap()), (-1, 0, 1_999));
        assert_eq!(told(for_mirror(3, found(GapKind::DataLoss, 2)).unwrap()), (9, 2, 1_999));
        // The response ends before the first range that it cannot list.
        assert_eq!(told(for_mirror(3, found(GapKind::Compacted, 300)).unwrap()), (-1, 256, 521));
    }

    #[test]
    fn each_batch_of_a_series_gets_its_offset() {
        use tidemill_record::{BatchBuilder, Compression, Limits};
        let written = [1, 3, 2].map(|records| {
            let mut builder = BatchBuilder::new(Limits::DEFAULT);
            for _ in 0..records {
                builder.append(1, None, Some(b"v"), &[]).unwrap();
            }
            builder.finish(Compression::Lz4, None).unwrap()
        });
        let send = |series: &[u8]| {
            let bytes = series.to_vec().into();
            let batches = vec![tidemill_partition_log::StoredBatch {
                base_offset: Offset(5),
                append_time_ms: 1,
                bytes,
            }];
            translate(5, api::FetchedPartition { next_offset: Offset(11), batches, ..Default::default() })
        };
        let series = written.concat();
        let sent = send(&series).unwrap().records.0;
        assert_eq!(sent.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(), [5, 6, 9]);
        for (sent, written) in sent.iter().zip(&written) {
            assert_eq!(sent.rest, written.slice(RecordBatch::PREFIX..));
        }
        assert_eq!(send(&series[..series.len() - 1]), Err(Code::CORRUPT_MESSAGE));
    }

    #[test]
    fn a_consumer_passes_the_offsets_after_the_last_batch_of_a_mirror() {
        use tidemill_record::{BatchBuilder, Compression, Limits};
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        builder.append(1, None, Some(b"v"), &[]).unwrap();
        let bytes = builder.finish(Compression::None, None).unwrap();
        let stored = tidemill_partition_log::StoredBatch { base_offset: Offset(5), append_time_ms: 1, bytes };
        for (batches, expected) in [(vec![stored], vec![5, 8]), (Vec::new(), vec![8])] {
            let found = api::FetchedPartition { next_offset: Offset(9), batches, ..Default::default() };
            let sent = translate(3, found).unwrap().records.0;
            assert_eq!(sent.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(), expected);
        }
    }
}
