//! Finds the route that a method and a path name.

use percent_encoding::percent_decode_str;

/// The placeholders of a path, with their decoded values.
pub type Parameters = Vec<(&'static str, String)>;

/// An entry in a front's table of operations.
pub trait Route: Sync + 'static {
    /// Whether a placeholder matches an empty segment.
    const ALLOWS_EMPTY_PARAMETERS: bool = false;

    /// Its HTTP method.
    fn method(&self) -> &'static str;

    /// Its paths, without a leading slash. `{name}` is a placeholder for one segment, and a last `{name?}` is optional.
    fn paths(&self) -> &[&'static str];

    /// The longest decoded value of a placeholder.
    #[must_use]
    fn max_parameter_bytes(_name: &str) -> usize {
        usize::MAX
    }
}

/// Why no route serves a request.
#[derive(Debug)]
pub enum RouteError {
    /// No route has the path.
    NotFound,
    /// The path has only these methods.
    MethodNotAllowed(Vec<&'static str>),
    /// The value of this placeholder is too long, or is not UTF-8.
    InvalidParameter(&'static str),
}

/// Returns the first route that matches. The segments are still percent-encoded, so that a parameter can contain slashes.
///
/// # Errors
/// [`RouteError`].
pub fn find_route<R: Route>(
    routes: impl IntoIterator<Item = &'static R>,
    method: &str,
    segments: &[&str],
) -> Result<(&'static R, Parameters), RouteError> {
    let mut allowed = Vec::new();
    for route in routes {
        match route.paths().iter().find(|path| matches(path, segments, R::ALLOWS_EMPTY_PARAMETERS)) {
            Some(path) if route.method() == method => {
                return Ok((route, parameters(path, segments, R::max_parameter_bytes)?));
            }
            Some(_) if !allowed.contains(&route.method()) => allowed.push(route.method()),
            _ => {}
        }
    }
    Err(if allowed.is_empty() { RouteError::NotFound } else { RouteError::MethodNotAllowed(allowed) })
}

fn matches(path: &str, segments: &[&str], allows_empty: bool) -> bool {
    let fits = |part: &str, segment: &str| {
        if part.starts_with('{') { allows_empty || !segment.is_empty() } else { part == segment }
    };
    let mut parts = path.split('/');
    segments.iter().all(|segment| parts.next().is_some_and(|part| fits(part, segment)))
        && parts.all(|part| part.ends_with("?}"))
}

fn parameters(
    path: &'static str,
    segments: &[&str],
    max_bytes: fn(&str) -> usize,
) -> Result<Parameters, RouteError> {
    let mut parameters = Vec::new();
    for (part, segment) in path.split('/').zip(segments).filter(|(part, _)| part.starts_with('{')) {
        let name = part.trim_matches(['{', '?', '}']);
        let value = percent_decode_str(segment).decode_utf8().ok();
        let value = value.filter(|value| value.len() <= max_bytes(name));
        parameters.push((name, value.ok_or(RouteError::InvalidParameter(name))?.into_owned()));
    }
    Ok(parameters)
}
