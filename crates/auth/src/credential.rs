//! Generated credentials. One random token serves as bearer token and SASL password, and the SQS secret key is derived from it.
//!
//! A token has 256 random bits, so a fast hash is enough to store it.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2, rand};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use tidemill_types::user::{
    PreviousCredential, ScramHash, ScramKeys, Secret, StoredCredential, UserCredentials, UserId, UserRecord,
};

use crate::AuthError;

/// Every generated token starts with this, so that secret scanners can find it.
const PREFIX: &str = "tm_";
/// The minimum that Kafka clients accept.
pub(crate) const SCRAM_ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("it is not zero");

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
    derive_salted(token, &random::<24>()?)
}

fn derive_salted(token: &str, salt: &[u8]) -> Result<StoredCredential, AuthError> {
    Ok(StoredCredential {
        id: hex::encode(random::<8>()?),
        digest: Secret(digest(token)),
        scram: Secret(scram_keys(ScramHash::Sha512, SCRAM_ITERATIONS, token, salt)),
        sqs_secret_key: sqs_secret_key(token),
    })
}

/// As [`derive()`], with `token` as the password for every SCRAM mechanism. Storing it requires feature level 12.
///
/// # Errors
/// As [`random`].
pub fn derive_with_passwords(token: &str) -> Result<UserCredentials, AuthError> {
    derive(token).map(|stored| with_passwords(token, stored))
}

/// As [`derive_with_passwords`], for a rotation that keeps `previous`. Both tokens have the same salt, so that a SCRAM client can
/// answer the challenge with either. That weakens neither, because a random token cannot be guessed.
///
/// # Errors
/// As [`random`].
pub fn derive_after(token: &str, previous: PreviousCredential) -> Result<UserCredentials, AuthError> {
    let mut credentials = with_passwords(token, derive_salted(token, &previous.token.scram.0.salt)?);
    credentials.set_previous(Some(previous));
    Ok(credentials)
}

fn with_passwords(token: &str, stored: StoredCredential) -> UserCredentials {
    // The same salt for both, as the decoys of an unknown user have.
    let keys = scram_keys(ScramHash::Sha256, SCRAM_ITERATIONS, token, &stored.scram.0.salt);
    let mut credentials = UserCredentials::Token(stored);
    credentials.set_scram(ScramHash::Sha256, Some(keys));
    credentials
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

/// Distinguishes a user from earlier and later ones with its name. It lasts as long as the user, and does not reveal its signing key.
#[must_use]
pub fn user_id(user: &UserRecord) -> UserId {
    user.kept_id().unwrap_or_else(|| {
        let mac = mac(&user.signing_key.0, b"user id");
        std::array::from_fn(|i| mac[i])
    })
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

pub(crate) fn scram_keys(hash: ScramHash, iterations: NonZeroU32, password: &str, salt: &[u8]) -> ScramKeys {
    let algorithm = match hash {
        ScramHash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramHash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; hash.output_bytes()];
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted_scram_keys(hash, iterations.get(), salt, &salted)
}

/// The keys of `password` with the salt and the iterations of `other`. `None` if that has no iterations.
#[must_use]
pub fn scram_keys_like(hash: ScramHash, other: &ScramKeys, password: &str) -> Option<ScramKeys> {
    Some(scram_keys(hash, other.iterations.try_into().ok()?, password, &other.salt))
}

pub(crate) fn algorithms(hash: ScramHash) -> (hmac::Algorithm, &'static digest::Algorithm) {
    match hash {
        ScramHash::Sha256 => (hmac::HMAC_SHA256, &digest::SHA256),
        ScramHash::Sha512 => (hmac::HMAC_SHA512, &digest::SHA512),
    }
}

/// What to store of a password that a client has already salted and hashed (`SaltedPassword` in RFC 5802).
#[must_use]
pub fn salted_scram_keys(hash: ScramHash, iterations: u32, salt: &[u8], salted: &[u8]) -> ScramKeys {
    let (signing, hashing) = algorithms(hash);
    let key = hmac::Key::new(signing, salted);
    let client_key = hmac::sign(&key, b"Client Key");
    ScramKeys {
        iterations,
        salt: salt.to_vec(),
        stored_key: digest::digest(hashing, client_key.as_ref()).as_ref().to_vec(),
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
