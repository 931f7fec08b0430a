//! The policies and operator policies of all virtual hosts.

use serde_json::json;

use super::{Call, Reply, render};

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.policies().list_policies(&call.ctx).await?.policies;
    let (policies, total) = call.page_with_aliases(all, |p| &p.name, |p| Some(p.virtual_host.clone()))?;
    Ok(json!({ "rows": render::rows(&policies)?, "total": total }))
}
