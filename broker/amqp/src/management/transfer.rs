//! The routes of `/api/definitions`.

use super::{
    Call, body, definitions,
    error::{ApiError, Result},
    input::Input,
    reply::Reply,
    route::Route,
};

const DRY_RUN: &str = "dry_run";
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
    let dry_run = is_dry_run(&input)?;
    Ok(definitions::import(call, input.selected().as_ref(), input.body, dry_run).await?.into())
}

/// Other unknown parameters are ignored, but a misspelled dry run must not import anything.
fn is_dry_run(input: &Input) -> Result<bool> {
    let mut names = form_urlencoded::parse(input.query.as_bytes()).map(|(name, _)| name);
    if names.any(|name| name != DRY_RUN && name.to_ascii_lowercase().starts_with("dry")) {
        return Err(ApiError::invalid("query", "dry_run=true for a dry run"));
    }
    input.switch(DRY_RUN)
}
