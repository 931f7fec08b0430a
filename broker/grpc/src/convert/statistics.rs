//! Lists with figures.

use tidemill_broker_core::api::{ListPage, ListQuery, QueueStatistics};
use tidemill_proto::v1;

use super::count;

pub(crate) fn query(query: Option<v1::ListQuery>) -> ListQuery {
    let v1::ListQuery { search, sort_by, reverse, offset, limit } = query.unwrap_or_default();
    ListQuery { search, sort_by, reverse, offset: offset as usize, limit: limit as usize }
}

fn split<T>(page: ListPage<T>) -> (Vec<T>, v1::ListSummary) {
    let summary =
        v1::ListSummary { total: count(page.total), missing: page.missing, incomplete: page.incomplete };
    (page.rows, summary)
}

pub(crate) fn topics(page: ListPage<v1::TopicStatistics>) -> v1::ListTopicStatisticsResponse {
    let (topics, summary) = split(page);
    v1::ListTopicStatisticsResponse { topics, summary: Some(summary) }
}

pub(crate) fn groups(page: ListPage<v1::GroupStatistics>) -> v1::ListGroupStatisticsResponse {
    let (groups, summary) = split(page);
    v1::ListGroupStatisticsResponse { groups, summary: Some(summary) }
}

pub(crate) fn queues(page: ListPage<QueueStatistics>) -> v1::ListQueueStatisticsResponse {
    let (rows, summary) = split(page);
    let queues = rows.into_iter().map(|q| v1::QueueStatistics {
        available: q.stats.map(|s| s.available + s.unread),
        in_flight: q.stats.map(|s| s.in_flight),
        delayed: q.stats.map(|s| s.delayed),
        oldest_ms: q.stats.and_then(|s| s.oldest_ms),
        dead_lettered: q.stats.map(|s| s.dead_lettered),
        stored_bytes: q.stored_bytes,
        written_per_second: q.written_per_second,
        acknowledged_per_second: q.acknowledged_per_second,
        paused: q.info.paused,
        state: q.info.state(q.stats),
        declared: q.declared.map(Into::into),
        name: q.info.name,
    });
    v1::ListQueueStatisticsResponse { queues: queues.collect(), summary: Some(summary) }
}

pub(crate) fn connections(page: ListPage<v1::ClientConnection>) -> v1::ListConnectionsResponse {
    let (connections, summary) = split(page);
    v1::ListConnectionsResponse { connections, summary: Some(summary) }
}
