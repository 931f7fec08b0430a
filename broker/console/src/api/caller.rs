//! Who calls the API, and its quotas.

use std::time::Duration;

use axum::{
    extract::ConnectInfo,
    http::{header::AUTHORIZATION, request::Parts},
};
use serde_json::{Value, json};
use tidemill_broker_core::{
    Access, AuthMode, ConsoleMode, Credentials, Deadline, Listener, Method, Patience, Principal, Quota,
    RequestContext, RequestError,
};
use tidemill_runtime::net::ConnectionInfo;
use tidemill_types::user::{Permission, ResourceKind};

use super::{Call, TIMEOUT};

/// The longest delay that a request of a user over its quota waits for.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Characters of an operation's name in the audit log.
const MAX_OPERATION: usize = 32;

pub(super) async fn authenticate(
    access: &Access,
    operation: &str,
    head: &Parts,
) -> Result<RequestContext, RequestError> {
    let info = head.extensions.get::<ConnectInfo<ConnectionInfo>>();
    let info = info.map(|info| info.0.clone()).unwrap_or_default();
    let operation: String = operation.chars().filter(char::is_ascii_alphabetic).take(MAX_OPERATION).collect();
    let mut ctx = RequestContext {
        operation: Some(operation.into()),
        remote: info.remote_addr,
        ..RequestContext::anonymous(Listener("console"), Deadline::within(TIMEOUT))
    };
    // Another scheme may be meant for a proxy in front of the console.
    let credentials = match head.headers.get(AUTHORIZATION).and_then(|v| v.to_str().ok()?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Credentials::Bearer(token.trim()),
        _ => Credentials::None,
    };
    ctx.principal = access.authenticate(&ctx, &info.peer, credentials).await?;
    Ok(ctx)
}

/// Charges one request, and waits until the user is within its quotas. A refused request is not charged.
pub(super) async fn await_turn(principal: &Principal) -> Result<(), RequestError> {
    let costs = [(Quota::Requests, 1), (Quota::BytesIn, 0), (Quota::BytesOut, 0)];
    if let Some(pause) = principal.pace(&costs, Patience::Until(Deadline::within(MAX_WAIT)))? {
        pause.await;
    }
    Ok(())
}

/// What the pages need to know before they show anything.
pub(super) fn session(call: &Call<'_>) -> Value {
    let profile = call.ctx.principal.profile();
    let cluster = call.ctx.permits(Permission::Describe, ResourceKind::Cluster, "");
    let is_authenticated = profile.method != Method::None;
    json!({
        "broker": call.console.name,
        "actions": call.console.mode == ConsoleMode::Actions,
        "user": is_authenticated.then_some(&profile.name),
        "grants": profile.grants.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "cluster": cluster,
        "users": cluster && (is_authenticated || call.console.slot.access().mode() == AuthMode::Off),
    })
}
