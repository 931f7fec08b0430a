//! The server side of SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802), without channel binding.

use rsasl::{
    callback::{Context, Request, SessionCallback, SessionData},
    mechanisms::scram::{SCRAM_SHA256, SCRAM_SHA512, properties::ScramStoredPassword},
    prelude::{Mechanism, Registry, SASLConfig, SASLServer, Session, SessionError, Validation},
    validate::{Validate, ValidationError},
};
use tidemill_types::user::{ScramHash, ScramKeys};

pub use crate::scram_proof::Proof;
use crate::{AuthError, credential};

static MECHANISMS: &[Mechanism] = &[SCRAM_SHA256, SCRAM_SHA512];
/// Those of generated credentials.
const DECOY_ITERATIONS: u32 = 4_096;
const DECOY_SALT_BYTES: usize = 24;

/// A client's first message.
pub struct ClientFirst<'a> {
    /// Who it claims to be.
    pub user: &'a str,
    nonce: &'a str,
    message: &'a [u8],
}

/// An exchange that waits for the client's proof.
pub struct Exchange {
    session: Session<Proven>,
    client_nonce: String,
    /// The messages so far, as the proof signs them.
    transcript: Vec<u8>,
}

struct Proven;

impl Validation for Proven {
    type Value = ();
}

struct Keys(ScramKeys);

impl SessionCallback for Keys {
    fn callback(
        &self,
        _: &SessionData,
        _: &Context<'_>,
        request: &mut Request<'_>,
    ) -> Result<(), SessionError> {
        let ScramKeys { iterations, salt, stored_key, server_key } = &self.0;
        let stored = ScramStoredPassword::new(*iterations, salt, stored_key, server_key);
        request.satisfy::<ScramStoredPassword<'static>>(&stored).map(drop)
    }

    /// The library calls it only after a valid proof.
    fn validate(
        &self,
        _: &SessionData,
        _: &Context<'_>,
        validate: &mut Validate<'_>,
    ) -> Result<(), ValidationError> {
        validate.finalize::<Proven>(());
        Ok(())
    }
}

pub(crate) fn mechanism(hash: ScramHash) -> &'static Mechanism {
    match hash {
        ScramHash::Sha256 => &SCRAM_SHA256,
        ScramHash::Sha512 => &SCRAM_SHA512,
    }
}

pub(crate) fn rejected(why: &str) -> AuthError {
    AuthError::Rejected(why.to_owned())
}

/// The parts of a message. They are checked before the library sees them, because it panics on a part of one byte or none.
pub(crate) fn parts(message: &[u8]) -> Vec<&str> {
    str::from_utf8(message).unwrap_or_default().split(',').collect()
}

/// Keys that no password matches, for a user that does not exist. The salt is the same for each `secret` and `user`.
///
/// # Errors
/// As [`credential::random`].
pub fn decoy(hash: ScramHash, secret: &[u8], user: &str) -> Result<ScramKeys, AuthError> {
    let key = credential::mac(secret, b"SCRAM salt");
    Ok(ScramKeys {
        iterations: DECOY_ITERATIONS,
        salt: credential::mac(&key, user.as_bytes())[..DECOY_SALT_BYTES].to_vec(),
        stored_key: credential::random::<64>()?[..hash.output_bytes()].to_vec(),
        server_key: credential::random::<64>()?[..hash.output_bytes()].to_vec(),
    })
}

impl<'a> ClientFirst<'a> {
    /// Reads the message.
    ///
    /// # Errors
    /// It is malformed, or asks for channel binding, extensions or another user's identity.
    pub fn parse(message: &'a [u8]) -> Result<Self, AuthError> {
        let malformed = || rejected("invalid SCRAM message: expected n,,n=USER,r=NONCE");
        let ["n" | "y", authzid, user, nonce] = parts(message)[..] else { return Err(malformed()) };
        let (user, nonce) = user.strip_prefix("n=").zip(nonce.strip_prefix("r=")).ok_or_else(malformed)?;
        if !authzid.is_empty() && authzid.strip_prefix("a=") != Some(user) {
            return Err(rejected("the authorization id must be empty or the user's name"));
        }
        Ok(Self { user, nonce, message })
    }

