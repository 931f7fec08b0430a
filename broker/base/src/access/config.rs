//! The `auth` keys of a broker's configuration.

use std::{fs::File, io::Read, path::Path};

use tidemill_auth::{
    credential,
    jwt::{KubernetesIssuer, Verifier, VerifierConfig},
};
use tidemill_types::user::{Grant, Permission, Quotas, Secret, UserName, UserRecord};

use super::{administrator::ADMINISTRATOR, metrics::AccessMetrics};
use crate::config::{BrokerConfig, ConfigError};

/// The allowed length of the built-in administrator's token.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 32..=256;

impl BrokerConfig {
    /// Checks the `auth` keys against their files and the certificates of the process.
    ///
    /// # Errors
    /// The key that cannot work.
    pub fn check_access(&self) -> Result<(), ConfigError> {
        super::Access::new(self, &AccessMetrics::default()).map(drop)
    }
}

/// The built-in administrator and its token, if the configuration has one.
pub(super) fn administrator(
    config: &BrokerConfig,
) -> Result<Option<(UserRecord, Secret<String>)>, ConfigError> {
    let Some(path) = &config.auth_admin_token_file else { return Ok(None) };
    let refuse = |why: String| ConfigError { key: "auth-admin-token-file", why };
    let token = read_token(Path::new(path)).map_err(|why| refuse(format!("{path:?}: {why}")))?;
    let record = UserRecord {
        name: UserName::new(ADMINISTRATOR).map_err(|e| refuse(e.to_string()))?,
        version: 0,
        identities: Vec::new(),
        grants: vec![Grant::cluster(Permission::Manage)],
        quotas: Quotas::default(),
        credential: credential::derive_with_passwords(&token).map_err(|e| refuse(e.to_string()))?,
        signing_key: Secret(credential::mac(token.as_bytes(), b"signing key")),
        claim: None,
    };
    Ok(Some((record, Secret(token))))
}

fn read_token(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    File::open(path).and_then(|file| file.take(4_096).read_to_end(&mut bytes)).map_err(|e| e.to_string())?;
    let text = tidemill_types::text::decode(&bytes).map_err(|e| e.to_string())?;
    let token = text.trim_ascii();
    if TOKEN_BYTES.contains(&token.len()) && token.bytes().all(|b| b.is_ascii_graphic() && b != b'.') {
        return Ok(token.to_owned());
    }
    let (min, max) = TOKEN_BYTES.into_inner();
    Err(format!("expected one random token of {min} to {max} ASCII characters, without spaces or dots"))
}

pub(super) fn verifier(config: &BrokerConfig) -> Result<Verifier, ConfigError> {
    let kubernetes = match (&config.auth_kubernetes_url, &config.auth_kubernetes_dir) {
        (Some(url), Some(dir)) => Some(KubernetesIssuer { url: url.clone(), dir: dir.into() }),
        (None, None) => None,
        _ => {
            let why = "set it together with auth-kubernetes-dir".to_owned();
            return Err(ConfigError { key: "auth-kubernetes-url", why });
        }
    };
    if !(1..=crate::limits::MAX_NAME).contains(&config.auth_audience.len()) {
        let why = format!("expected 1 to {} bytes", crate::limits::MAX_NAME);
        return Err(ConfigError { key: "auth-audience", why });
    }
    let key = if config.auth_oidc_issuers.is_empty() { "auth-kubernetes-url" } else { "auth-oidc-issuers" };
    let config = VerifierConfig {
        audience: config.auth_audience.clone(),
        kubernetes,
        oidc_issuers: config.auth_oidc_issuers.clone(),
        oidc_audiences: oidc_audiences(config)?,
        oidc_group_claims: oidc_claims(config, "auth-oidc-group-claims", &config.auth_oidc_group_claims)?,
        oidc_subject_claims: oidc_claims(
            config,
            "auth-oidc-subject-claims",
            &config.auth_oidc_subject_claims,
        )?,
        oidc_ca_file: config.auth_oidc_ca_file.as_ref().map(Into::into),
    };
    Verifier::new(&config).map_err(|e| ConfigError { key, why: e.to_string() })
}

