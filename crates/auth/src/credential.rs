//! Generated credentials. One random token serves as bearer token and SASL password, and the SQS secret key is derived from it.
//!
//! A token has 256 random bits, so a fast hash is enough to store it.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2, rand};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use tidemill_types::user::{ScramKeys, Secret, StoredCredential};

use crate::AuthError;

/// Every generated token starts with this, so that secret scanners can find it.
const PREFIX: &str = "tm_";
/// The minimum that Kafka clients accept.
const SCRAM_ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("it is not zero");

/// Random bytes from the operating system.
///
/// # Errors
/// The system has no source of randomness.
pub fn random<const N: usize>() -> Result<[u8; N], AuthError> {
    let mut bytes = [0; N];
    rand::fill(&mut bytes).map_err(|_| AuthError::Unavailable("cannot generate random bytes".to_owned()))?;
    Ok(bytes)
}

/// A new token.
///
/// # Errors
/// As [`random`].
pub fn generate_token() -> Result<Secret<String>, AuthError> {
    Ok(Secret(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random::<32>()?))))
}

/// What to store of `token`, with a new id and salt.
///
/// # Errors
/// As [`random`].
pub fn derive(token: &str) -> Result<StoredCredential, AuthError> {
    Ok(StoredCredential {
        id: random::<8>()?.iter().map(|byte| format!("{byte:02x}")).collect(),
        digest: Secret(digest(token)),
        scram: Secret(scram_keys(token, &random::<24>()?)),
        sqs_secret_key: sqs_secret_key(token),
    })
}

/// The hash by which a token is looked up.
#[must_use]
pub fn digest(token: &str) -> [u8; 32] {
    let hash = digest::digest(&digest::SHA256, token.as_bytes());
    std::array::from_fn(|i| hash.as_ref()[i])
}

/// The SQS secret access key that belongs to `token`. It does not reveal the token.
#[must_use]
pub fn sqs_secret_key(token: &str) -> Secret<String> {
    Secret(URL_SAFE_NO_PAD.encode(&mac(token.as_bytes(), b"sqs")[..30]))
}

/// HMAC-SHA-256.
#[must_use]
pub fn mac(key: &[u8], message: &[u8]) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message);
    std::array::from_fn(|i| tag.as_ref()[i])
}

/// Compares two secrets in constant time.
#[must_use]
pub fn equal(a: &[u8], b: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(a, b).into()
}

fn scram_keys(password: &str, salt: &[u8]) -> ScramKeys {
    let mut salted = [0; 64];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, SCRAM_ITERATIONS, salt, password.as_bytes(), &mut salted);
    let key = hmac::Key::new(hmac::HMAC_SHA512, &salted);
    let client_key = hmac::sign(&key, b"Client Key");
    ScramKeys {
        iterations: SCRAM_ITERATIONS.get(),
        salt: salt.to_vec(),
        stored_key: digest::digest(&digest::SHA512, client_key.as_ref()).as_ref().to_vec(),
        server_key: hmac::sign(&key, b"Server Key").as_ref().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_stored_contains_the_token() {
        let token = generate_token().unwrap().0;
        let stored = derive(&token).unwrap();
        assert_ne!(token, generate_token().unwrap().0);
        assert_eq!(stored.digest.0, digest(&token));
        assert_eq!(stored.sqs_secret_key.0.len(), 40);
        assert!(!serde_json::to_string(&stored).unwrap().contains(&token[PREFIX.len()..]));
    }
}
