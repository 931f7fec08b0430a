//! Lists with figures, and the history of traffic.

use tidemill_broker_core::api::{
    ApplicationName, ClientConnection, GroupStatistics, ListPage, ListQuery, MissingBroker, QueueStatistics,
    TenantReport, TopicStatistics, TrafficHistory, TransferCounts, UsageRow,
};
use tidemill_proto::v1;

use super::count;

pub(crate) fn query(query: Option<v1::ListQuery>) -> ListQuery {
    let v1::ListQuery { search, sort_by, reverse, offset, limit } = query.unwrap_or_default();
    ListQuery { search, sort_by, reverse, offset: offset as usize, limit: limit as usize }
}

fn missing(brokers: Vec<MissingBroker>) -> Vec<v1::MissingBroker> {
    brokers.into_iter().map(|b| v1::MissingBroker { name: b.name, reason: b.reason }).collect()
}

fn transfer(counts: TransferCounts) -> v1::TransferCounts {
    let TransferCounts { records, bytes, cross_zone_bytes, unknown_zone_bytes } = counts;
    v1::TransferCounts { records, bytes, cross_zone_bytes, unknown_zone_bytes }
}

fn usage_row(row: UsageRow) -> v1::UsageRow {
    v1::UsageRow {
        name: row.name,
        written: Some(transfer(row.written)),
        read: Some(transfer(row.read)),
        bookie_bytes: row.bookie_bytes,
        bucket_bytes: row.bucket_bytes,
    }
}

pub(crate) fn tenant(report: TenantReport) -> v1::DescribeTenantResponse {
    v1::DescribeTenantResponse {
        status: Some(report.status.into()),
        total: Some(usage_row(report.total)),
        topics: report.topics.into_iter().map(usage_row).collect(),
        users: report.users.into_iter().map(usage_row).collect(),
        recent_ms: report.recent_ms,
        written_since_start: Some(transfer(report.written_since_start)),
        read_since_start: Some(transfer(report.read_since_start)),
        missing: missing(report.missing),
        unmeasured_partitions: report.unmeasured_partitions as u64,
        omitted_topics: report.omitted_topics as u64,
        omitted_users: report.omitted_users as u64,
    }
}

fn declared(declared: ApplicationName) -> v1::DeclaredName {
    v1::DeclaredName { name: declared.name, virtual_host: declared.virtual_host.unwrap_or_default() }
}

fn split<T>(page: ListPage<T>) -> (Vec<T>, v1::ListSummary) {
    let summary = v1::ListSummary {
        total: count(page.total),
        missing: missing(page.missing),
        incomplete: page.incomplete,
    };
    (page.rows, summary)
}

pub(crate) fn topics(page: ListPage<TopicStatistics>) -> v1::ListTopicStatisticsResponse {
    let (rows, summary) = split(page);
    let topics = rows.into_iter().map(|t| v1::TopicStatistics {
        name: t.name,
        partitions: t.partitions,
        measured_partitions: t.measured_partitions,
        local_bytes: t.local_bytes,
        stored_bytes: t.stored_bytes,
        records_per_second: t.records_per_second,
        bytes_per_second: t.bytes_per_second,
        largest_lag: t.largest_lag,
        declared: t.declared.map(declared),
    });
    v1::ListTopicStatisticsResponse { topics: topics.collect(), summary: Some(summary) }
}

pub(crate) fn groups(page: ListPage<GroupStatistics>) -> v1::ListGroupStatisticsResponse {
    let (rows, summary) = split(page);
    let groups = rows.into_iter().map(|g| v1::GroupStatistics {
        name: g.name,
        members: count(g.members),
        settled: g.settled,
        lag: g.lag,
        records_per_second: g.records_per_second,
    });
    v1::ListGroupStatisticsResponse { groups: groups.collect(), summary: Some(summary) }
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
        declared: q.declared.map(declared),
        name: q.info.name,
    });
    v1::ListQueueStatisticsResponse { queues: queues.collect(), summary: Some(summary) }
}

pub(crate) fn connections(page: ListPage<ClientConnection>) -> v1::ListConnectionsResponse {
    let (rows, summary) = split(page);
    let connections = rows.into_iter().map(|c| v1::ClientConnection {
        broker: c.broker,
        protocol: c.protocol,
        address: c.address,
        user: c.user,
        tls: c.tls,
        age_ms: c.age_ms,
        idle_ms: c.idle_ms,
        name: c.name,
        credential: c.credential,
        person: c.person,
    });
    v1::ListConnectionsResponse { connections: connections.collect(), summary: Some(summary) }
}

pub(crate) fn traffic(history: TrafficHistory) -> v1::DescribeTrafficResponse {
    let points = history.points.into_iter().map(|p| v1::TrafficPoint {
        end_ms: p.end_ms,
        brokers: p.brokers,
        records_in_per_second: p.records_in_per_second,
        bytes_in_per_second: p.bytes_in_per_second,
        bytes_out_per_second: p.bytes_out_per_second,
        write_p50_ms: p.write_p50_ms,
        write_p99_ms: p.write_p99_ms,
    });
    v1::DescribeTrafficResponse {
        points: points.collect(),
        step_ms: history.step_ms,
        offload_backlog_bytes: history.offload_backlog_bytes,
        missing: missing(history.missing),
    }
}
