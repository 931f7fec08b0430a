//! A token issuer on loopback: an OIDC provider, or the two pages of a Kubernetes API server that brokers read.

use std::{
    fs,
    net::TcpListener,
    thread::{self, JoinHandle},
    time::SystemTime,
};

use anyhow::{Context, Result, anyhow};
use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
};
use axum::{
    Router,
    http::{HeaderMap, StatusCode, header::AUTHORIZATION},
    routing::get,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::free;

/// The bearer token that the API server requires.
const BROKER_TOKEN: &str = "token-of-the-broker";

/// A running issuer with one ES256 key. Dropping it stops it.
#[derive(Debug)]
pub struct Issuer {
    name: String,
    url: String,
    key: EcdsaKeyPair,
    /// The broker's credentials for a Kubernetes API server.
    credentials: Option<TempDir>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Issuer {
    /// Starts an OIDC issuer.
    ///
    /// # Errors
    /// It cannot listen or generate its key.
    pub fn oidc() -> Result<Self> {
        Self::start(None)
    }

    /// Starts a Kubernetes API server. As in a real cluster, its issuer name is not its URL and it requires a bearer token.
    ///
    /// # Errors
    /// As [`Issuer::oidc`], or the token file cannot be written.
    pub fn kubernetes() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("token"), BROKER_TOKEN)?;
        Self::start(Some(dir))
    }

    fn start(credentials: Option<TempDir>) -> Result<Self> {
        // The port stays reserved after a stop, so a broker never reaches another test's server there.
        let listener = TcpListener::bind(free()?)?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}", listener.local_addr()?);
        let is_kubernetes = credentials.is_some();
        let name = if is_kubernetes { "https://kubernetes.test".to_owned() } else { url.clone() };

        let key =
            EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).map_err(|e| anyhow!("no key: {e}"))?;
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let jwk =
            json!({"kty": "EC", "crv": "P-256", "kid": "1", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let page = |body: Value| {
            get(async move |headers: HeaderMap| {
                let expected = format!("Bearer {BROKER_TOKEN}");
                if is_kubernetes && headers.get(AUTHORIZATION).is_none_or(|found| *found != expected) {
                    return Err(StatusCode::UNAUTHORIZED);
                }
                Ok(body.to_string())
            })
        };
        let discovery = json!({"issuer": name, "jwks_uri": format!("{url}/openid/v1/jwks")});
        let router = Router::new()
            .route("/.well-known/openid-configuration", page(discovery))
            .route("/openid/v1/jwks", page(json!({"keys": [jwk]})));

        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                let server = axum::serve(tokio::net::TcpListener::from_std(listener)?, router);
                tokio::select! {
                    result = server => Ok(result?),
                    _ = stopped => Ok(()),
                }
            })
        });
        Ok(Self { name, url, key, credentials, stop: Some(stop), thread: Some(thread) })
    }

    /// The `iss` claim of its tokens.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The `--set` values that make brokers trust it.
    #[must_use]
    pub fn settings(&self) -> Vec<String> {
        match &self.credentials {
            Some(dir) => vec![
                format!("broker.auth-kubernetes-url={}", self.url),
                format!("broker.auth-kubernetes-dir={}", dir.path().display()),
            ],
            None => vec![format!("broker.auth-oidc-issuers={}", self.url)],
        }
    }

    /// A token for the default audience that is valid for an hour. The claims in `changes` replace the usual ones.
    ///
    /// # Errors
    /// `changes` is not an object, or signing fails.
    pub fn token(&self, subject: &str, changes: &Value) -> Result<String> {
        let expires = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() + 3_600;
        let mut claims = json!({"iss": self.name, "sub": subject, "aud": ["tidemill"], "exp": expires});
        for (claim, value) in changes.as_object().context("the changes must be an object")? {
            claims[claim] = value.clone();
        }
        let header = BASE64.encode(r#"{"alg":"ES256","kid":"1"}"#);
        let message = format!("{header}.{}", BASE64.encode(claims.to_string()));
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes());
        Ok(format!("{message}.{}", BASE64.encode(signature.map_err(|e| anyhow!("no signature: {e}"))?)))
    }

    /// An otherwise valid token with the algorithm `none`.
    ///
    /// # Errors
    /// As [`Issuer::token`].
    pub fn unsigned_token(&self, subject: &str) -> Result<String> {
        let signed = self.token(subject, &json!({}))?;
        let claims = signed.split('.').nth(1).context("no claims")?;
        Ok(format!("{}.{claims}.", BASE64.encode(r#"{"alg":"none","kid":"1"}"#)))
    }

    /// Closes its port and its connections. It can still sign tokens.
    ///
    /// # Errors
    /// The server had failed.
    pub fn stop(&mut self) -> Result<()> {
        self.stop = None;
        self.thread
            .take()
            .map_or(Ok(()), |thread| thread.join().map_err(|_| anyhow!("the issuer panicked"))?)
    }
}
