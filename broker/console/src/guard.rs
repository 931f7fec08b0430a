//! Keeps other sites away from the console: its content security policy, and the checks against DNS rebinding and forged requests.

use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use tidemill_broker_core::listener::http::is_loopback_host;

/// A page of another site cannot send this header without a preflight request, which the console never allows.
const ACTION_HEADER: &str = "tidemill-console";

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) async fn check(State(loopback): State<bool>, request: Request, next: Next) -> Response {
    let mut response = match refusal(loopback, request.method(), request.headers()) {
        Some(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
        None => next.run(request).await,
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn refusal(loopback: bool, method: &Method, headers: &HeaderMap) -> Option<&'static str> {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = text(header::HOST.as_str()).unwrap_or_default();
    if loopback && !is_loopback_host(host) {
        return Some(
            "the console listens on loopback, so the Host header must be localhost or a loopback address\n",
        );
    }
    if method == Method::GET || method == Method::HEAD {
        return None;
    }
    // A proxy may rewrite Host, so the browser's own verdict counts where there is one.
    let same_origin = match (text("sec-fetch-site"), text(header::ORIGIN.as_str())) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, authority)| authority == host),
        (None, None) => true,
    };
    (!same_origin || !headers.contains_key(ACTION_HEADER))
        .then_some("actions are accepted only from the console's own pages\n")
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use tower::ServiceExt;

    use super::*;
    use crate::Console;

    async fn status(listen: &str, method: Method, path: &str, headers: &[(&str, &str)]) -> StatusCode {
        let request =
            headers.iter().fold(Request::builder().method(method).uri(path), |r, (k, v)| r.header(*k, *v));
        let routes = Console::default().routes(listen.parse().unwrap());
        let response = routes.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert!(response.headers().contains_key("content-security-policy"));
        response.status()
    }

    #[tokio::test]
    async fn a_loopback_port_serves_only_loopback_names() {
        for (host, expected) in [
            ("localhost:7451", StatusCode::OK),
            ("127.0.0.1:7451", StatusCode::OK),
            ("[::1]:7451", StatusCode::OK),
            ("localhost.example.com", StatusCode::FORBIDDEN),
            ("", StatusCode::FORBIDDEN),
        ] {
            assert_eq!(
                status("127.0.0.1:1", Method::GET, "/ui/topics/a", &[("host", host)]).await,
                expected,
                "{host}"
            );
        }
        assert_eq!(status("0.0.0.0:1", Method::GET, "/ui/", &[("host", "broker-0")]).await, StatusCode::OK);
    }

    #[tokio::test]
    async fn an_action_must_come_from_the_console() {
        let (host, mark) = (("host", "localhost:1"), (ACTION_HEADER, "1"));
        for headers in [
            &[host][..],
            &[host, mark, ("origin", "http://example.com")],
            &[host, mark, ("origin", "null")],
            &[host, mark, ("sec-fetch-site", "same-site")],
        ] {
            assert_eq!(
                status("127.0.0.1:1", Method::POST, "/ui/api/purge", headers).await,
                StatusCode::FORBIDDEN
            );
        }
        let own = [host, mark, ("origin", "http://localhost:1")];
        let without_a_broker = StatusCode::SERVICE_UNAVAILABLE;
        assert_eq!(status("127.0.0.1:1", Method::POST, "/ui/api/purge", &own).await, without_a_broker);
    }
}
