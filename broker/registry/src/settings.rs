//! `/config` and `/mode`, globally and for one subject.

use serde_json::json;
use tidemill_broker_core::{
    api::schemas::{Compatibility, SettingChange, SubjectMode},
    quoted,
};

use crate::{
    call::Call,
    error::{
        ApiError, INVALID_COMPATIBILITY, INVALID_MODE, NO_COMPATIBILITY, NO_MODE, NOT_PERMITTED, Result,
    },
    reply::Reply,
    submission::{is_unset, named},
};

const MODES: [SubjectMode; 3] = [SubjectMode::ReadWrite, SubjectMode::ReadOnly, SubjectMode::Import];

fn mode_name(mode: SubjectMode) -> &'static str {
    match mode {
        SubjectMode::ReadWrite => "READWRITE",
        SubjectMode::ReadOnly => "READONLY",
        SubjectMode::Import => "IMPORT",
    }
}

/// Fails for a subject without a setting of its own, unless the request accepts the global one.
fn check_own(call: &Call<'_>, is_set: bool, code: u16, setting: &str) -> Result<()> {
    match call.optional_subject() {
        Some(subject) if !is_set && !call.flag("defaultToGlobal")? => {
            Err(ApiError::new(code, format!("subject {subject:?} has no {setting} of its own")))
        }
        _ => Ok(()),
    }
}

pub(crate) async fn config(call: &Call<'_>) -> Result<Reply> {
    let (_, settings) = call.schemas.subject(call.ctx, call.optional_subject()).await?;
    check_own(call, settings.own.compatibility.is_some(), NO_COMPATIBILITY, "compatibility level")?;
    Ok(json!({ "compatibilityLevel": settings.compatibility.api_name() }).into())
}

pub(crate) async fn set_config(call: &Call<'_>) -> Result<Reply> {
    // Schemas are always normalized, and some clients send back the `compatibilityLevel` that they have read.
    const KNOWN: [&str; 3] = ["compatibility", "compatibilityLevel", "normalize"];
    for (key, value) in call.body.as_object().into_iter().flatten() {
        if !KNOWN.contains(&key.as_str()) && !is_unset(value) {
            let why = format!("the setting {} is not supported; expected compatibility", quoted(key));
            return Err(ApiError::new(NOT_PERMITTED, why));
        }
    }
    let given = KNOWN[..2].iter().map(|key| &call.body[key]).find(|value| !is_unset(value));
    if given.is_none() && call.body["normalize"] == true {
        return Ok(json!({ "normalize": true }).into());
    }
    let level = named(
        given.unwrap_or_default(),
        "compatibility",
        INVALID_COMPATIBILITY,
        &Compatibility::ALL,
        Compatibility::api_name,
    )?;
    call.schemas
        .configure(call.ctx, call.optional_subject(), SettingChange::Compatibility(Some(level)))
        .await?;
    Ok(json!({ "compatibility": level.api_name() }).into())
}

pub(crate) async fn delete_config(call: &Call<'_>) -> Result<Reply> {
    let old =
        call.schemas.configure(call.ctx, call.optional_subject(), SettingChange::Compatibility(None)).await?;
    Ok(json!({ "compatibilityLevel": old.compatibility.api_name() }).into())
}

pub(crate) async fn mode(call: &Call<'_>) -> Result<Reply> {
    let (_, settings) = call.schemas.subject(call.ctx, call.optional_subject()).await?;
    check_own(call, settings.own.mode.is_some(), NO_MODE, "mode")?;
    Ok(json!({ "mode": mode_name(settings.mode) }).into())
}

pub(crate) async fn set_mode(call: &Call<'_>) -> Result<Reply> {
    let mode = named(&call.body["mode"], "mode", INVALID_MODE, &MODES, mode_name)?;
    let change = SettingChange::Mode { mode: Some(mode), force: call.flag("force")? };
    call.schemas.configure(call.ctx, call.optional_subject(), change).await?;
    Ok(json!({ "mode": mode_name(mode) }).into())
}

pub(crate) async fn delete_mode(call: &Call<'_>) -> Result<Reply> {
    let change = SettingChange::Mode { mode: None, force: false };
    let old = call.schemas.configure(call.ctx, call.optional_subject(), change).await?;
    Ok(json!({ "mode": mode_name(old.mode) }).into())
}
