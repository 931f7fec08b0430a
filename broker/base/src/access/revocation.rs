//! Which of a user's authentications a change ends. A rotation with an overlap ends only those whose own secret has stopped working.

use tidemill_types::user::{StoredCredential, UserCredentials};
use tokio_util::sync::CancellationToken;

/// The stored secret with which a caller has authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proved {
    /// The generated token, or a key that is derived from it.
    Token,
    /// The token that the last rotation kept.
    PreviousToken,
    /// A chosen or imported password.
    Password,
}

/// Shared by all authentications since the user last lost any access.
#[derive(Clone)]
pub(super) struct Revocation {
    /// The parent of the others. Identities and forwarded requests depend only on it.
    all: CancellationToken,
    token: CancellationToken,
    previous: CancellationToken,
    password: CancellationToken,
}

impl Default for Revocation {
    fn default() -> Self {
        let all = CancellationToken::new();
        Self { token: all.child_token(), previous: all.child_token(), password: all.child_token(), all }
    }
}

fn previous_token(credentials: &UserCredentials) -> Option<&StoredCredential> {
    credentials.previous().map(|previous| &previous.token)
}

impl Revocation {
    /// What ends an authentication with `secret`, or with no stored secret.
    pub(super) fn of(&self, secret: Option<Proved>) -> &CancellationToken {
        match secret {
            None => &self.all,
            Some(Proved::Token) => &self.token,
            Some(Proved::PreviousToken) => &self.previous,
            Some(Proved::Password) => &self.password,
        }
    }

    /// Ends every authentication. Returns the state for later ones, as the other changes do.
    pub(super) fn end_all(&self) -> Self {
        self.all.cancel();
        Self::default()
    }

    /// Ends the authentications with the previous token.
    pub(super) fn end_previous(&self) -> Self {
        self.previous.cancel();
        Self { previous: self.all.child_token(), ..self.clone() }
    }

    /// Ends what the change from `old` to `new` revokes. A broker can miss the states between them.
    pub(super) fn change(&self, old: &UserCredentials, new: &UserCredentials) -> Self {
        let overlaps = new.previous().is_some() && new.token() != old.token();
        if !overlaps && !new.includes(old) {
            return self.end_all();
        }
        let before = [(old.token(), &self.token), (previous_token(old), &self.previous)];
        let after = [new.token(), previous_token(new)];
        for (token, revoked) in before {
            if token.is_some() && !after.contains(&token) {
                revoked.cancel();
            }
        }
        let [token, previous] = after.map(|token| {
            let same = before.iter().find(|(earlier, _)| token.is_some() && *earlier == token);
            same.map_or_else(|| self.all.child_token(), |(_, revoked)| CancellationToken::clone(revoked))
        });
        let mut changed = Self { token, previous, ..self.clone() };
        if overlaps {
            // Every rotation revokes the password.
            std::mem::replace(&mut changed.password, self.all.child_token()).cancel();
        }
        changed
    }
}

#[cfg(test)]
mod tests;
