//! Describes an operation, and finds the one that a method and a path name.

use axum::http::{Method, StatusCode};
use futures::future::BoxFuture;
use tidemill_amqp_wire::MAX_SHORT_STRING;
pub(super) use tidemill_broker_core::listener::http::Parameters;
use tidemill_broker_core::{
    listener::http::{self, RouteError},
    quoted,
};

use super::{
    Call, ROUTES,
    error::{ApiError, Result},
    input::Input,
    reply::Reply,
};

/// Lists that are built at once. Those of connections and users are charged to the memory budget only when they are complete.
pub(super) const MAX_LISTS: u16 = 16;
/// The largest body that describes one object.
const MAX_OBJECT_BYTES: usize = 256 << 10;

/// Runs an operation. The core checks the caller's grants, and writes the audit log.
pub(super) type Handler = for<'a> fn(Call<'a>, Input) -> BoxFuture<'a, Result<Reply>>;

/// An operation of the API.
#[derive(Clone, Copy)]
pub(super) struct Route {
    /// Its name in metrics and in the audit log.
    pub(super) name: &'static str,
    method: &'static str,
    /// What follows `/api/`. A segment such as `{name}` matches any segment that is not empty.
    paths: &'static [&'static str],
    pub(super) handler: Handler,
    /// How many of the [`MAX_LISTS`] places it takes.
    pub(super) places: u16,
    /// The largest body. With 0, the body is not read.
    pub(super) max_body_bytes: usize,
}

type Paths = &'static [&'static str];

impl Route {
    /// A `GET` for one object.
    pub(super) const fn get(name: &'static str, paths: Paths, handler: Handler) -> Self {
        Self { name, method: "GET", paths, handler, places: 0, max_body_bytes: 0 }
    }

    /// A `GET` whose work or response grows with the cluster.
    pub(super) const fn list(name: &'static str, paths: Paths, handler: Handler) -> Self {
        Self { places: 1, ..Self::get(name, paths, handler) }
    }

    pub(super) const fn put(name: &'static str, paths: Paths, handler: Handler) -> Self {
        Self { method: "PUT", max_body_bytes: MAX_OBJECT_BYTES, ..Self::get(name, paths, handler) }
    }

    pub(super) const fn post(name: &'static str, paths: Paths, handler: Handler) -> Self {
        Self { method: "POST", ..Self::put(name, paths, handler) }
    }

    pub(super) const fn delete(name: &'static str, paths: Paths, handler: Handler) -> Self {
        Self { method: "DELETE", ..Self::get(name, paths, handler) }
    }

    /// Takes more than half of the places, so that such requests run one at a time.
    pub(super) const fn one_at_a_time(self) -> Self {
        Self { places: MAX_LISTS / 2 + 1, ..self }
    }

    pub(super) const fn with_body_limit(self, max_body_bytes: usize) -> Self {
        Self { max_body_bytes, ..self }
    }

    pub(super) fn all() -> impl Iterator<Item = &'static Self> {
        ROUTES.iter().copied().flatten()
    }

    /// Returns the first route that matches.
    pub(super) fn find(method: &Method, path: &str) -> Result<(&'static Self, Parameters)> {
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        http::find_route(Self::all(), method, &segments(path)).map_err(|error| match error {
            RouteError::NotFound => {
                let guide = "the guide \"RabbitMQ's management API\" lists the paths";
                ApiError::not_found(format!("{} is not served: {guide}", quoted(path)))
            }
            RouteError::MethodNotAllowed(allowed) => {
                let reason = format!("the method for this path must be {}", allowed.join(" or "));
                ApiError::new(StatusCode::METHOD_NOT_ALLOWED, reason)
            }
            RouteError::InvalidParameter(name) => {
                let max = <Self as http::Route>::max_parameter_bytes(name);
                ApiError::bad_request(format!("the {name} in the path must be at most {max} bytes of UTF-8"))
            }
        })
    }
}

impl http::Route for Route {
    fn method(&self) -> &'static str {
        self.method
    }

    fn paths(&self) -> &[&'static str] {
        self.paths
    }

    fn max_parameter_bytes(name: &str) -> usize {
        // That one holds an escaped binding key and a hash.
        if name == "properties_key" { 4 * MAX_SHORT_STRING } else { MAX_SHORT_STRING }
    }
}

fn segments(path: &str) -> Vec<&str> {
    let Some(rest) = path.strip_prefix("/api/") else { return Vec::new() };
    let (resource, rest) = rest.split_once('/').unwrap_or((rest, ""));
    // Some clients do not escape the virtual host "/".
    let root = rest.starts_with('/').then_some("/");
    [resource].into_iter().chain(root).chain(rest.trim_start_matches('/').split_terminator('/')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(method: &Method, path: &str) -> Result<String, u16> {
        let (route, parameters) = Route::find(method, path).map_err(|error| error.status.as_u16())?;
        Ok(parameters.iter().fold(route.name.to_owned(), |text, (_, value)| format!("{text} {value}")))
    }

    #[test]
    fn the_root_virtual_host_may_be_escaped_or_not() {
        for (path, route) in [
            ("/api/queues", "ListQueues"),
            ("/api/queues/", "ListQueues"),
            ("/api/queues//", "ListQueues /"),
            ("/api/queues/%2F", "ListQueues /"),
            ("/api/queues/%2f/", "ListQueues /"),
            ("/api/queues///a", "GetQueue / a"),
            ("/api/queues/%2Fshop/a%2Fb+c", "GetQueue /shop a/b+c"),
        ] {
            assert_eq!(find(&Method::GET, path).as_deref(), Ok(route), "{path}");
        }
    }

    #[test]
    fn other_requests_are_refused() {
        let long = format!("/api/queues/{}", "x".repeat(256));
        for (method, path, status) in [
            (Method::GET, "/", 404),
            (Method::GET, "/api/shovels", 404),
            (Method::GET, "/api/queues/%2F/a/b", 404),
            (Method::DELETE, "/api/queues/%2F/", 405),
            (Method::GET, "/api/queues/%FF", 400),
            (Method::GET, long.as_str(), 400),
        ] {
            assert_eq!(find(&method, path), Err(status), "{path}");
        }
    }

    #[test]
    fn no_route_hides_another() {
        for route in Route::all() {
            for path in route.paths {
                let found = Route::find(&route.method.parse().unwrap(), &format!("/api/{path}"));
                assert_eq!(found.unwrap().0.name, route.name, "{path}");
            }
        }
    }
}
