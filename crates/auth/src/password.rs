//! Chosen passwords. Only their SCRAM keys are stored, which also verify a password that is sent as it is.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use tidemill_types::user::{Password, ScramHash, ScramKeys, UserCredentials};

use crate::{
    AuthError,
    credential::{self, SCRAM_ITERATIONS},
    rabbitmq,
};

fn matches(hash: ScramHash, keys: &ScramKeys, password: &str) -> bool {
    credential::scram_keys_like(hash, keys, password)
        .is_some_and(|derived| credential::equal(&derived.stored_key, &keys.stored_key))
}

/// Whether `password` is a chosen password of the user. It takes milliseconds of CPU time.
#[must_use]
pub fn verify(credentials: &UserCredentials, password: &str) -> bool {
    if let Some(imported) = credentials.imported() {
        return rabbitmq::matches(&imported.hash, password);
    }
    // HMAC pads its key with zeros, so zeros at the end would be ignored.
    !password.ends_with('\0') && credentials.chosen().any(|(hash, keys)| matches(hash, keys, password))
}

/// Replaces an imported hash with keys if `password` matches it, and returns whether it did.
pub fn replace_imported(credentials: &mut UserCredentials, password: &str) -> bool {
    let matching = credentials.imported().filter(|imported| rabbitmq::matches(&imported.hash, password));
    let Some(salt) = matching.map(|imported| imported.scram_salt) else { return false };
    for hash in ScramHash::ALL {
        credentials.set_scram(hash, Some(credential::scram_keys(hash, SCRAM_ITERATIONS, password, &salt)));
    }
    true
}

/// Sets the password of every mechanism. Keys that already match it stay, so that no connection ends.
///
/// # Errors
/// As [`credential::random`].
pub fn set(credentials: &mut UserCredentials, password: &Password) -> Result<(), AuthError> {
    if replace_imported(credentials, password.expose()) {
        return Ok(());
    }
    // The same salt for both, as the decoys of an unknown user have.
    let (salt, password) = (credential::random::<24>()?, password.expose());
    for hash in ScramHash::ALL {
        if !credentials.chosen().any(|(of, keys)| of == hash && matches(hash, keys, password)) {
            credentials
                .set_scram(hash, Some(credential::scram_keys(hash, SCRAM_ITERATIONS, password, &salt)));
        }
    }
    Ok(())
}

/// The public name of the user's chosen passwords, if it has any. It depends only on the salts, so it cannot test a guess.
#[must_use]
pub fn id(credentials: &UserCredentials) -> Option<String> {
    let salts: Vec<u8> = match credentials.imported() {
        Some(imported) => imported.scram_salt.repeat(ScramHash::ALL.len()),
        None => credentials.chosen().flat_map(|(_, keys)| &keys.salt).copied().collect(),
    };
    (!salts.is_empty()).then(|| hex::encode(&credential::mac(&salts, b"password id")[..8]))
}

/// A fast hash of the arguments of [`verify`], under which its result can be kept in memory. Never store it.
#[must_use]
pub fn fingerprint(credentials: &UserCredentials, password: &str) -> [u8; 32] {
    let imported = credentials.imported().into_iter().flat_map(|imported| &imported.scram_salt);
    let keys: Vec<u8> =
        credentials.chosen().flat_map(|(_, keys)| &keys.stored_key).chain(imported).copied().collect();
    credential::mac(&keys, password.as_bytes())
}

