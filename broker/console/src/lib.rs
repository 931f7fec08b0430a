//! The web console: static pages at `/ui/` and the JSON API behind them. It is a front of the broker core and holds no domain rule.

mod api;
mod assets;
mod guard;

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use axum::{
    Router,
    extract::{ConnectInfo, Request},
    http::uri::PathAndQuery,
    middleware::from_fn_with_state,
    response::Redirect,
    routing::{any, get},
};
use tidemill_broker_core::{BrokerSlot, ConsoleMode, Front, listener::Listener};
use tidemill_runtime::net::{ConnectionInfo, tls::Peer};

/// The console of one HTTP port. The port opens before the broker starts, so the broker is attached later.
#[derive(Clone, Default)]
pub struct Console(Arc<OnceLock<Attached>>);

/// The broker that a console shows.
struct Attached {
    name: String,
    mode: ConsoleMode,
    slot: BrokerSlot,
    listener: Arc<Listener>,
}

impl Console {
    /// A front that attaches the broker `name`. Of several brokers in one process, the first one serves the console.
    #[must_use]
    pub fn front(&self, name: String, mode: ConsoleMode) -> Front {
        let console = self.clone();
        Front::new("console", move |context| async move {
            console.0.get_or_init(|| {
                let listener = Listener::new(api::policy(), &context);
                Attached { name, mode, slot: context.slot.clone(), listener }
            });
            context.tokens.close_server.cancelled().await;
        })
    }

    /// The routes for an HTTP port that listens on `listen`.
    pub fn routes(&self, listen: SocketAddr) -> Router {
        Router::new()
            .route("/ui", get(async || Redirect::temporary("ui/")))
            .route("/ui/", get(assets::page))
            .route("/ui/assets/{name}", get(assets::file))
            .route("/ui/api/{operation}", any(api::serve))
            .route("/ui/{*page}", get(assets::page))
            .route_layer(from_fn_with_state(listen.ip().is_loopback(), guard::check))
            .with_state(self.clone())
    }
}

/// Routes that send the browser to the console on another HTTP port, with the scheme of the request.
pub fn redirect_to(address: SocketAddr) -> Router {
    let redirect = get(async move |request: Request| {
        let info = request.extensions().get::<ConnectInfo<ConnectionInfo>>();
        let scheme = if info.is_some_and(|info| info.peer != Peer::Plaintext) { "https" } else { "http" };
        let target = request.uri().path_and_query().map_or("/ui/", PathAndQuery::as_str);
        Redirect::temporary(&format!("{scheme}://{address}{target}"))
    });
    Router::new()
        .route("/ui", redirect.clone())
        .route("/ui/", redirect.clone())
        .route("/ui/{*page}", redirect)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn a_page_refers_to_its_files_by_relative_paths() {
        for (path, expected) in [("/ui/", "./"), ("/ui/topics", "./"), ("/ui/topics/a", "./../")] {
            let request = Request::builder().uri(path).body(Body::empty()).unwrap();
            let routes = Console::default().routes("0.0.0.0:1".parse().unwrap());
            let body = routes.oneshot(request).await.unwrap().into_body();
            let page = String::from_utf8(axum::body::to_bytes(body, 1 << 20).await.unwrap().into()).unwrap();
            assert!(page.contains(&format!("src=\"{expected}assets/app.js\"")), "{path}: {page}");
            assert!(!page.contains("=\"/"), "{page}");
        }
    }

    #[tokio::test]
    async fn a_redirect_keeps_the_scheme_and_the_query() {
        for (peer, scheme) in [(Peer::Plaintext, "http"), (Peer::Client(None), "https")] {
            let info = ConnectInfo(ConnectionInfo { remote_addr: None, peer });
            let request =
                Request::builder().uri("/ui/topics?page=2").extension(info).body(Body::empty()).unwrap();
            let response = redirect_to("127.0.0.1:1".parse().unwrap()).oneshot(request).await.unwrap();
            assert_eq!(response.headers()["location"], format!("{scheme}://127.0.0.1:1/ui/topics?page=2"));
        }
    }
}
