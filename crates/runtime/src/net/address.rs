//! The one place that turns an address into a URL and its connection settings.

use tonic::transport::Endpoint;

use crate::defaults;

/// An address that cannot be dialled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid address {address:?}: {reason}")]
pub struct AddressError {
    address: String,
    reason: &'static str,
}

/// Returns `host:port`, with an IPv6 literal in brackets.
#[must_use]
pub fn host_port(host: &str, port: u16) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Returns the endpoint of `host:port` or `http://host:port`, for [`super::lazy`] or [`super::connect`].
///
/// It has the windows and frame size of [`defaults`], and uses [`defaults::KEEP_ALIVE`] for keepalive and as its connect timeout.
///
/// # Errors
/// The address has another scheme, lacks a host or a port, or has an IPv6 literal without brackets.
pub fn endpoint(address: &str) -> Result<Endpoint, AddressError> {
    const EXPECTED: &str = "expected host:port, such as 127.0.0.1:7450 or [::1]:7450";
    let invalid = |reason| AddressError { address: address.to_owned(), reason };
    let authority = match address.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
        Some(_) => return Err(invalid("only the http:// scheme is supported")),
        None => address,
    };
    let endpoint = Endpoint::from_shared(format!("http://{authority}")).map_err(|_| invalid(EXPECTED))?;
    if endpoint.uri().host().is_none_or(str::is_empty) || endpoint.uri().port().is_none() {
        return Err(invalid(EXPECTED));
    }
    Ok(endpoint
        .connect_timeout(defaults::KEEP_ALIVE)
        .tcp_nodelay(true)
        .initial_stream_window_size(defaults::STREAM_WINDOW)
        .initial_connection_window_size(defaults::CONNECTION_WINDOW)
        .max_frame_size(defaults::FRAME_BYTES)
        // Late data of a cancelled request counts as an error for the whole life of a connection, and readers cancel many requests.
        .http2_max_local_error_reset_streams(None)
        .http2_keep_alive_interval(defaults::KEEP_ALIVE)
        .keep_alive_timeout(defaults::KEEP_ALIVE)
        .keep_alive_while_idle(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_literals_become_urls() {
        for (host, url) in [
            ("demo.team.svc", "http://demo.team.svc:7450/"),
            ("10.0.0.7", "http://10.0.0.7:7450/"),
            ("fd00::7", "http://[fd00::7]:7450/"),
            ("[fd00::7]", "http://[fd00::7]:7450/"),
        ] {
            assert_eq!(endpoint(&host_port(host, 7450)).unwrap().uri().to_string(), url);
            assert_eq!(endpoint(url).unwrap().uri().to_string(), url);
        }
    }

    #[test]
    fn an_invalid_address_is_named_with_the_expected_form() {
        for address in ["", "h", ":1", "http://h", "a b:1", "fd00::7:7450", "h:70000"] {
            let error = endpoint(address).unwrap_err().to_string();
            assert!(error.contains(&format!("{address:?}: expected host:port")), "{error}");
        }
        assert!(endpoint("https://h:1").unwrap_err().to_string().contains("only the http://"));
    }
}
