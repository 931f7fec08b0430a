//! The pages, scripts and styles, which are part of the binary.

use axum::{
    extract::Path,
    http::{StatusCode, Uri, header::CONTENT_TYPE},
    response::{Html, IntoResponse, Response},
};

const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! files {
    ($($name:literal: $kind:expr,)*) => { [$(($name, $kind, include_str!(concat!("../assets/", $name))),)*] };
}

const FILES: &[(&str, &str, &str)] = &files! {
    "style.css": "text/css; charset=utf-8",
    "icon.svg": "image/svg+xml",
    "account.js": SCRIPT,
    "app.js": SCRIPT,
    "api.js": SCRIPT,
    "chart.js": SCRIPT,
    "connections.js": SCRIPT,
    "dead-letters.js": SCRIPT,
    "diff.js": SCRIPT,
    "dom.js": SCRIPT,
    "exchanges.js": SCRIPT,
    "focus.js": SCRIPT,
    "format.js": SCRIPT,
    "groups.js": SCRIPT,
    "messages.js": SCRIPT,
    "mirrors.js": SCRIPT,
    "overview.js": SCRIPT,
    "policies.js": SCRIPT,
    "progress.js": SCRIPT,
    "queues.js": SCRIPT,
    "record.js": SCRIPT,
    "records.js": SCRIPT,
    "schemas.js": SCRIPT,
    "settings.js": SCRIPT,
    "tenants.js": SCRIPT,
    "topics.js": SCRIPT,
    "traffic.js": SCRIPT,
    "users.js": SCRIPT,
};

/// No page is this many folders below `/ui/`.
const MAX_DEPTH: usize = 16;

/// Every page is the same document. Its script reads the path. Its links are relative, because a proxy may add a prefix.
pub(crate) async fn page(uri: Uri) -> Html<String> {
    let depth = uri.path().matches('/').skip(2).take(MAX_DEPTH).count();
    Html(include_str!("../assets/index.html").replace("=\"./", &format!("=\"./{}", "../".repeat(depth))))
}

pub(crate) async fn file(Path(name): Path<String>) -> Response {
    match FILES.iter().find(|file| file.0 == name) {
        Some(&(_, kind, text)) => ([(CONTENT_TYPE, kind)], text).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
