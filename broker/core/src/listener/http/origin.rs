//! Keeps web pages from using a browser to reach a broker, which may be open or may accept the browser's certificate.

use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderValue, Method, header, request::Parts, uri::Authority};
use tidemill_broker_base::{
    config::{BrokerConfig, parse_endpoint},
    error::{RequestError, quoted},
};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::ErrorCode;

use crate::listener::Session;

const FETCH_SITE: &str = "sec-fetch-site";
/// Nobody can register a public name under these.
const PRIVATE_DOMAINS: [&str; 4] = ["internal", "local", "localhost", "svc"];

/// Whether a page has made a browser send this request. A port without pages refuses those, because a browser sends a form
/// with credentials that it remembers.
/// Browsers send no `Origin` with a `GET`, and `Sec-Fetch-Site` is `none` only for an address that the user has entered.
pub(super) fn is_from_web_page(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN) || headers.get(FETCH_SITE).is_some_and(|site| site != "none")
}

/// Whether the browser reports that a page of another origin has caused this request.
#[must_use]
pub fn is_from_other_origin(headers: &HeaderMap) -> bool {
    headers.get(FETCH_SITE).is_some_and(|site| site != "none" && site != "same-origin")
}

/// Whether the value of a `Host` header is `localhost` or a loopback address.
#[must_use]
pub fn is_loopback_host(host: &str) -> bool {
    let is_loopback = |name: &str| name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    host_name(host).is_some_and(|name| name == "localhost" || is_loopback(&name))
}

/// The name or the address in a `Host` header, in lower case.
fn host_name(host: &str) -> Option<String> {
    let authority: Authority = host.parse().ok()?;
    Some(authority.host().trim_matches(['[', ']']).to_ascii_lowercase())
}

/// Decides which web pages may use the HTTP API on the primary listener.
#[derive(Debug)]
pub struct Origins {
    /// The origins in `cors-origins`, as browsers spell them.
    listed: Vec<String>,
    /// The advertised name, and on Kubernetes the short name of the cluster's Service.
    own_names: Vec<String>,
    listens_on_loopback: bool,
}

impl Origins {
    /// The rules of the broker that `config` describes.
    #[must_use]
    pub fn new(config: &BrokerConfig) -> Self {
        let advertised = config.advertise.as_deref().and_then(parse_endpoint);
        let advertised = advertised.map(|endpoint| endpoint.host.to_ascii_lowercase());
        let service = advertised.as_deref().and_then(service_name);
        Self {
            listed: config.cors_origins.iter().map(String::as_str).map(normalize).collect(),
            own_names: advertised.into_iter().chain(service).collect(),
            listens_on_loopback: config.listen.ip().is_loopback(),
        }
    }

    /// Returns the request's origin if it is a listed one, whose responses need CORS headers.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the request comes from another web page, or could.
    pub fn check(&self, head: &Parts, session: &Session) -> Result<Option<HeaderValue>, RequestError> {
        self.check_head(head, session.is_open() && session.info().peer == Peer::Plaintext)
    }

    /// `is_exposed` tells that neither credentials nor the name in a certificate protect the connection from DNS rebinding.
    fn check_head(&self, head: &Parts, is_exposed: bool) -> Result<Option<HeaderValue>, RequestError> {
        let denied = |why: String| Err(RequestError::new(ErrorCode::PermissionDenied, why));
        if let Some(origin) = head.headers.get(header::ORIGIN) {
            let text = String::from_utf8_lossy(origin.as_bytes());
            if self.listed.iter().any(|listed| *listed == text) {
                return Ok(Some(origin.clone()));
            }
            let origin = quoted(&text);
            return denied(format!("the origin {origin} is not in the broker's setting cors-origins"));
        }
        let header = head.headers.get(header::HOST).map(|host| host.to_str().unwrap_or_default());
        let host = head.uri.authority().map(Authority::as_str).or(header);
        // A page sends no `Origin` with a `GET` to its own host.
        let is_listed = host.is_some_and(|host| self.lists_host(host));
        if is_from_web_page(&head.headers) && (!is_listed || is_from_other_origin(&head.headers)) {
            return denied(
                "a request from a web page must have an Origin that is in cors-origins".to_owned(),
            );
        }
        match host {
            Some(host) if is_exposed && !is_listed && !self.is_safe_host(&head.method, host) => {
                denied(format!(
                    "the Host {} could belong to a web page, and this connection has neither TLS nor credentials: use the \
                 broker's IP address or its advertised name, or add http://HOST:PORT to the broker's setting cors-origins",
                    quoted(host)
                ))
            }
            _ => Ok(None),
        }
    }

