//! Lists with figures.

use tidemill_broker_core::api::{ListPage, ListQuery};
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

pub(crate) fn queues(page: ListPage<v1::QueueStatistics>) -> v1::ListQueueStatisticsResponse {
    let (queues, summary) = split(page);
    v1::ListQueueStatisticsResponse { queues, summary: Some(summary) }
}

pub(crate) fn connections(page: ListPage<v1::ClientConnection>) -> v1::ListConnectionsResponse {
    let (connections, summary) = split(page);
    v1::ListConnectionsResponse { connections, summary: Some(summary) }
}
