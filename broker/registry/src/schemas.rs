//! `/schemas`.

use serde_json::json;

use crate::{
    call::Call,
    error::Result,
    reply::{Reply, Shape},
    submission::{TYPES, type_name},
};

pub(crate) fn types() -> Reply {
    json!(TYPES.map(type_name)).into()
}

pub(crate) async fn get(call: &Call<'_>) -> Result<Reply> {
    Reply::schemas(call, &[call.schemas.schema(call.ctx, call.schema()?).await?], Shape::Schema).await
}

pub(crate) async fn text(call: &Call<'_>) -> Result<Reply> {
    Reply::schemas(call, &[call.schemas.schema(call.ctx, call.schema()?).await?], Shape::Text).await
}

pub(crate) async fn subjects(call: &Call<'_>) -> Result<Reply> {
    let _building = call.schemas.reserve_uses(call.ctx, call.schema()?).await?;
    let mut keys = call.schemas.versions_of(call.ctx, call.id()?, call.flag("deleted")?).await?;
    keys.dedup_by(|a, b| a.subject == b.subject);
    Reply::list(call, keys.into_iter().map(|key| json!(*key.subject))).await
}

pub(crate) async fn versions(call: &Call<'_>) -> Result<Reply> {
    let _building = call.schemas.reserve_uses(call.ctx, call.schema()?).await?;
    let keys = call.schemas.versions_of(call.ctx, call.id()?, call.flag("deleted")?).await?;
    Reply::list(call, keys.into_iter().map(|key| json!({ "subject": *key.subject, "version": key.number })))
        .await
}

pub(crate) async fn list(call: &Call<'_>) -> Result<Reply> {
    let _building = call.schemas.reserve_list(call.ctx, &call.subject_prefix()).await?;
    let mut all = call.schemas.list(call.ctx, &call.subject_prefix(), call.flag("deleted")?).await?;
    if call.flag("latestOnly")? {
        all = all
            .chunk_by(|a, b| a.version.key.subject == b.version.key.subject)
            .filter_map(<[_]>::last)
            .cloned()
            .collect();
    }
    Reply::schemas(call, call.page(&all)?, Shape::Versions).await
}

pub(crate) async fn erase(call: &Call<'_>) -> Result<Reply> {
    let id = call.id()?;
    call.schemas.erase(call.ctx, id).await?;
    Ok(json!(id.0).into())
}
