//! The routes of `/api/definitions`.

use super::{Call, body, definitions, error::Result, input::Input, reply::Reply, route::Route};

const PATHS: &[&str] = &["definitions", "definitions/{vhost}"];

pub(super) const ROUTES: &[Route] = &[
    Route::list("ExportDefinitions", PATHS, |call, input| Box::pin(export(call, input))).one_at_a_time(),
    Route::post("ImportDefinitions", PATHS, |call, input| Box::pin(import(call, input)))
        .with_body_limit(body::MAX_BYTES),
];

async fn export(call: Call<'_>, input: Input) -> Result<Reply> {
    Ok(definitions::export(call, input.selected().as_ref()).await?.into())
}

async fn import(call: Call<'_>, input: Input) -> Result<Reply> {
    Ok(definitions::import(call, input.selected().as_ref(), input.body).await?.into())
}
