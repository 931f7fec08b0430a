//! The client side of SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802), without channel binding.

use rsasl::prelude::{SASLClient, SASLConfig, Session};
use tidemill_types::user::ScramHash;

use crate::{
    AuthError,
    scram::{mechanism, parts, rejected},
};

/// Fewer iterations would make the password easy to guess from the proof. With more, a server could keep a core busy.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=65_536;

/// An exchange that waits for the server's challenge.
pub struct Started(Session);

/// An exchange that waits for the server's own proof.
pub struct Proved(Session);

/// Starts an exchange, and returns the first message.
///
/// # Errors
/// The user's name is empty or has a zero byte.
pub fn start(hash: ScramHash, user: &str, password: &str) -> Result<(Started, Vec<u8>), AuthError> {
    let mut session = SASLConfig::with_credentials(None, user.to_owned(), password.to_owned())
        .and_then(|config| SASLClient::new(config).start_suggested(&[mechanism(hash).mechanism]))
        .map_err(|e| AuthError::Unavailable(format!("cannot start a SCRAM exchange: {e}")))?;
    let mut first = Vec::new();
    session.step(None, &mut first).map_err(|_| rejected("invalid SCRAM user name"))?;
    Ok((Started(session), first))
}

impl Started {
    /// Returns the client's proof. It derives a key from the password, which takes milliseconds.
    ///
    /// # Errors
    /// The challenge is malformed, or asks for too few or too many iterations.
    pub fn prove(mut self, challenge: &[u8]) -> Result<(Proved, Vec<u8>), AuthError> {
        let malformed = || rejected("invalid SCRAM challenge: expected r=NONCE,s=SALT,i=ITERATIONS");
        let [nonce, salt, iterations, ..] = parts(challenge)[..] else { return Err(malformed()) };
        let iterations = iterations.strip_prefix("i=").and_then(|text| text.parse::<u32>().ok());
        let iterations =
            iterations.filter(|_| nonce.starts_with("r=") && salt.starts_with("s=")).ok_or_else(malformed)?;
        if !ITERATIONS.contains(&iterations) {
            let (min, max) = (ITERATIONS.start(), ITERATIONS.end());
            return Err(rejected(&format!("invalid SCRAM iterations {iterations}: expected {min} to {max}")));
        }
        let mut proof = Vec::new();
        self.0.step(Some(challenge), &mut proof).map_err(|_| malformed())?;
        Ok((Proved(self.0), proof))
    }
}

impl Proved {
    /// Checks that the server knows the password too.
    ///
    /// # Errors
    /// It does not, or it has rejected the client's proof.
    pub fn finish(mut self, message: &[u8]) -> Result<(), AuthError> {
        if !message.starts_with(b"v=") {
            return Err(rejected("the server rejected the SCRAM proof"));
        }
        let verified = self.0.step(Some(message), &mut Vec::new());
        verified.map(drop).map_err(|_| rejected("the server's SCRAM signature is wrong"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{credential, scram::ClientFirst};

    #[test]
    fn the_server_must_prove_that_it_knows_the_password() {
        let credentials = credential::derive_with_passwords("right").unwrap();
        for (hash, is_forged) in [(ScramHash::Sha256, true), (ScramHash::Sha512, false)] {
            let (started, first) = start(hash, "app", "right").unwrap();
            assert!(first.starts_with(b"n,,n=app,r="));
            let keys = credentials.scram(hash).unwrap().clone();
            let (server, challenge) = ClientFirst::parse(&first).unwrap().challenge(hash, keys).unwrap();
            let (proved, proof) = started.prove(&challenge).unwrap();
            let signature = server.finish(&proof).unwrap().unwrap();
            let result = proved.finish(if is_forged { &b"v=AAAA"[..] } else { &signature[..] });
            assert_eq!(result.is_err(), is_forged);
        }
    }

    #[test]
    fn a_malformed_or_expensive_challenge_is_rejected() {
        for (challenge, expected) in [
            ("", "invalid SCRAM challenge"),
            ("r=x,,", "invalid SCRAM challenge"),
            ("r=x,s,i=4096", "invalid SCRAM challenge"),
            ("r=other,s=AAAA,i=4096", "invalid SCRAM challenge"),
            ("r=x,s=AAAA,i=1", "iterations 1:"),
            ("r=x,s=AAAA,i=4000000000", "iterations 4000000000:"),
        ] {
            let (started, _) = start(ScramHash::Sha256, "app", "secret").unwrap();
            let error = started.prove(challenge.as_bytes()).map(drop).unwrap_err().to_string();
            assert!(error.contains(expected), "{challenge}: {error}");
        }
    }
}
