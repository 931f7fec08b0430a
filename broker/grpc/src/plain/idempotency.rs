//! The header `Idempotency-Key`, with which a client marks the attempts of one write. gRPC clients send it as metadata.

use http::{HeaderMap, HeaderValue};
use tidemill_broker_core::{api::Record, fingerprint};
use tonic::metadata::MetadataMap;

use super::field::unquote;

pub(super) const NAME: &str = "idempotency-key";
/// The same limit as for the field `idempotency_key`.
const MAX_BYTES: usize = 128;

/// The header's values without their quotes, unless they are empty. A key that the field `idempotency_key` cannot hold is replaced
/// with its hash.
pub(crate) fn key_of(metadata: &MetadataMap) -> Option<String> {
    let headers: &HeaderMap = metadata.as_ref();
    let value = |value: &HeaderValue| {
        let given = value.as_bytes().trim_ascii();
        unquote(given).unwrap_or_else(|| given.to_vec())
    };
    let key = headers.get_all(NAME).iter().map(value).collect::<Vec<_>>().join(&b',');
    match str::from_utf8(&key) {
        Ok("") => None,
        Ok(text) if text.len() <= MAX_BYTES => Some(text.to_owned()),
        _ => {
            let hash = fingerprint(&[Record { value: Some(key.into()), ..Record::default() }]);
            let hash = hash[..16].iter().fold(0, |hash, byte| (hash << 8) | u128::from(*byte));
            Some(format!("{hash:032x}"))
        }
    }
}
