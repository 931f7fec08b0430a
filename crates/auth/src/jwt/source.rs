//! Fetches an issuer's discovery document and keys.

use std::path::PathBuf;

use reqwest::RequestBuilder;
use serde::{Deserialize, de::DeserializeOwned};
use url::Url;

use super::{KubernetesIssuer, keys::KeySet, quoted};
use crate::{
    file_reads::FileReads,
    http::{allowed_url, builder, download, explain, is_plain, read, read_authorities},
};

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
        static READS: FileReads = FileReads::new();
        let (source, target) = (self.clone(), url.clone());
        let request = READS.run(move || source.request(target)).await?;
        let failed = |why: String| format!("GET {}: {why}", quoted(url.as_str()));
        let body = download(request).await.map_err(failed)?;
        serde_json::from_slice(&body)
            .map_err(|error| failed(format!("unexpected response: {}", quoted(&error.to_string()))))
    }

    /// Reads the token and the CA certificates from disk, because both are rotated.
    fn request(&self, url: Url) -> Result<RequestBuilder, String> {
        let mut client = builder(&url);
        if matches!(self.kind, Kind::Kubernetes { .. }) {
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