    fn lists_host(&self, host: &str) -> bool {
        let mut hosts = self.listed.iter().filter_map(|origin| origin.split_once("://"));
        hosts.any(|(_, listed)| listed.eq_ignore_ascii_case(host))
    }

    /// Whether a request without `Origin` cannot come from a page whose owner has pointed its name at this broker.
    fn is_safe_host(&self, method: &Method, host: &str) -> bool {
        let Some(name) = host_name(host) else { return false };
        if self.own_names.contains(&name) {
            return true;
        }
        if self.listens_on_loopback {
            return is_loopback_host(host);
        }
        let domain = name.trim_end_matches('.').rsplit_once('.').map(|(_, domain)| domain);
        // Browsers send `Origin` with every other method.
        method != Method::GET
            || name.parse::<IpAddr>().is_ok()
            || domain.is_none_or(|domain| PRIVATE_DOMAINS.contains(&domain))
    }
}

/// `CLUSTER.NAMESPACE` for a broker that advertises `POD.CLUSTER-broker.NAMESPACE.svc`, as those of the operator do. A namespace can
/// be spelled like a public top-level domain, so no other name in it is safe.
fn service_name(advertised: &str) -> Option<String> {
    let labels: Vec<&str> = advertised.split('.').collect();
    let [_, headless, namespace, "svc", ..] = labels[..] else { return None };
    Some(format!("{}.{namespace}", headless.strip_suffix("-broker")?))
}

/// A browser writes an origin in lower case, without a slash and without the default port.
fn normalize(origin: &str) -> String {
    let origin = origin.trim_end_matches('/').to_ascii_lowercase();
    let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
    origin.strip_suffix(default_port).unwrap_or(&origin).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_on_all_addresses_is_read_only_under_names_that_no_stranger_can_own() {
        let origins = Origins::new(&BrokerConfig {
            listen: "0.0.0.0:7450".parse().unwrap(),
            advertise: Some("broker.example.com:7450".to_owned()),
            ..BrokerConfig::default()
        });
        let allows = |method: Method, host: &str, is_exposed: bool| {
            let request = axum::http::Request::builder().method(method).header(header::HOST, host);
            origins.check_head(&request.body(()).unwrap().into_parts().0, is_exposed).is_ok()
        };
        for host in
            ["10.0.0.1:7450", "[::1]", "tidemill", "a.b.svc", "a.b.svc.cluster.local.", "Broker.example.com"]
        {
            assert!(allows(Method::GET, host, true), "{host}");
        }
        for host in ["rebound.example.com:7450", "svc.example", "10.0.0.1.example."] {
            assert!(!allows(Method::GET, host, true), "{host}");
            assert!(allows(Method::GET, host, false) && allows(Method::POST, host, true), "{host}");
        }
    }

    #[test]
    fn a_broker_on_kubernetes_is_also_read_under_the_short_name_of_its_own_service() {
        let origins = Origins::new(&BrokerConfig {
            listen: "0.0.0.0:7450".parse().unwrap(),
            advertise: Some("demo-broker-0.demo-broker.messaging.svc.cluster.local:7450".to_owned()),
            ..BrokerConfig::default()
        });
        for (host, is_allowed) in [
            ("demo.messaging:7450", true),
            ("Demo.Messaging", true),
            ("other.messaging:7450", false),
            ("demo.example:7450", false),
            ("demo.messaging.example:7450", false),
            ("www.demo.messaging:7450", false),
        ] {
            let request = axum::http::Request::builder().header(header::HOST, host).body(()).unwrap();
            assert_eq!(origins.check_head(&request.into_parts().0, true).is_ok(), is_allowed, "{host}");
        }
    }
}
