//! Checks a SCRAM proof against other keys than those of its exchange, which the library cannot do.

use aws_lc_rs::{digest, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};
use tidemill_types::user::{ScramHash, ScramKeys};

use crate::credential;

/// A client's proof, with the messages that it signs.
pub struct Proof {
    /// `AuthMessage` in RFC 5802. It has the server's nonce, so the proof is of no use in another exchange.
    signed: Vec<u8>,
    bytes: Vec<u8>,
}

impl Proof {
    /// `earlier` is the client's first message without its header, a comma, and the challenge.
    pub(crate) fn parse(earlier: &[u8], last: &[u8]) -> Option<Self> {
        let (unproved, proof) = str::from_utf8(last).ok()?.rsplit_once(",p=")?;
        let signed = [earlier, b",", unproved.as_bytes()].concat();
        Some(Self { signed, bytes: STANDARD.decode(proof).ok()? })
    }

    /// The server's last message, if the client has the password of `keys`.
    #[must_use]
    pub fn verify(&self, hash: ScramHash, keys: &ScramKeys) -> Option<Vec<u8>> {
        let (signing, hashing) = credential::algorithms(hash);
        let sign = |key: &[u8]| hmac::sign(&hmac::Key::new(signing, key), &self.signed);
        let mask = sign(&keys.stored_key);
        let client_key: Vec<u8> = self.bytes.iter().zip(mask.as_ref()).map(|(a, b)| a ^ b).collect();
        let is_right = self.bytes.len() == hash.output_bytes()
            && credential::equal(digest::digest(hashing, &client_key).as_ref(), &keys.stored_key);
        is_right.then(|| format!("v={}", STANDARD.encode(sign(&keys.server_key))).into_bytes())
    }
}
