//! Authenticates a request to a REST API by its headers.

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderMap, header};
use tidemill_broker_base::{access::Credentials, error::RequestError};
use tidemill_types::ErrorCode;

use super::Request;

impl Request<'_> {
    /// Authenticates with Basic credentials, a bearer token, or else the connection's certificate.
    ///
    /// # Errors
    /// As [`Self::authenticate`], or the header is malformed.
    pub async fn authenticate_http(&mut self, headers: &HeaderMap) -> Result<(), RequestError> {
        let session = self.session();
        let Some(value) = headers.get(header::AUTHORIZATION).filter(|_| !session.is_open()) else {
            return self.authenticate(Credentials::None).await;
        };
        let (scheme, rest) = value.to_str().ok().and_then(|text| text.split_once(' ')).unwrap_or_default();
        if scheme.eq_ignore_ascii_case("bearer") {
            return self.authenticate(Credentials::bearer(rest, headers)).await;
        }
        let decoded =
            BASE64_STANDARD.decode(rest.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"));
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let credentials = match decoded.split_once(':') {
            Some((user, password)) => Credentials::password_or_token(user, password),
            None => {
                let why = "the Authorization header must have Basic credentials or a Bearer token";
                let error = RequestError::new(ErrorCode::Unauthenticated, why);
                return Err(session.access().refuse(&self.unauthenticated(), error));
            }
        };
        self.authenticate(credentials).await
    }
}
