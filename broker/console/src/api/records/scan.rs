//! Takes one response's records from several partitions: a page in the order of time, or the next matches of a search.

use std::{collections::VecDeque, time::Duration};

use futures::future::join_all;
use tidemill_broker_core::{Deadline, RequestError};

use super::{
    decode::Row,
    lane::{Direction, Lane, Query},
};

/// Records on a page. A search responds once it has this many.
const ROWS: usize = 64;
/// Partitions that are read at once.
pub(super) const CONCURRENCY: usize = 16;
/// How long a page looks for the first record of every partition.
const FIRST_RECORDS_TIME: Duration = Duration::from_secs(5);
/// How long a page then reads on before it responds with what it has.
const PAGE_TIME: Duration = Duration::from_secs(3);
/// How long a search reads before it reports its progress.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// The next records in the query's direction. It stops early after about `max_bytes`.
pub(super) async fn next_rows(query: &Query<'_>, lanes: &mut [Lane], max_bytes: usize) -> Vec<Row> {
    if query.is_search() {
        search(query, lanes, max_bytes).await
    } else {
        page(query, lanes, max_bytes).await
    }
}

/// Reads the partitions a few at a time, so the matches are in order only within each partition.
async fn search(query: &Query<'_>, lanes: &mut [Lane], max_bytes: usize) -> Vec<Row> {
    let (deadline, mut rows, mut bytes) = (Deadline::within(SEARCH_TIME), Vec::new(), 0_usize);
    loop {
        let mut group: Vec<&mut Lane> =
            lanes.iter_mut().filter(|l| l.needs_step()).take(CONCURRENCY).collect();
        if group.is_empty() {
            return rows;
        }
        let want = (ROWS - rows.len()).div_ceil(group.len());
        bytes += step_all(query, &mut group, want).await;
        for lane in group {
            rows.extend(lane.found.drain(..).map(|found| found.row));
        }
        if rows.len() >= ROWS || bytes >= max_bytes || deadline.passed() {
            return rows;
        }
    }
}

async fn step_all(query: &Query<'_>, group: &mut [&mut Lane], want: usize) -> usize {
    let mut steps = Vec::with_capacity(group.len());
    for lane in group {
        steps.push(lane.step(query, want));
    }
    join_all(steps).await.into_iter().sum()
}

/// Merges the partitions by the time of their next records. Each partition stays in the order of its offsets.
async fn page(query: &Query<'_>, lanes: &mut [Lane], max_bytes: usize) -> Vec<Row> {
    let mut leaders = leaders(query, lanes).await;
    let (deadline, mut rows, mut bytes) = (Deadline::within(PAGE_TIME), Vec::new(), 0_usize);
    let mut taken = vec![0_usize; leaders.len()];
    while rows.len() < ROWS {
        // Partitions take turns among records of the same millisecond.
        let next = (0..leaders.len()).filter_map(|i| Some((rank(query, leaders[i])?, taken[i], i))).min();
        let Some((_, _, i)) = next else { break };
        let lane = &mut *leaders[i];
        rows.extend(lane.found.pop_front().map(|found| found.row));
        taken[i] += 1;
        while rows.len() < ROWS && lane.needs_step() && bytes < max_bytes && !deadline.passed() {
            // Reading ahead no further than it has come keeps the memory in proportion to the page.
            bytes += lane.step(query, taken[i].min(ROWS - rows.len())).await;
        }
        // Its next record is unknown, and may come before those of the other partitions.
        if lane.found.is_empty() && lane.remaining() > 0 {
            break;
        }
    }
    rows
}

/// Finds the next record of every partition, and returns the partitions that can have one on the page.
async fn leaders<'a>(query: &Query<'_>, lanes: &'a mut [Lane]) -> Vec<&'a mut Lane> {
    let deadline = Deadline::within(FIRST_RECORDS_TIME);
    let mut leaders: Vec<&mut Lane> = Vec::new();
    let mut waiting: VecDeque<&mut Lane> = lanes.iter_mut().filter(|l| l.needs_step()).collect();
    while !waiting.is_empty() && !deadline.passed() {
        let mut group: Vec<&mut Lane> = waiting.drain(..waiting.len().min(CONCURRENCY)).collect();
        step_all(query, &mut group, 1).await;
        for lane in group {
            if lane.needs_step() {
                waiting.push_back(lane);
            } else if !lane.found.is_empty() {
                leaders.push(lane);
            }
        }
        leaders.sort_by_key(|lane| (rank(query, lane), lane.partition));
        for lane in leaders.split_off(leaders.len().min(ROWS)) {
            lane.put_back();
        }
    }
    for lane in waiting {
        lane.error = Some(RequestError::deadline());
    }
    leaders
}

