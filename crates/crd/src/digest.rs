//! Short names for values.

use serde_json::Value;
use sha2::{Digest, Sha256};

/// Twelve hexadecimal digits that are the same for equal values: maps are sorted.
#[must_use]
pub fn short(value: &Value) -> String {
    let digest = Sha256::digest(value.to_string().as_bytes());
    hex::encode(&digest[..6])
}
