//! The address and the login of another schema registry, and requests to it. They are limited in time and size, and follow no
//! redirect.

use std::{path::PathBuf, time::Duration};

use futures::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{
    Client, Identity, Method,
    header::{ACCEPT, CONTENT_TYPE},
};
use serde::{Deserialize, Serialize};
use url::Url;

use super::{blocking, read_secret};
use crate::http;

/// How long a registry may be silent, and how long a whole request may take while it is not.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(600);
const MAX_URL_BYTES: usize = 2_048;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A registry with Confluent's REST API. Its files need not exist until it is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct RegistryLogin {
    /// Its address, which may have a path.
    pub url: String,
    /// The CAs to trust. Defaults to those of the system.
    pub ca_file: Option<PathBuf>,
    /// The client certificate.
    pub certificate_file: Option<PathBuf>,
    /// Its key.
    pub key_file: Option<PathBuf>,
    /// The user for Basic authentication.
    pub username: Option<String>,
    /// A file with that name.
    pub username_file: Option<PathBuf>,
    /// That user's password.
    pub password_file: Option<PathBuf>,
    /// A bearer token.
    pub token_file: Option<PathBuf>,
    /// Allows a password or a token without TLS.
    pub allow_plaintext: bool,
}

/// Sends requests to one registry.
#[derive(Clone)]
pub struct RegistryClient {
    client: Client,
    url: Url,
    basic: Option<(String, String)>,
    token: Option<String>,
}

impl RegistryLogin {
    /// Validates it, and reads no file.
    ///
    /// # Errors
    /// The text names the invalid key. It never quotes the URL, which may contain a password.
    pub fn check(&self) -> Result<(), String> {
        self.checked_url().map(drop)
    }

    fn checked_url(&self) -> Result<Url, String> {
        let url = Url::parse(&self.url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.filter(|_| self.url.len() <= MAX_URL_BYTES);
        let url = url.ok_or("expected a url of up to 2048 bytes that starts with http:// or https://")?;
        let names = usize::from(self.username.is_some()) + usize::from(self.username_file.is_some());
        let has_secret = self.password_file.is_some() || self.token_file.is_some();
        let why = if self.url.contains(['@', '?', '#']) {
            "the url must not contain a user name, a password or a query"
        } else if self.certificate_file.is_some() != self.key_file.is_some() {
            "expected both certificate-file and key-file, or neither"
        } else if names != usize::from(self.password_file.is_some()) {
            "expected password-file together with either username or username-file"
        } else if names > 0 && self.token_file.is_some() {
            "expected password-file or token-file, not both"
        } else if http::is_plain(&url) && (self.ca_file.is_some() || self.key_file.is_some()) {
            "a CA or a client certificate needs an https url"
        } else if http::is_plain(&url) && has_secret && !self.allow_plaintext {
            "a password or a token needs an https url, or the allow-plaintext option"
        } else {
            return Ok(url);
        };
        Err(why.to_owned())
    }

    /// Reads the files, and does not connect yet.
    pub fn open(&self) -> BoxFuture<'static, Result<RegistryClient, String>> {
        let login = self.clone();
        Box::pin(blocking(move || login.client()))
    }

    fn client(self) -> Result<RegistryClient, String> {
        let url = self.checked_url()?;
        let mut builder = http::builder(&url).read_timeout(SILENCE_TIMEOUT).timeout(TIMEOUT);
        if http::is_plain(&url) {
            builder = builder.tls_certs_only([]);
        } else if let Some(file) = &self.ca_file {
            builder = builder.tls_certs_only(http::read_authorities(file)?);
        }
        if let Some((certificate, key)) = self.certificate_file.zip(self.key_file) {
            let pem = [http::read(&certificate)?, http::read(&key)?].join(&b'\n');
            let invalid =
                |_| format!("expected a PEM certificate in {certificate:?}, and its key in {key:?}");
            builder = builder.identity(Identity::from_pem(&pem).map_err(invalid)?);
        }
        let read = |file: Option<PathBuf>| file.as_deref().map(read_secret).transpose();
        Ok(RegistryClient {
            client: builder.build().map_err(http::explain)?,
            basic: self.username.or(read(self.username_file)?).zip(read(self.password_file)?),
            token: read(self.token_file)?,
            url,
        })
    }
}

impl RegistryClient {
    /// A subject as one segment of a path.
    #[must_use]
    pub fn segment(subject: &str) -> String {
        utf8_percent_encode(subject, ESCAPED).to_string()
    }

    /// Returns the status and the body of any response of up to `max_bytes`. `path` starts with a slash. `reserve` gets the
    /// size of each piece of the body before it is kept, and may wait.
    pub fn send<'a>(
        &'a self,
        method: &'a str,
        path: &'a str,
        json: Option<String>,
        max_bytes: usize,
        reserve: &'a (dyn Fn(usize) -> BoxFuture<'static, ()> + Sync),
    ) -> BoxFuture<'a, Result<(u16, Vec<u8>), String>> {
        Box::pin(async move {
            let method = Method::from_bytes(method.as_bytes()).map_err(|e| e.to_string())?;
            let url = format!("{}{path}", self.url.as_str().trim_end_matches('/'));
            let mut request = self.client.request(method, url).header(ACCEPT, "application/json");
            // Confluent leaves out the GUID for a client that does not declare this.
            request = request.header("Confluent-Accept-Unknown-Properties", "true");
            if let Some((name, password)) = &self.basic {
                request = request.basic_auth(name, Some(password));
            } else if let Some(token) = &self.token {
                request = request.bearer_auth(token);
            }
            if let Some(json) = json {
                request = request.header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json").body(json);
            }
            let response = request.send().await.map_err(http::explain)?;
            Ok((response.status().as_u16(), http::reserved_body(response, max_bytes, reserve).await?))
        })
    }
}