/// Whether `text` starts with the header of a JWT. Some protocols send one in the field for a password.
#[must_use]
pub fn is_jwt(text: &str) -> bool {
    let header = text.split_once('.').and_then(|(header, _)| URL_SAFE_NO_PAD.decode(header).ok());
    let header = header.and_then(|bytes| serde_json::from_slice::<serde_json::Value>(&bytes).ok());
    header.is_some_and(|header| header.get("alg").is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(mut credentials: UserCredentials, password: &str) -> UserCredentials {
        set(&mut credentials, &Password::new(password).unwrap()).unwrap();
        credentials
    }

    #[test]
    fn only_the_latest_password_is_accepted_and_repeating_it_changes_nothing() {
        let first = with(UserCredentials::None, "first");
        assert_eq!(with(first.clone(), "first"), first);
        let second = with(first.clone(), "second");
        assert_eq!(
            ["second", "first", "second\0", ""].map(|text| verify(&second, text)),
            [true, false, false, false]
        );
        assert_ne!(id(&first), id(&second));
        assert_ne!(fingerprint(&first, "first"), fingerprint(&second, "first"));
    }

    #[test]
    fn a_token_is_not_a_chosen_password_and_outlasts_one() {
        let token = credential::derive_with_passwords("token").unwrap();
        assert_eq!(id(&token), None);
        let mut both = with(token.clone(), "chosen");
        assert!(verify(&both, "chosen"));
        both.remove_chosen();
        assert_eq!((id(&both), both.token()), (None, token.token()));
        assert_eq!(both.scram(ScramHash::Sha512), token.scram(ScramHash::Sha512));
    }

    /// One request of Kafka's admin API. Tools choose a new salt each time.
    fn alter(credentials: &mut UserCredentials, hash: ScramHash, password: Option<&str>) {
        let salt = credential::random::<16>().unwrap();
        let keys = password.map(|text| credential::scram_keys(hash, SCRAM_ITERATIONS, text, &salt));
        credentials.change_scram(vec![(hash, keys)]);
    }

    fn mechanisms(credentials: &UserCredentials, password: &str) -> Vec<ScramHash> {
        let accepts =
            |hash: &ScramHash| credentials.scram(*hash).is_some_and(|k| matches(*hash, k, password));
        ScramHash::ALL.into_iter().filter(accepts).collect()
    }

    #[test]
    fn a_change_or_deletion_of_one_mechanism_ends_the_old_secret_for_all() {
        let token = credential::derive_with_passwords("old").unwrap();
        let mut separate = UserCredentials::None;
        for hash in ScramHash::ALL {
            alter(&mut separate, hash, Some("old"));
        }
        for before in [with(UserCredentials::None, "old"), separate, token] {
            assert_eq!(mechanisms(&before, "old"), ScramHash::ALL);
            for hash in ScramHash::ALL {
                let mut changed = before.clone();
                alter(&mut changed, hash, Some("new"));
                assert!(mechanisms(&changed, "old").is_empty() && changed.token().is_none());
                assert_eq!(mechanisms(&changed, "new"), [hash]);
                assert!(!changed.includes(&before), "open connections end");
                let mut deleted = before.clone();
                alter(&mut deleted, hash, None);
                assert_eq!(deleted, UserCredentials::None);
            }
        }
    }

    #[test]
    fn two_requests_change_both_mechanisms_and_leave_a_separate_token() {
        let token = credential::derive_with_passwords("token").unwrap();
        let mut credentials = with(token.clone(), "old");
        for (password, order) in [("new", ScramHash::ALL), ("next", [ScramHash::Sha512, ScramHash::Sha256])] {
            for hash in order {
                alter(&mut credentials, hash, Some(password));
            }
            assert_eq!(mechanisms(&credentials, password), ScramHash::ALL);
            assert_eq!(credentials.token(), token.token());
        }
        let before = credentials.clone();
        credentials.change_scram(vec![(ScramHash::Sha256, before.scram(ScramHash::Sha256).cloned())]);
        assert_eq!(credentials, before, "a request that is sent again changes nothing");
    }

    #[test]
    fn a_deletion_ends_an_imported_hash() {
        use tidemill_types::user::{
            Secret,
            rabbitmq::{ImportedPassword, RabbitHash, RabbitHashing},
        };
        let mut credentials = credential::derive_with_passwords("token").unwrap();
        let hash = RabbitHash { function: RabbitHashing::Md5, salt: [0; 4], digest: Secret(vec![0; 16]) };
        credentials.set_imported(ImportedPassword { hash, scram_salt: [1; 24] });
        alter(&mut credentials, ScramHash::Sha512, None);
        assert_eq!((credentials.imported(), credentials.token()), (None, None));
    }

    #[test]
    fn a_file_has_one_line_whose_spaces_count() {
        for bytes in [&b" a "[..], b" a \n", b"\xef\xbb\xbf a \r\n", b"\xff\xfe \0a\0 \0\r\0\n\0"] {
            assert_eq!(Password::from_file(bytes).unwrap().expose(), " a ");
        }
        for bytes in [&b"\n"[..], b"hidden\nb", b"hidden\xff", &b"hidden".repeat(200)] {
            assert!(!Password::from_file(bytes).unwrap_err().to_string().contains("hidden"));
        }
    }

    #[test]
    fn dots_do_not_make_a_password_a_jwt() {
        assert_eq!(
            ["eyJhbGciOiJSUzI1NiJ9.e30.c2ln", "eye.of.newt", "e30.a.b"].map(is_jwt),
            [true, false, false]
        );
    }
}
