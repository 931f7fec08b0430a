//! Keeps the built-in administrator apart from a stored user with its name, which is common in other systems.
//!
//! Both log in as `admin`, and the secret decides which one a client is. Rights come from the account, never from the name.
//! Where callers are compared or recorded by name, the stored user is `user:admin`, which no other user can be called.

use std::collections::BTreeMap;

use tidemill_auth::credential;
use tidemill_runtime::work;
use tidemill_types::user::{ScramHash, ScramKeys, Secret};

use super::principal::{Kind, Principal};
use crate::error::RequestError;

/// The name of the user that `auth-admin-token-file` defines.
pub(super) const ADMINISTRATOR: &str = "admin";
/// The name of a stored user `admin` on a broker that has the built-in one.
pub(super) const STORED_ADMIN: &str = "user:admin";

/// The name under which the user with this [`Principal::name`] is stored.
pub(super) fn stored_name(name: &str) -> &str {
    if name == STORED_ADMIN { ADMINISTRATOR } else { name }
}

impl Principal {
    /// Whether it is the administrator that the broker's configuration defines.
    #[must_use]
    pub fn is_built_in(&self) -> bool {
        matches!(&self.0, Kind::User(caller) if caller.account.is_built_in)
    }

    /// The name that it logs in with. Unlike [`Self::name`], it does not tell the two users `admin` apart.
    #[must_use]
    pub fn login_name(&self) -> &str {
        stored_name(self.name())
    }

    /// What to pass to another broker besides [`Self::name`], if that broker could take it for its built-in administrator.
    #[must_use]
    pub fn qualified_name(&self) -> Option<&'static str> {
        (self.login_name() == ADMINISTRATOR && !self.is_built_in()).then_some(STORED_ADMIN)
    }
}

/// The built-in administrator's SCRAM keys for the salts of the stored user `admin`. A challenge can name only one salt.
pub(super) struct AdministratorKeys {
    token: Secret<String>,
    /// It is locked while keys are derived, so that each salt is hashed once.
    derived: tokio::sync::Mutex<BTreeMap<ScramHash, ScramKeys>>,
}

impl AdministratorKeys {
    pub(super) fn new(token: Secret<String>) -> Self {
        Self { token, derived: tokio::sync::Mutex::default() }
    }

    /// The keys of the token, with the salt and the iterations of `stored`.
    pub(super) async fn like(
        &self,
        hash: ScramHash,
        stored: &ScramKeys,
    ) -> Result<Option<ScramKeys>, RequestError> {
        let mut derived = self.derived.lock().await;
        let is_current = |keys: &ScramKeys| keys.salt == stored.salt && keys.iterations == stored.iterations;
        if !derived.get(&hash).is_some_and(is_current) {
            let token = self.token.clone();
            let stored = stored.clone();
            let keys = work::blocking(move || credential::scram_keys_like(hash, &stored, &token.0))
                .await
                .map_err(|error| RequestError::not_ready(&format!("it cannot hash the token: {error}")))?;
            let Some(keys) = keys else { return Ok(None) };
            derived.insert(hash, keys);
        }
        Ok(derived.get(&hash).cloned())
    }
}

#[cfg(test)]
mod tests;
