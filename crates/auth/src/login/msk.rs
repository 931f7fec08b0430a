//! The IAM login of Amazon MSK: a presigned URL, which is sent as an `OAUTHBEARER` token and never requested.

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign},
    sign::v4,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use url::Url;

use super::{AwsCredentials, Token, aws::Provider};

/// How long a signature is valid, as in AWS's own signers.
const LIFETIME: Duration = Duration::from_secs(900);
const MAX_REGION_BYTES: usize = 32;

/// The region of an MSK cluster, and the credentials for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct MskLogin {
    /// The cluster's region.
    pub region: String,
    /// Limits which environment variables are used.
    pub credentials: Option<AwsCredentials>,
    /// A file with an access key ID, instead of the environment.
    pub access_key_id_file: Option<PathBuf>,
    /// A file with its secret key.
    pub secret_access_key_file: Option<PathBuf>,
}

impl MskLogin {
    /// Validates the settings, and reads no file.
    ///
    /// # Errors
    /// It names the key.
    pub fn check(&self) -> Result<(), String> {
        let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        if !(1..=MAX_REGION_BYTES).contains(&self.region.len()) || !self.region.bytes().all(is_allowed) {
            return Err("invalid region: expected a name such as eu-west-1".to_owned());
        }
        match (&self.access_key_id_file, &self.secret_access_key_file, self.credentials) {
            (None, None, _) | (Some(_), Some(_), None) => Ok(()),
            _ => Err("expected either credentials, or both access-key-id-file and secret-access-key-file"
                .to_owned()),
        }
    }

    /// Gets current credentials, and signs a token with them.
    ///
    /// # Errors
    /// There are no valid credentials.
    pub fn token(&self) -> BoxFuture<'_, Result<Token, String>> {
        Box::pin(async move {
            let var = |name: &str| {
                Some(std::env::var(name).ok()?.trim().to_owned()).filter(|value| !value.is_empty())
            };
            let provider = match self.access_key_id_file.clone().zip(self.secret_access_key_file.clone()) {
                Some((id, secret)) => Provider::Files { id, secret },
                None => Provider::choose(self.credentials, &self.region, &var)?,
            };
            signed_token(provider.credentials().await?, &self.region, SystemTime::now())
        })
    }
}

fn signed_token(credentials: Credentials, region: &str, now: SystemTime) -> Result<Token, String> {
    let left = credentials.expiry().map_or(Ok(LIFETIME), |expires| expires.duration_since(now));
    let left = left.map_err(|_| "the AWS credentials have already expired; check this machine's clock")?;
    let url = presign(credentials, region, now).map_err(|e| format!("cannot sign the login to MSK: {e}"))?;
    Ok(Token { text: BASE64_URL_SAFE_NO_PAD.encode(url.as_str()), lifetime: left.min(LIFETIME) })
}

fn presign(
    credentials: Credentials,
    region: &str,
    now: SystemTime,
) -> Result<Url, Box<dyn std::error::Error>> {
    let mut url =
        Url::parse(&format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect"))?;
    let (identity, mut settings) = (credentials.into(), SigningSettings::default());
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(LIFETIME);
    let params = v4::SigningParams::builder().identity(&identity).region(region).name("kafka-cluster");
    let params = params.time(now).settings(settings).build()?.into();
    let request = SignableRequest::new("GET", url.as_str(), std::iter::empty(), SignableBody::Bytes(&[]))?;
    let (instructions, _) = sign(request, &params)?.into_parts();
    // The user agent is not signed.
    url.query_pairs_mut()
        .extend_pairs(instructions.params())
        .append_pair("User-Agent", concat!("tidemill/", env!("CARGO_PKG_VERSION")));
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_ends_with_its_credentials() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let lifetime = |expires: Option<u64>| {
            let credentials = Credentials::new("dummy", "dummy", None, expires.map(at), "test");
            signed_token(credentials, "eu-west-1", at(1_000)).map(|token| token.lifetime.as_secs()).ok()
        };
        assert_eq!(
            [None, Some(9_000), Some(1_060), Some(999)].map(lifetime),
            [Some(900), Some(900), Some(60), None]
        );
    }
}
