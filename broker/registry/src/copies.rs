//! What a copy of this registry needs beyond Confluent's API.

use serde_json::{Value, json};
use tidemill_broker_core::api::schemas::SubjectVersion;

use crate::{call::Call, error::Result, reply::Reply};

fn object(SubjectVersion { key, id, .. }: &SubjectVersion) -> Value {
    json!({ "subject": *key.subject, "version": key.number, "id": id.0 })
}

pub(crate) async fn purged(call: &Call<'_>) -> Result<Reply> {
    let _building = call.schemas.reserve_list(call.ctx, "").await?;
    let all = call.schemas.purged(call.ctx).await?;
    Reply::list(call, all.iter().map(object)).await
}

pub(crate) async fn reverted(call: &Call<'_>) -> Result<Reply> {
    let _building = call.schemas.reserve_list(call.ctx, "").await?;
    let all = call.schemas.reverted(call.ctx).await?;
    Reply::list(call, all.iter().map(object)).await
}

pub(crate) async fn uses(call: &Call<'_>) -> Result<Reply> {
    let _building = call.schemas.reserve_uses(call.ctx, call.schema()?).await?;
    let all = call.schemas.stored_uses(call.ctx, call.schema()?).await?;
    Reply::list(call, all.iter().map(object)).await
}