/// The lane with the lowest rank has the next record of the page.
fn rank(query: &Query<'_>, lane: &Lane) -> Option<i64> {
    let time_ms = lane.found.front()?.time_ms;
    Some(if query.direction == Direction::Older { time_ms.saturating_neg() } else { time_ms })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use futures::future::BoxFuture;
    use tidemill_broker_core::api::{FetchedPartition, Header, Record};
    use tidemill_types::Offset;

    use super::*;
    use crate::api::records::lane::{Log, MAX_READ};

    /// Partitions that all end at `end`. One without records fails.
    struct Topic {
        partitions: Vec<Vec<(Offset, Record)>>,
        end: Offset,
        reads: AtomicUsize,
    }

    impl Log for Topic {
        fn read(
            &self,
            partition: u32,
            from: Offset,
            max_bytes: u32,
        ) -> BoxFuture<'_, Result<FetchedPartition, RequestError>> {
            Box::pin(async move {
                self.reads.fetch_add(1, Ordering::Relaxed);
                let stored = &self.partitions[partition as usize];
                if stored.is_empty() {
                    return Err(RequestError::not_ready("it is moving"));
                }
                let mut read = FetchedPartition { next_offset: self.end, ..FetchedPartition::default() };
                let mut bytes = 0;
                for (offset, record) in stored.iter().filter(|(offset, _)| *offset >= from) {
                    bytes += 64 + record.value.as_ref().unwrap().len();
                    if bytes > max_bytes as usize && !read.records.is_empty() {
                        read.next_offset = *offset;
                        break;
                    }
                    read.records.push((*offset, record.clone()));
                }
                Ok(read)
            })
        }
    }

    fn record(offset: i64, timestamp_ms: i64, value: &str) -> (Offset, Record) {
        let value = Some(Bytes::copy_from_slice(value.as_bytes()));
        (Offset(offset), Record { value, timestamp_ms, ..Record::default() })
    }

    fn topic(end: i64, partitions: Vec<Vec<(Offset, Record)>>) -> Topic {
        Topic { partitions, end: Offset(end), reads: AtomicUsize::new(0) }
    }

    /// The partition and offset of every row of every response, until only failing partitions are left.
    async fn read_all(topic: &Topic, direction: Direction, text: &str, max_bytes: usize) -> Vec<(i64, i64)> {
        let query = Query { log: topic, direction, key: "", text, read_bytes: MAX_READ };
        let (start, limit) =
            if direction == Direction::Older { (topic.end, Offset(0)) } else { (Offset(0), topic.end) };
        let (mut cursor, mut places) = (vec![start; topic.partitions.len()], Vec::new());
        loop {
            let mut lanes: Vec<Lane> = (0..)
                .zip(&cursor)
                .map(|(partition, at)| Lane::new(partition, direction, *at, limit))
                .collect();
            let rows = next_rows(&query, &mut lanes, max_bytes).await;
            places.extend(
                rows.iter()
                    .map(|r| (r.json["partition"].as_i64().unwrap(), r.json["offset"].as_i64().unwrap())),
            );
            if lanes.iter().all(|lane| lane.remaining() == 0 || lane.error.is_some()) {
                return places;
            }
            let next: Vec<Offset> = lanes.iter().map(Lane::position).collect();
            assert_ne!(next, cursor, "a request made no progress");
            cursor = next;
        }
    }

    #[tokio::test]
    async fn pages_have_every_record_once_in_the_order_of_time() {
        let partition = |p: i64| (0..3).map(|offset| record(offset, offset * 100 + p, "v")).collect();
        let topic = topic(3, (0..100).map(partition).collect());
        let mut expected: Vec<(i64, i64)> = (0..300).map(|time| (time % 100, time / 100)).collect();
        assert_eq!(read_all(&topic, Direction::Newer, "", usize::MAX).await, expected);
        expected.reverse();
        assert_eq!(read_all(&topic, Direction::Older, "", usize::MAX).await, expected);
    }

    #[tokio::test]
    async fn the_newest_record_comes_first_whatever_is_before_it() {
        let large = "x".repeat(2 * MAX_READ);
        let topic = topic(4, vec![vec![record(0, 1, &large), record(1, 2, &large), record(2, 3, "new")]]);
        assert_eq!(read_all(&topic, Direction::Older, "", 1).await, [(0, 2), (0, 1), (0, 0)]);
    }

    #[tokio::test]
    async fn a_gap_of_a_billion_offsets_takes_few_reads() {
        let (value, end) = ("x".repeat(30_000), 1_000_000_000);
        let records = (0..100).chain([end - 2]).map(|offset| record(offset, 1, &value)).collect();
        let topic = topic(end, vec![records]);
        let expected: Vec<(i64, i64)> = (0..100).chain([end - 2]).rev().map(|offset| (0, offset)).collect();
        assert_eq!(read_all(&topic, Direction::Older, "", usize::MAX).await, expected);
        assert!(topic.reads.load(Ordering::Relaxed) < 500);
    }

    #[tokio::test]
    async fn partitions_take_turns_within_a_millisecond_and_a_failing_one_stops_no_other() {
        let same = || vec![record(0, 7, "v"), record(1, 7, "v")];
        let topic = topic(2, vec![same(), Vec::new(), same()]);
        assert_eq!(
            read_all(&topic, Direction::Older, "", usize::MAX).await,
            [(0, 1), (2, 1), (0, 0), (2, 0)]
        );
    }

    #[tokio::test]
    async fn a_search_finds_every_match_in_both_directions() {
        let value = |offset: i64| if offset % 10 == 0 { "a needle" } else { "hay" };
        let mut records: Vec<_> = (0..2_000).map(|offset| record(offset, 1, value(offset))).collect();
        records[1_999].1.headers.push(Header { key: "id".to_owned(), value: Some("needle".into()) });
        let topic = topic(2_001, vec![records]);
        let mut expected: Vec<(i64, i64)> = (0..2_000).step_by(10).chain([1_999]).map(|o| (0, o)).collect();
        assert_eq!(read_all(&topic, Direction::Newer, "needle", 1).await, expected);
        expected.reverse();
        assert_eq!(read_all(&topic, Direction::Older, "needle", 1).await, expected);
    }
}
