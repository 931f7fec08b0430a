//! The secrets with which a user authenticates.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    InvalidUser, PreviousCredential, ScramKeys, Secret, StoredCredential,
    rabbitmq::{ImportedPassword, RabbitAccess},
};

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScramHash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramHash {
    /// All hash functions.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The length of a hash, in bytes.
    #[must_use]
    pub fn output_bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

/// What is stored of a user's token and passwords.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserCredentials {
    /// Neither a token nor a password.
    None,
    /// A generated token, which is also the password for SCRAM-SHA-512.
    Token(StoredCredential),
    /// A password for each SCRAM mechanism. Requires feature level 12.
    Passwords {
        /// The generated token. Its own SCRAM keys are not used.
        token: Option<StoredCredential>,
        /// The keys of the passwords.
        scram: BTreeMap<ScramHash, Secret<ScramKeys>>,
    },
    /// A user from RabbitMQ. Its permissions are here because a user's record cannot get another field. Requires feature level 16.
    RabbitMq {
        /// The generated token. Its own SCRAM keys are not used.
        token: Option<StoredCredential>,
        /// The keys of the passwords.
        scram: BTreeMap<ScramHash, Secret<ScramKeys>>,
        /// Its password, until it has keys.
        imported: Option<ImportedPassword>,
        /// Its tags and permissions.
        access: Box<RabbitAccess>,
    },
    /// Any of the others, after a rotation that kept the previous token. Requires feature level 18.
    Rotated {
        /// The generated token. Its own SCRAM keys are not used.
        token: StoredCredential,
        /// The keys of the passwords.
        scram: BTreeMap<ScramHash, Secret<ScramKeys>>,
        /// Its password from RabbitMQ, until it has keys.
        imported: Option<ImportedPassword>,
        /// Its tags and permissions, if it is from RabbitMQ.
        access: Option<Box<RabbitAccess>>,
        /// The token that the rotation replaced. It stays here after it has expired.
        previous: Box<PreviousCredential>,
    },
}

impl UserCredentials {
    /// Maximum length of a password's salt, in bytes.
    pub const MAX_SALT: usize = 256;

    /// The generated token.
    #[must_use]
    pub fn token(&self) -> Option<&StoredCredential> {
        match self {
            Self::None => None,
            Self::Token(token) | Self::Rotated { token, .. } => Some(token),
            Self::Passwords { token, .. } | Self::RabbitMq { token, .. } => token.as_ref(),
        }
    }

    /// The keys of the password for one mechanism.
    #[must_use]
    pub fn scram(&self, hash: ScramHash) -> Option<&ScramKeys> {
        match self {
            Self::None => None,
            Self::Token(token) => (hash == ScramHash::Sha512).then_some(&token.scram.0),
            Self::Passwords { scram, .. } | Self::RabbitMq { scram, .. } | Self::Rotated { scram, .. } => {
                scram.get(&hash).map(|keys| &keys.0)
            }
        }
    }

    /// Sets the password for one mechanism, or removes it. The token and the other password stay. New keys replace an
    /// imported hash.
    pub fn set_scram(&mut self, hash: ScramHash, mut keys: Option<ScramKeys>) {
        if let Self::RabbitMq { scram, imported, .. } | Self::Rotated { scram, imported, .. } = self {
            imported.take_if(|_| keys.is_some());
            scram.remove(&hash);
            scram.extend(keys.map(|keys| (hash, Secret(keys))));
            return;
        }
        let mut new = |of: ScramHash| if of == hash { keys.take() } else { self.scram(of).cloned() };
        let scram: BTreeMap<_, _> =
            ScramHash::ALL.into_iter().filter_map(|of| Some((of, Secret(new(of)?)))).collect();
        let token = self.token().cloned();
        *self =
            if token.is_none() && scram.is_empty() { Self::None } else { Self::Passwords { token, scram } };
    }

    /// The user's tags and permissions, if it is from RabbitMQ.
    #[must_use]
    pub fn rabbitmq(&self) -> Option<&RabbitAccess> {
        match self {
            Self::RabbitMq { access, .. } | Self::Rotated { access: Some(access), .. } => Some(access),
            _ => None,
        }
    }

    /// Sets the tags and permissions. All secrets stay.
    pub fn set_rabbitmq(&mut self, access: RabbitAccess) {
        *self = self.with(self.imported().cloned(), access);
    }

    /// The password hash from RabbitMQ, until it is replaced.
    #[must_use]
    pub fn imported(&self) -> Option<&ImportedPassword> {
        match self {
            Self::RabbitMq { imported, .. } | Self::Rotated { imported, .. } => imported.as_ref(),
            _ => None,
        }
    }

    /// Replaces the chosen passwords with a hash from RabbitMQ.
    pub fn set_imported(&mut self, password: ImportedPassword) {
        self.remove_chosen();
        *self = self.with(Some(password), self.rabbitmq().cloned().unwrap_or_default());
    }

    fn with(&self, imported: Option<ImportedPassword>, access: RabbitAccess) -> Self {
        let (token, scram) = (self.token().cloned(), self.all_scram());
        let mut changed = Self::RabbitMq { token, scram, imported, access: Box::new(access) };
        changed.set_previous(self.previous().cloned());
        changed
    }

    pub(super) fn all_scram(&self) -> BTreeMap<ScramHash, Secret<ScramKeys>> {
        ScramHash::ALL.into_iter().filter_map(|of| Some((of, Secret(self.scram(of)?.clone())))).collect()
    }

    /// Whether it has this hash, or the keys that have replaced it.
    #[must_use]
    pub fn accepts(&self, password: &ImportedPassword) -> bool {
        let is_replaced = |hash| self.scram(hash).is_some_and(|keys| keys.salt == password.scram_salt);
        self.imported() == Some(password) || ScramHash::ALL.into_iter().all(is_replaced)
    }

    /// Whether every secret that `earlier` accepts is still accepted. Previous tokens do not count.
    #[must_use]
    pub fn includes(&self, earlier: &Self) -> bool {
        let is_kept = |hash: ScramHash| earlier.scram(hash).is_none_or(|keys| self.scram(hash) == Some(keys));
        earlier.token().is_none_or(|token| self.token() == Some(token))
            && match earlier.imported() {
                // Beside a hash there are only the token's keys, and the token is still valid when they are replaced.
                Some(password) => {
                    self.accepts(password)
                        && (self.imported().is_none() || ScramHash::ALL.into_iter().all(is_kept))
                }
                None => ScramHash::ALL.into_iter().all(is_kept),
            }
    }

    pub(super) fn check(&self) -> Result<(), InvalidUser> {
        let (Self::Passwords { scram, .. } | Self::RabbitMq { scram, .. } | Self::Rotated { scram, .. }) =
            self
        else {
            return Ok(());
        };
        self.previous().map_or(Ok(()), PreviousCredential::check)?;
        self.rabbitmq().map_or(Ok(()), RabbitAccess::check)?;
        for (hash, Secret(keys)) in scram {
            let key_bytes = hash.output_bytes();
            for (field, bytes, min, max) in [
                ("SCRAM salt", &keys.salt, 1, Self::MAX_SALT),
                ("SCRAM stored key", &keys.stored_key, key_bytes, key_bytes),
                ("SCRAM server key", &keys.server_key, key_bytes, key_bytes),
            ] {
                if !(min..=max).contains(&bytes.len()) {
                    let (found, allowed) =
                        (format!("({} bytes)", bytes.len()), format!("{min} to {max} bytes"));
                    return Err(InvalidUser { field, found, allowed });
                }
            }
        }
        Ok(())
    }
}
