//! OAuth's client credentials grant (RFC 6749, section 4.4).

use std::{path::PathBuf, time::Duration};

use futures::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{RequestBuilder, StatusCode, header::ACCEPT};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Token, blocking, is_token, read_secret};
use crate::http::{self, quoted};

/// Assumed if the issuer does not state a lifetime.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60);
/// Unreserved characters are not encoded, so that usual secrets also work with an issuer that does not decode them.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Where and as whom to request tokens. The files are read for each request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct OauthLogin {
    /// The issuer's token endpoint.
    pub token_url: String,
    /// The client's ID.
    pub client_id: String,
    /// A file with the client's secret.
    pub client_secret_file: PathBuf,
    /// The scopes to request, separated by spaces.
    pub scope: Option<String>,
    /// The audience to request, which some issuers need.
    pub audience: Option<String>,
    /// The issuer's CA certificates. Defaults to those of the system.
    pub ca_file: Option<PathBuf>,
}

impl OauthLogin {
    /// Validates the settings, and reads no file.
    ///
    /// # Errors
    /// It names the key.
    pub fn check(&self) -> Result<(), String> {
        if self.client_id.is_empty() {
            return Err("invalid client-id: it must not be empty".to_owned());
        }
        http::allowed_url("token-url", &self.token_url).map(drop)
    }

    /// Requests a token.
    ///
    /// # Errors
    /// A file cannot be read, or the issuer returns no token.
    pub fn token(&self) -> BoxFuture<'_, Result<Token, String>> {
        Box::pin(async move {
            let login = self.clone();
            let response = http::send(blocking(move || login.request()).await?).await;
            let url = quoted(self.token_url.split('?').next().unwrap_or_default());
            response
                .and_then(|(status, body)| parse(status, &body))
                .map_err(|why| format!("cannot get a token from {url}: {why}"))
        })
    }

    fn request(&self) -> Result<RequestBuilder, String> {
        let url = http::allowed_url("token-url", &self.token_url)?;
        let secret = read_secret(&self.client_secret_file)?;
        let mut form = vec![("grant_type", "client_credentials")];
        form.extend(self.scope.as_deref().map(|scope| ("scope", scope)));
        form.extend(self.audience.as_deref().map(|audience| ("audience", audience)));
        Ok(http::post_form(url, self.ca_file.as_deref(), &form)?
            .header(ACCEPT, "application/json")
            .basic_auth(
                utf8_percent_encode(&self.client_id, ENCODED),
                Some(utf8_percent_encode(&secret, ENCODED)),
            ))
    }
}

fn parse(status: StatusCode, body: &[u8]) -> Result<Token, String> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    if !status.is_success() {
        return Err(http::refusal(status, body["error"].as_str()));
    }
    let text = body["access_token"].as_str().filter(|text| is_token(text));
    let text = text.ok_or("expected JSON with an access_token of up to 16 KiB of printable ASCII")?;
    // Some issuers send the number as a string.
    let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
    let lifetime = seconds.filter(|seconds| *seconds > 0).map_or(DEFAULT_LIFETIME, Duration::from_secs);
    Ok(Token { text: text.to_owned(), lifetime })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_read_and_only_its_error_code_is_quoted() {
        let seconds =
            |body: &str| parse(StatusCode::OK, body.as_bytes()).map(|token| token.lifetime.as_secs());
        assert_eq!(seconds(r#"{"access_token":"t","expires_in":300}"#), Ok(300));
        assert_eq!(seconds(r#"{"access_token":"t","expires_in":"3599"}"#), Ok(3_599));
        assert_eq!(seconds(r#"{"access_token":"t"}"#), Ok(60));
        for body in ["<html>", "[]", r#"{"access_token":""}"#, r#"{"access_token":"t\u0001key=value"}"#] {
            assert!(seconds(body).unwrap_err().starts_with("expected JSON"), "{body}");
        }
        let refused =
            parse(StatusCode::UNAUTHORIZED, br#"{"error":"invalid_client","error_description":"s3cret"}"#);
        assert_eq!(
            refused.err().unwrap(),
            r#"the status is 401 Unauthorized, with the error "invalid_client""#
        );
    }
}
