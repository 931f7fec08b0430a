//! The clusters that mirrors may copy from. An address and its credentials belong together, so a mirror only names a source.

mod sasl;

use std::{collections::BTreeSet, path::PathBuf};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use serde_json::Value;
use tidemill_auth::login::RegistryLogin;
use tidemill_types::{Endpoint, member::parse_endpoint};

pub use self::sasl::{SaslMechanism, SourceSasl};

/// The key of the list of sources in a broker's configuration.
pub const KEY: &str = "mirror-sources";
const MAX_SOURCES: usize = 32;
const MAX_SERVERS: usize = 32;
/// That of a DNS label, because the operator names volumes after sources.
const MAX_NAME_BYTES: usize = 63;

/// One item of the key `mirror-sources`. Its files are read for each connection, and need not exist when the broker starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct SourceConfig {
    /// The name by which a mirror refers to it.
    pub name: String,
    /// The `host:port` of some of its brokers.
    pub bootstrap_servers: Vec<String>,
    /// Without it, connections use plain text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<SourceTls>,
    /// Without it, the source sees an anonymous client, or the client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sasl: Option<SourceSasl>,
    /// Without it, schemas are not copied. It does not use `tls` and `sasl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_registry: Option<RegistryLogin>,
}

/// How a source is verified, and the certificate that it is shown. All files are PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct SourceTls {
    /// The CAs to trust. Defaults to those of the system.
    pub ca_file: Option<PathBuf>,
    /// The certificates of the source's brokers, which are trusted instead of CAs and under any name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned_file: Option<PathBuf>,
    /// The client certificate.
    pub certificate_file: Option<PathBuf>,
    /// Its key.
    pub key_file: Option<PathBuf>,
    /// The name that the certificate of every source broker must have. Defaults to the host that is dialled.
    pub server_name: Option<String>,
}

impl SourceConfig {
    /// The addresses in `bootstrap_servers`.
    #[must_use]
    pub fn bootstrap_endpoints(&self) -> Vec<Endpoint> {
        self.bootstrap_servers.iter().filter_map(|text| parse_endpoint(text)).collect()
    }

    /// Validates it, and reads no file.
    ///
    /// # Errors
    /// The text starts with the invalid key.
    pub fn check(&self) -> Result<(), String> {
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
        if !(1..=MAX_NAME_BYTES).contains(&self.name.len()) || !self.name.bytes().all(is_allowed) {
            return Err(format!("name: expected 1 to {MAX_NAME_BYTES} letters, digits, '.', '-' or '_'"));
        }
        if !(1..=MAX_SERVERS).contains(&self.bootstrap_servers.len()) {
            return Err(format!("bootstrap-servers: expected 1 to {MAX_SERVERS} addresses"));
        }
        if let Some(text) = self.bootstrap_servers.iter().find(|text| parse_endpoint(text).is_none()) {
            return Err(format!("bootstrap-servers: {text:?} is not host:port"));
        }
        if self.tls.as_ref().is_some_and(|tls| tls.certificate_file.is_some() != tls.key_file.is_some()) {
            return Err("tls: expected both certificate-file and key-file, or neither".to_owned());
        }
        if self.tls.as_ref().is_some_and(|tls| tls.ca_file.is_some() && tls.pinned_file.is_some()) {
            return Err("tls: expected ca-file or pinned-file, not both".to_owned());
        }
        if let Some(registry) = &self.schema_registry {
            registry.check().map_err(|why| format!("schema-registry: {why}"))?;
        }
        self.sasl.as_ref().map_or(Ok(()), |sasl| sasl.check(self.tls.is_some()))
    }
}

/// Validates the list of sources.
pub fn check(sources: &[SourceConfig]) -> Result<(), String> {
    if sources.len() > MAX_SOURCES {
        return Err(format!("expected at most {MAX_SOURCES} sources"));
    }
    let mut names = BTreeSet::new();
    for source in sources {
        source.check().map_err(|why| format!("source {:?}: {why}", source.name))?;
        if !names.insert(&source.name) {
            return Err(format!("two sources have the name {:?}", source.name));
        }
    }
    Ok(())
}

/// An empty list becomes null. A key whose default is a list would have its text split at commas.
pub fn serialize<S: Serializer>(sources: &[SourceConfig], serializer: S) -> Result<S::Ok, S::Error> {
    (!sources.is_empty()).then_some(sources).serialize(serializer)
}

/// A list in a file, or the same list as JSON text in a flag or a variable.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SourceConfig>, D::Error> {
    parse(Value::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Reads the value of [`KEY`], as [`deserialize`] does.
pub fn parse(given: Value) -> Result<Vec<SourceConfig>, String> {
    let list = match given {
        Value::Null => return Ok(Vec::new()),
        Value::String(text) if text.trim().is_empty() => return Ok(Vec::new()),
        Value::String(text) => serde_json::from_str::<Value>(&text).map_err(|e| {
            format!(r#"expected JSON such as [{{"name":"old","bootstrap-servers":["kafka:9092"]}}] ({e})"#)
        })?,
        list => list,
    };
    serde_json::from_value(list).map_err(|e| e.to_string())
}
