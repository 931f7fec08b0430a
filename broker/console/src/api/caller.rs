//! Who calls the API.

use axum::http::{HeaderMap, header::AUTHORIZATION};
use serde_json::{Value, json};
use tidemill_broker_core::{
    AuthMode, ConsoleMode, Credentials, Method,
    listener::{Operation, Request, Session},
};
use tidemill_types::user::{Permission, ResourceKind};

use super::Call;

/// Characters of an operation's name in the audit log.
const MAX_OPERATION: usize = 32;

pub(super) fn begin<'a>(session: &'a Session, name: &str) -> Request<'a> {
    let operation = session.listener().operation(name);
    let mut request = session.request(operation);
    if operation == Operation::OTHER {
        let name: String = name.chars().filter(char::is_ascii_alphabetic).take(MAX_OPERATION).collect();
        request.set_audit_name(&name);
    }
    request
}

pub(super) fn credentials(headers: &HeaderMap) -> Credentials<'_> {
    // Another scheme may be meant for a proxy in front of the console.
    match headers.get(AUTHORIZATION).and_then(|v| v.to_str().ok()?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Credentials::bearer(token, headers),
        _ => Credentials::None,
    }
}

/// What the pages need to know before they show anything.
pub(super) fn session(call: &Call<'_>) -> Value {
    let profile = call.ctx.principal().profile();
    let cluster = call.ctx.permits(Permission::Describe, ResourceKind::Cluster, "");
    let is_authenticated = profile.method != Method::None;
    json!({
        "broker": call.console.name,
        "actions": call.console.mode == ConsoleMode::Actions,
        "user": is_authenticated.then_some(&profile.name),
        "person": call.ctx.principal().credential().and_then(|credential| credential.person.as_deref()),
        "grants": profile.grants.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "cluster": cluster,
        "users": cluster && (is_authenticated || call.console.slot.access().mode() == AuthMode::Off),
    })
}
