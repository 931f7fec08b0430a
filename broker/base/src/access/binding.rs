//! Ties receipts and commit tokens to the user that received them. Every broker has the user's key, so any can check them.

use tidemill_auth::credential;

use super::principal::{Kind, Principal};

/// The length of a binding.
pub const BINDING_BYTES: usize = 16;

impl Principal {
    /// What to append to `value`, which is valid for `purpose`. `None` unless the principal is a user.
    pub fn binding(&self, purpose: &str, value: &[u8]) -> Option<[u8; BINDING_BYTES]> {
        let Kind::User(caller) = &self.0 else { return None };
        let message = [purpose.as_bytes(), &[0], value].concat();
        let mac = credential::mac(&caller.account.record().signing_key.0, &message);
        Some(std::array::from_fn(|i| mac[i]))
    }
}
