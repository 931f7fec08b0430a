//! The public keys of one issuer, as one fetch returned them.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey,
    jwk::{Jwk, KeyOperations, PublicKeyUse},
};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::{quoted, token::Token};
use crate::AuthError::{self, Rejected};

const MAX_KEYS: usize = 100;
/// The sizes of RSA keys whose signatures can be verified.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2_048..=8_192;
/// How long an issuer's previous name stays valid. The kubelet replaces a pod's token within this time.
const FORMER_NAME_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
const MAX_FORMER_NAMES: usize = 4;

/// A JWK set. Its keys are parsed one by one, so that a key of an unknown type does not hide the others.
#[derive(Deserialize)]
pub(super) struct Published {
    keys: Vec<Value>,
}

pub(super) struct KeySet {
    /// The `iss` claim of the tokens that these keys sign.
    issuer: String,
    /// The names that the issuer had before, newest first, and when each was replaced. Only an API server can change its name.
    former_names: Vec<(String, Instant)>,
    keys: Vec<Key>,
    /// The ids of the published keys that cannot be used, each with the reason.
    unusable: Vec<(Option<String>, String)>,
    current: AtomicBool,
}

struct Key {
    id: Option<String>,
    /// The only algorithm allowed with this key, if the issuer names one.
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

impl Key {
    /// Returns `None` for a key that is not a public key for signatures, and the reason if a key cannot be used.
    fn parse(published: &Value) -> Result<Option<Self>, String> {
        let value = normalized(published)?;
        let jwk = Jwk::deserialize(&value).map_err(|error| error.to_string())?;
        let common = &jwk.common;
        let signs = common.public_key_use.as_ref().is_none_or(|usage| *usage == PublicKeyUse::Signature)
            && common.key_operations.as_ref().is_none_or(|list| list.contains(&KeyOperations::Verify));
        if !signs {
            return Ok(None);
        }
        let public = DecodingKey::from_jwk(&jwk).map_err(|error| error.to_string())?;
        let algorithm = value["alg"]
            .as_str()
            .map(|name| {
                name.parse::<Algorithm>().map_err(|_| format!("the algorithm {name} is not supported"))
            })
            .transpose()?;
        let is_public = public.family() != AlgorithmFamily::Hmac;
        Ok(is_public.then_some(Self { id: jwk.common.key_id, algorithm, public }))
    }

    fn allows(&self, algorithm: Algorithm) -> bool {
        self.public.family() == algorithm.family() && self.algorithm.is_none_or(|only| only == algorithm)
    }
}

/// The key as RFC 7518 writes it. Some issuers pad their numbers, use the other base64 alphabet, or add a sign byte to a modulus.
fn normalized(published: &Value) -> Result<Value, String> {
    let mut key = published.clone();
    for field in ["n", "e", "x", "y"] {
        let Some(Value::String(text)) = key.get_mut(field) else { continue };
        let url_safe = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let mut bytes =
            URL_SAFE_NO_PAD.decode(url_safe).map_err(|_| format!("{field} is not valid base64"))?;
        // The coordinates of a curve have a fixed length, so they keep their zeros.
        if matches!(field, "n" | "e") {
            bytes = bytes.into_iter().skip_while(|byte| *byte == 0).collect();
        }
        let bits = bytes.len() * 8;
        if field == "n" && !RSA_BITS.contains(&bits) {
            return Err(format!("it has {bits} bits: expected {} to {}", RSA_BITS.start(), RSA_BITS.end()));
        }
        *text = URL_SAFE_NO_PAD.encode(bytes);
    }
    Ok(key)
}

impl KeySet {
    pub(super) fn new(issuer: String, published: &Published) -> Result<Self, String> {
        let count = published.keys.len();
        if count > MAX_KEYS {
            return Err(format!("the issuer publishes {count} keys; the limit is {MAX_KEYS}"));
        }
        let (mut keys, mut unusable) = (Vec::new(), Vec::new());
        for value in &published.keys {
            match Key::parse(value) {
                Ok(key) => keys.extend(key),
                Err(why) => unusable.push((value["kid"].as_str().map(str::to_owned), why)),
            }
        }
        Ok(Self { issuer, former_names: Vec::new(), keys, unusable, current: AtomicBool::new(true) })
    }

    /// Keeps accepting the issuer names of `old` for a while, because pods still have tokens with them.
    pub(super) fn keep_names_of(&mut self, old: &Self, now: Instant) {
        let names = std::iter::once((old.issuer.clone(), now)).chain(old.former_names.iter().cloned());
        self.former_names = names
            .filter(|(name, replaced)| *name != self.issuer && now < *replaced + FORMER_NAME_LIFETIME)
            .take(MAX_FORMER_NAMES)
            .collect();
    }

    pub(super) fn has_issuer_of(&self, token: &Token<'_>) -> bool {
        self.issuer == token.issuer() || self.former_names.iter().any(|(name, _)| name == token.issuer())
    }

    /// Whether no later fetch has replaced these keys.
    pub(super) fn is_current(&self) -> bool {
        self.current.load(Ordering::Acquire)
    }

    pub(super) fn mark_replaced(&self) {
        self.current.store(false, Ordering::Release);
    }

    pub(super) fn has_key_of(&self, token: &Token<'_>) -> bool {
        self.named_by(token).next().is_some()
    }

    /// Tries at most one key, so that a forged token costs one signature check.
    pub(super) fn check_signature(&self, token: &Token<'_>) -> Result<(), AuthError> {
        if !self.has_key_of(token) {
            if let Some((_, why)) =
                self.unusable.iter().find(|(id, _)| token.key_id.is_none() || *id == token.key_id)
            {
                return Err(Rejected(format!(
                    "the issuer publishes the token's key in a form that cannot be used: {}",
                    quoted(why)
                )));
            }
            return Err(Rejected(format!(
                "the token is signed with an unknown key: issuer {} does not publish the key {}",
                quoted(&self.issuer),
                quoted(token.key_id.as_deref().unwrap_or_default())
            )));
        }
        let mut candidates = self.named_by(token).filter(|key| key.allows(token.algorithm));
        let Some(key) = candidates.next() else {
            let algorithm = token.algorithm;
            return Err(Rejected(format!(
                "the token's algorithm {algorithm:?} does not match the issuer's key"
            )));
        };
        if token.key_id.is_none() && candidates.next().is_some() {
            return Err(Rejected(
                "the token needs a key id (kid), because its issuer has several keys".to_owned(),
            ));
        }
        let message = token.message.as_bytes();
        match jsonwebtoken::crypto::verify(token.signature, message, &key.public, token.algorithm) {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(Rejected("the token's signature is not valid".to_owned())),
        }
    }

    fn named_by(&self, token: &Token<'_>) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(move |key| token.key_id.is_none() || key.id == token.key_id)
    }
}
