//! The login at a mirror's source.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Deserialize, Serialize};
use tidemill_auth::login::{MskLogin, OauthLogin};

const MAX_EXTENSIONS: usize = 16;
/// The limit for an extension's name, and for its value.
const MAX_EXTENSION_BYTES: usize = 1_024;

/// How brokers log in to a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct SourceSasl {
    /// The mechanism.
    pub mechanism: SaslMechanism,
    /// The user's name.
    pub username: Option<String>,
    /// A file with the user's name, instead of `username`.
    pub username_file: Option<PathBuf>,
    /// A file with the password.
    pub password_file: Option<PathBuf>,
    /// A file with the token, for `OAUTHBEARER`.
    pub token_file: Option<PathBuf>,
    /// An issuer of tokens, instead of `token_file`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OauthLogin>,
    /// Sent with the token of `OAUTHBEARER`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub extensions: BTreeMap<String, String>,
    /// For `AWS_MSK_IAM`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws: Option<MskLogin>,
    /// Allows `PLAIN` and `OAUTHBEARER` without TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_plaintext: bool,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SaslMechanism {
    /// RFC 7677.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// The same with SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// It sends the password.
    #[serde(rename = "PLAIN")]
    Plain,
    /// It sends a token.
    #[serde(rename = "OAUTHBEARER")]
    OauthBearer,
    /// Amazon MSK's IAM login. On the wire it is `OAUTHBEARER`, with a signature as the token.
    #[serde(rename = "AWS_MSK_IAM")]
    AwsMskIam,
}

impl SaslMechanism {
    /// Every mechanism.
    pub const ALL: [Self; 5] =
        [Self::ScramSha256, Self::ScramSha512, Self::Plain, Self::OauthBearer, Self::AwsMskIam];

    /// Whether somebody who reads the connection could log in with what they see.
    #[must_use]
    pub fn sends_secret(self) -> bool {
        !matches!(self, Self::ScramSha256 | Self::ScramSha512)
    }

    /// Its name in a configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::Plain => "PLAIN",
            Self::OauthBearer => "OAUTHBEARER",
            Self::AwsMskIam => "AWS_MSK_IAM",
        }
    }
}

impl SourceSasl {
    /// A login with nothing but its mechanism.
    #[must_use]
    pub fn new(mechanism: SaslMechanism) -> Self {
        Self {
            mechanism,
            username: None,
            username_file: None,
            password_file: None,
            token_file: None,
            oauth: None,
            extensions: BTreeMap::new(),
            aws: None,
            allow_plaintext: false,
        }
    }

    pub(super) fn check(&self, has_tls: bool) -> Result<(), String> {
        let name = self.mechanism.name();
        if !has_tls && self.mechanism == SaslMechanism::AwsMskIam {
            return Err(format!("sasl: {name} needs tls"));
        }
        if !has_tls && self.mechanism.sends_secret() && !self.allow_plaintext {
            return Err(format!(
                "sasl: {name} sends its secret to the source, and needs tls or allow-plaintext"
            ));
        }
        let users = usize::from(self.username.is_some()) + usize::from(self.username_file.is_some());
        let tokens = usize::from(self.token_file.is_some()) + usize::from(self.oauth.is_some());
        let (expected, keys) = match self.mechanism {
            SaslMechanism::OauthBearer => ((0, false, 1, false), "either token-file or oauth"),
            SaslMechanism::AwsMskIam => ((0, false, 0, true), "aws"),
            _ => ((1, true, 0, false), "password-file and either username or username-file"),
        };
        if (users, self.password_file.is_some(), tokens, self.aws.is_some()) != expected {
            return Err(format!("sasl: {name} takes {keys}, and no other credentials"));
        }
        self.oauth.iter().try_for_each(OauthLogin::check).map_err(|why| format!("sasl.oauth: {why}"))?;
        self.aws.iter().try_for_each(MskLogin::check).map_err(|why| format!("sasl.aws: {why}"))?;
        self.check_extensions().map_err(|why| format!("sasl.extensions: {why}"))
    }

    /// The syntax is that of RFC 7628, section 3.1.
    fn check_extensions(&self) -> Result<(), String> {
        if !self.extensions.is_empty() && self.mechanism != SaslMechanism::OauthBearer {
            return Err("only OAUTHBEARER has extensions".to_owned());
        }
        if self.extensions.len() > MAX_EXTENSIONS {
            return Err(format!("expected at most {MAX_EXTENSIONS}"));
        }
        let fits = |text: &str| (1..=MAX_EXTENSION_BYTES).contains(&text.len());
        for (name, value) in &self.extensions {
            if !fits(name) || name == "auth" || !name.bytes().all(|b| b.is_ascii_alphabetic()) {
                return Err(format!(
                    "invalid name {name:?}: expected 1 to {MAX_EXTENSION_BYTES} letters, and not auth"
                ));
            }
            if !fits(value) || !value.bytes().all(|b| (b' '..=b'~').contains(&b)) {
                return Err(format!(
                    "invalid value of {name}: expected 1 to {MAX_EXTENSION_BYTES} printable ASCII characters"
                ));
            }
        }
        Ok(())
    }
}
