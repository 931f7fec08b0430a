//! Tenants, with their limits and what they use.

use serde_json::{Value, json};
use tidemill_broker_core::api::{TransferCounts, UsageRow};
use tidemill_types::{tenant::TenantStatus, user::NamePattern};

use super::{Call, Reply, lists};

fn texts(patterns: &[NamePattern]) -> Vec<String> {
    patterns.iter().map(ToString::to_string).collect()
}

fn transfer(counts: TransferCounts) -> Value {
    json!({
        "records": counts.records,
        "bytes": counts.bytes,
        "crossZoneBytes": counts.cross_zone_bytes,
        "unknownZoneBytes": counts.unknown_zone_bytes,
    })
}

fn usage(row: &UsageRow) -> Value {
    json!({
        "name": row.name,
        "written": transfer(row.written),
        "read": transfer(row.read),
        "bookieBytes": row.bookie_bytes,
        "bucketBytes": row.bucket_bytes,
    })
}

fn limits(TenantStatus { tenant, usage, .. }: &TenantStatus) -> Value {
    json!({
        "name": tenant.name,
        "managed": tenant.managed,
        "topicPatterns": texts(&tenant.topics),
        "queuePatterns": texts(&tenant.queues),
        "userPatterns": texts(&tenant.users),
        "partitions": { "used": usage.partitions, "limit": tenant.limits.partitions },
        "queues": { "used": usage.queues, "limit": tenant.limits.queues },
        "storedBytes": { "used": usage.stored_bytes, "limit": tenant.limits.stored_bytes },
    })
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let (statistics, tenants) = (call.broker.statistics(), call.broker.tenants());
    let report = statistics.describe_tenant(&call.ctx, tenants, call.text("name")).await?;
    Ok(json!({
        "limits": limits(&report.status),
        "total": usage(&report.total),
        "topics": report.topics.iter().map(usage).collect::<Vec<_>>(),
        "omittedTopics": report.omitted_topics,
        "users": report.users.iter().map(usage).collect::<Vec<_>>(),
        "omittedUsers": report.omitted_users,
        "recentMs": report.recent_ms,
        "writtenSinceStart": transfer(report.written_since_start),
        "readSinceStart": transfer(report.read_since_start),
        "missing": lists::missing(&report.missing),
        "unmeasuredPartitions": report.unmeasured_partitions,
    }))
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.tenants().list_tenants(&call.ctx).await?;
    let (tenants, total) = call.page(all, |status| status.tenant.name.as_str())?;
    Ok(json!({ "rows": tenants.iter().map(limits).collect::<Vec<_>>(), "total": total }))
}