    /// Starts the exchange, and returns the challenge.
    ///
    /// # Errors
    /// The nonce is not printable ASCII.
    pub fn challenge(&self, hash: ScramHash, keys: ScramKeys) -> Result<(Exchange, Vec<u8>), AuthError> {
        let config = SASLConfig::builder().with_registry(Registry::with_mechanisms(MECHANISMS));
        let mut session = config
            .with_callback(Keys(keys))
            .and_then(|config| SASLServer::<Proven>::new(config).start_suggested(mechanism(hash).mechanism))
            .map_err(|e| AuthError::Unavailable(format!("cannot start a SCRAM exchange: {e}")))?;
        let mut challenge = Vec::new();
        session
            .step(Some(self.message), &mut challenge)
            .map_err(|_| rejected("invalid SCRAM nonce: expected printable ASCII"))?;
        let transcript = [format!("n={},r={},", self.user, self.nonce).as_bytes(), &challenge].concat();
        Ok((Exchange { session, client_nonce: self.nonce.to_owned(), transcript }, challenge))
    }
}

impl Exchange {
    /// The proof in the client's final message, to check it against another password with the same salt.
    #[must_use]
    pub fn proof(&self, message: &[u8]) -> Option<Proof> {
        Proof::parse(&self.transcript, message)
    }

    /// Checks the client's final message. Returns the server's own proof, or `None` if the password is wrong.
    ///
    /// # Errors
    /// The message is malformed.
    pub fn finish(mut self, message: &[u8]) -> Result<Option<Vec<u8>>, AuthError> {
        let malformed = || rejected("invalid SCRAM message: expected c=BINDING,r=NONCE,p=PROOF");
        let [binding, nonce, proof] = parts(message)[..] else { return Err(malformed()) };
        if !(binding.starts_with("c=") && nonce.starts_with("r=") && proof.starts_with("p=")) {
            return Err(malformed());
        }
        if nonce.starts_with(&format!("r={0}{0}", self.client_nonce)) {
            return Err(rejected(
                "the client repeats its SCRAM nonce, as librdkafka does before 2.6.1: upgrade it, or use the mechanism PLAIN",
            ));
        }
        let mut signature = Vec::new();
        self.session.step(Some(message), &mut signature).map_err(|_| malformed())?;
        Ok(self.session.validation().map(|()| signature))
    }
}

#[cfg(test)]
mod tests {
    use rsasl::prelude::SASLClient;

    use super::*;

    /// Whether the server accepts `password`.
    fn accepts(hash: ScramHash, keys: &ScramKeys, password: &str) -> bool {
        let config = SASLConfig::with_credentials(None, "app".to_owned(), password.to_owned()).unwrap();
        let mut client = SASLClient::new(config).start_suggested(&[mechanism(hash).mechanism]).unwrap();
        let (mut first, mut last) = (Vec::new(), Vec::new());
        client.step(None, &mut first).unwrap();
        let (exchange, challenge) =
            ClientFirst::parse(&first).unwrap().challenge(hash, keys.clone()).unwrap();
        client.step(Some(&challenge), &mut last).unwrap();
        let own = exchange.proof(&last).unwrap().verify(hash, keys);
        let signature = exchange.finish(&last).unwrap();
        assert_eq!(own, signature, "a proof is checked as the library checks it");
        let Some(signature) = signature else { return false };
        client.step(Some(&signature), &mut Vec::new()).unwrap().is_finished()
    }

    #[test]
    fn only_the_right_password_is_accepted_and_a_decoy_looks_like_a_user() {
        let credentials = credential::derive_with_passwords("right").unwrap();
        for hash in ScramHash::ALL {
            let (real, fake) =
                (credentials.scram(hash).unwrap().clone(), decoy(hash, b"key", "app").unwrap());
            assert_eq!((fake.iterations, fake.salt.len()), (real.iterations, real.salt.len()));
            assert_eq!(fake.salt, decoy(hash, b"key", "app").unwrap().salt);
            assert_ne!(fake.salt, decoy(hash, b"key", "other").unwrap().salt);
            assert!(accepts(hash, &real, "right"));
            assert!(!accepts(hash, &real, "wrong") && !accepts(hash, &fake, "right"));
        }
    }

    #[test]
    fn malformed_messages_are_rejected() {
        for first in ["", "n,,,", "n,a,n=u,r=x", "n,a=other,n=u,r=x", "p=tls-unique,,n=u,r=x", "n,,n,r"] {
            assert!(ClientFirst::parse(first.as_bytes()).is_err(), "{first}");
        }
        let long = format!("c=biws,r=x,p={}", "A".repeat(200));
        for last in ["", ",,", "c=biws,r=x,,p=", "c=,r=,p=", "c=!,r=x,p=!", "c=biws,r=xxy,p=AAAA", &long] {
            for hash in ScramHash::ALL {
                let first = ClientFirst::parse(b"n,,n=u,r=x").unwrap();
                let (exchange, _) = first.challenge(hash, decoy(hash, b"key", "u").unwrap()).unwrap();
                assert!(!matches!(exchange.finish(last.as_bytes()), Ok(Some(_))), "{last}");
            }
        }
    }
}