fn oidc_audiences(config: &BrokerConfig) -> Result<Vec<(String, String)>, ConfigError> {
    by_issuer(config, &config.auth_oidc_audiences, "AUDIENCE")
        .map_err(|why| ConfigError { key: "auth-oidc-audiences", why })
}

/// Parses the `items` of `key`, which give each issuer at most one JSON Pointer.
fn oidc_claims(
    config: &BrokerConfig,
    key: &'static str,
    items: &[String],
) -> Result<Vec<(String, String)>, ConfigError> {
    let refuse = |why: String| ConfigError { key, why };
    let pairs = by_issuer(config, items, "POINTER").map_err(refuse)?;
    for (index, (issuer, pointer)) in pairs.iter().enumerate() {
        if !pointer.starts_with('/') || !pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])) {
            return Err(refuse(format!(
                "{pointer:?}: expected a JSON Pointer such as /realm_access/roles, with ~1 for / and ~0 for ~ in a name"
            )));
        }
        if pairs[..index].iter().any(|(earlier, _)| earlier == issuer) {
            return Err(refuse(format!("the issuer {issuer:?} can have only one claim")));
        }
    }
    Ok(pairs)
}

/// Splits items of the form `ISSUER#VALUE`. An issuer's URL has no fragment. Errors call the value `name`.
fn by_issuer(config: &BrokerConfig, items: &[String], name: &str) -> Result<Vec<(String, String)>, String> {
    let max = crate::limits::MAX_NAME;
    let mut pairs = Vec::new();
    for item in items {
        let parts = item.split_once('#').filter(|(_, value)| (1..=max).contains(&value.len()));
        let Some((issuer, value)) = parts else {
            return Err(format!("{item:?}: expected ISSUER#{name}, with 1 to {max} bytes after the #"));
        };
        if !config.auth_oidc_issuers.iter().any(|known| known == issuer) {
            return Err(format!("the issuer {issuer:?} is not in auth-oidc-issuers"));
        }
        pairs.push((issuer.to_owned(), value.to_owned()));
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_has_one_pointer_to_its_groups() {
        let parse = |pointers: &[&str]| {
            let config = BrokerConfig {
                auth_oidc_issuers: vec!["https://id.test".to_owned()],
                auth_oidc_group_claims: pointers.iter().map(|p| format!("https://id.test#{p}")).collect(),
                ..BrokerConfig::default()
            };
            oidc_claims(&config, "auth-oidc-group-claims", &config.auth_oidc_group_claims)
                .map_err(|error| error.why)
        };
        assert_eq!(parse(&["/a~1b/c"]).unwrap()[0].1, "/a~1b/c");
        assert!(parse(&["roles"]).unwrap_err().contains("expected a JSON Pointer"));
        assert!(parse(&["/a~b"]).unwrap_err().contains("expected a JSON Pointer"));
        assert!(parse(&["/a", "/b"]).unwrap_err().contains("only one claim"));
    }

    #[test]
    fn a_subject_claim_that_is_no_pointer_is_refused_under_its_own_key() {
        let config = BrokerConfig {
            auth_oidc_issuers: vec!["https://id.test".to_owned()],
            auth_oidc_subject_claims: vec!["https://id.test#oid".to_owned()],
            ..BrokerConfig::default()
        };
        let error = verifier(&config).unwrap_err();
        assert_eq!(error.key, "auth-oidc-subject-claims");
        assert!(error.why.contains("expected a JSON Pointer"), "{}", error.why);
    }

    #[test]
    fn an_audience_belongs_to_a_configured_issuer() {
        let parse = |item: &str| {
            let config = BrokerConfig {
                auth_oidc_issuers: vec!["https://id.test".to_owned()],
                auth_oidc_audiences: vec![item.to_owned()],
                ..BrokerConfig::default()
            };
            oidc_audiences(&config).map_err(|error| error.why)
        };
        let expected = ("https://id.test".to_owned(), "api://a#b".to_owned());
        assert_eq!(parse("https://id.test#api://a#b"), Ok(vec![expected]));
        assert!(parse("web").unwrap_err().contains("expected ISSUER#AUDIENCE"));
        assert!(parse("https://id.test#").unwrap_err().contains("expected ISSUER#AUDIENCE"));
        assert!(parse("https://other.test#web").unwrap_err().contains("is not in auth-oidc-issuers"));
    }
}
