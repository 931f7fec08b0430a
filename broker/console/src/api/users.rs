//! The list of users. It contains no secret.

use serde_json::json;
use tidemill_broker_core::api::UserInfo;

use super::{Call, Reply};

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let mut all: Vec<UserInfo> = Vec::new();
    loop {
        let after = all.last().map(|user| user.spec.name.clone());
        let (page, more) = call.broker.users().list_users(&call.ctx, after).await?;
        all.extend(page);
        if !more {
            break;
        }
    }
    let (users, total) = call.page(all, |user| user.spec.name.as_str())?;
    let row = |UserInfo { spec, credential_id, password_id, rabbitmq, .. }: &UserInfo| {
        let permissions =
            rabbitmq.as_ref().map(tidemill_types::user::rabbitmq::RabbitAccess::lines).unwrap_or_default();
        json!({
            "name": spec.name.as_str(),
            "identities": spec.identities.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "hasToken": credential_id.is_some(),
            "hasPassword": password_id.is_some(),
            "grants": spec.grants.iter().map(ToString::to_string).chain(permissions).collect::<Vec<_>>(),
            "bytesIn": spec.quotas.bytes_in_per_second,
            "bytesOut": spec.quotas.bytes_out_per_second,
            "requests": spec.quotas.requests_per_second,
            "connections": spec.quotas.connections,
            "owner": spec.claim.as_ref().map(|claim| &claim.owner),
        })
    };
    Ok(json!({ "rows": users.iter().map(row).collect::<Vec<_>>(), "total": total }))
}
