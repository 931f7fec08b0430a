//! Fetches an issuer's discovery document and keys.

use std::{
    error::Error,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    time::Duration,
};

use reqwest::{Certificate, Client, RequestBuilder, redirect::Policy};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use serde::{Deserialize, de::DeserializeOwned};
use url::{Host, Url};

use super::{KubernetesIssuer, keys::KeySet, quoted};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for a response or a file.
const MAX_BYTES: usize = 1 << 20;
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const KUBERNETES_KEYS_PATH: &str = "/openid/v1/jwks";

/// Where keys come from.
#[derive(Clone)]
pub(super) struct Source {
    /// As configured. For OIDC it is also the issuer's name.
    url: String,
    kind: Kind,
}

#[derive(Clone)]
enum Kind {
    Kubernetes { dir: PathBuf },
    Oidc { ca_file: Option<PathBuf> },
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    #[serde(default)]
    jwks_uri: String,
}

impl Source {
    pub(super) fn kubernetes(config: &KubernetesIssuer) -> Result<Self, String> {
        Self::new("Kubernetes URL", &config.url, Kind::Kubernetes { dir: config.dir.clone() })
    }

    pub(super) fn oidc(issuer: &str, ca_file: Option<PathBuf>) -> Result<Self, String> {
        Self::new("OIDC issuer", issuer, Kind::Oidc { ca_file })
    }

    fn new(field: &str, url: &str, kind: Kind) -> Result<Self, String> {
        let parsed = allowed_url(field, url)?;
        if parsed.query().is_some() || parsed.fragment().is_some() {
            return Err(format!("invalid {field}: it must not have a query or a fragment"));
        }
        Ok(Self { url: url.to_owned(), kind })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) async fn fetch(&self) -> Result<KeySet, String> {
        let discovery_url = self.at(DISCOVERY_PATH)?;
        let discovery: Discovery = self.get(&discovery_url).await?;
        let keys_url = match self.kind {
            // Its jwks_uri may name another host, which must not receive the bearer token.
            Kind::Kubernetes { .. } => self.at(KUBERNETES_KEYS_PATH)?,
            Kind::Oidc { .. } => {
                if discovery.issuer != self.url {
                    return Err(format!(
                        "the discovery document names the issuer {}: expected {}",
                        quoted(&discovery.issuer),
                        quoted(&self.url)
                    ));
                }
                let url = allowed_url("jwks_uri", &discovery.jwks_uri)?;
                if is_plain(&url) && !is_plain(&discovery_url) {
                    return Err("the jwks_uri of an https issuer must use https".to_owned());
                }
                url
            }
        };
        KeySet::new(discovery.issuer, &self.get(&keys_url).await?)
    }

    fn at(&self, path: &str) -> Result<Url, String> {
        allowed_url("URL", &format!("{}{path}", self.url.trim_end_matches('/')))
    }

    async fn get<T: DeserializeOwned>(&self, url: &Url) -> Result<T, String> {
        let (source, target) = (self.clone(), url.clone());
        let request = tokio::task::spawn_blocking(move || source.request(target));
        let request = request.await.map_err(|error| error.to_string())??;
        let failed = |why: String| format!("GET {}: {why}", quoted(url.as_str()));
        let body = download(request).await.map_err(failed)?;
        serde_json::from_slice(&body)
            .map_err(|error| failed(format!("unexpected response: {}", quoted(&error.to_string()))))
    }

    /// Reads the token and the CA certificates from disk, because both are rotated.
    fn request(&self, url: Url) -> Result<RequestBuilder, String> {
        let mut client = Client::builder().redirect(Policy::none()).timeout(TIMEOUT).user_agent("tidemill");
        if matches!(self.kind, Kind::Kubernetes { .. })
            || is_loopback(&url)
            || url.domain() == Some("localhost")
        {
            client = client.no_proxy();
        }
        client = match &self.kind {
            _ if is_plain(&url) => client.tls_certs_only([]),
            Kind::Kubernetes { dir } => client.tls_certs_only(read_authorities(&dir.join("ca.crt"))?),
            Kind::Oidc { ca_file: Some(file) } => client.tls_certs_merge(read_authorities(file)?),
            Kind::Oidc { ca_file: None } => client,
        };
        let request = client.build().map_err(explain)?.get(url);
        Ok(match &self.kind {
            Kind::Kubernetes { dir } => {
                request.bearer_auth(String::from_utf8_lossy(&read(&dir.join("token"))?).trim())
            }
            Kind::Oidc { .. } => request,
        })
    }
}

async fn download(request: RequestBuilder) -> Result<Vec<u8>, String> {
    let mut response = request.send().await.map_err(explain)?;
    if !response.status().is_success() {
        return Err(format!("the status is {}", response.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(explain)? {
        if body.len() + chunk.len() > MAX_BYTES {
            return Err(format!("the response is larger than {MAX_BYTES} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The error with its causes.
fn explain(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

fn allowed_url(field: &str, text: &str) -> Result<Url, String> {
    // Text with an @ may contain a password.
    let shown = if text.contains('@') { String::new() } else { format!(" {}", quoted(text)) };
    let invalid = |why: &str| format!("invalid {field}{shown}: {why}");
    let url = Url::parse(text).map_err(|error| invalid(&format!("expected an https URL ({error})")))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("it must not contain a user name or a password"));
    }
    if url.scheme() == "https" || (is_plain(&url) && is_loopback(&url)) {
        Ok(url)
    } else {
        Err(invalid("it must use https, or http with a loopback IP address"))
    }
}

fn is_plain(url: &Url) -> bool {
    url.scheme() == "http"
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(_)) | None => false,
    }
}

/// The CA certificates in a PEM file.
pub(super) fn read_authorities(path: &Path) -> Result<Vec<Certificate>, String> {
    let invalid = |why: String| format!("invalid CA file {}: {why}", path.display());
    let mut certificates = Vec::new();
    for der in CertificateDer::pem_slice_iter(&read(path)?) {
        let der = der.map_err(|_| invalid("it is not valid PEM".to_owned()))?;
        certificates.push(Certificate::from_der(&der).map_err(|error| invalid(explain(error)))?);
        RootCertStore::empty().add(der).map_err(|error| invalid(error.to_string()))?;
    }
    if certificates.is_empty() {
        return Err(invalid("it contains no PEM certificate".to_owned()));
    }
    Ok(certificates)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if bytes.len() > MAX_BYTES {
        return Err(format!("{} is larger than {MAX_BYTES} bytes", path.display()));
    }
    Ok(bytes)
}
