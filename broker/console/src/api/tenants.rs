//! The list of tenants, with their limits and what they use.

use serde_json::json;
use tidemill_types::{tenant::TenantStatus, user::NamePattern};

use super::{Call, Reply};

fn texts(patterns: &[NamePattern]) -> Vec<String> {
    patterns.iter().map(ToString::to_string).collect()
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.tenants().list_tenants(&call.ctx).await?;
    let (tenants, total) = call.page(all, |status| status.tenant.name.as_str())?;
    let row = |TenantStatus { tenant, usage, .. }: &TenantStatus| {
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
    };
    Ok(json!({ "rows": tenants.iter().map(row).collect::<Vec<_>>(), "total": total }))
}
