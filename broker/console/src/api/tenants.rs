//! Tenants, with their limits and what they use.

use serde_json::json;
use tidemill_proto::v1;

use super::{Call, Reply, render};

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let (statistics, tenants) = (call.broker.statistics(), call.broker.tenants());
    render::message(&statistics.describe_tenant(&call.ctx, tenants, call.text("name")).await?)
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.tenants().list_tenants(&call.ctx).await?;
    let (tenants, total) = call.page(all, |status| status.tenant.name.as_str())?;
    let rows: Vec<v1::TenantStatus> = tenants.into_iter().map(Into::into).collect();
    Ok(json!({ "rows": render::rows(&rows)?, "total": total }))
}
