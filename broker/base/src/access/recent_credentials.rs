//! The credentials with which one user has authenticated on one connection.
//!
//! A client replaces its token without reconnecting, and a proxy sends the requests of many people over one connection.

use std::time::Duration;

use tokio::time::Instant;

use super::CredentialName;

/// How long a credential stays listed after its last use, once the connection has used another one.
const LISTED: Duration = Duration::from_secs(60);
/// The most that are remembered. A further one replaces the one that has been unused for the longest time.
const MAX_CREDENTIALS: usize = 64;

/// In the order of their last use.
#[derive(Debug, Default)]
pub(super) struct RecentCredentials(Vec<(Option<CredentialName>, Instant)>);

impl RecentCredentials {
    /// Notes a use. Returns whether the credential is new on this connection.
    pub(super) fn note(&mut self, credential: Option<&CredentialName>) -> bool {
        let position = self.0.iter().rposition(|(known, _)| known.as_ref() == credential);
        let credential = position.map_or_else(|| credential.cloned(), |at| self.0.remove(at).0);
        if self.0.len() == MAX_CREDENTIALS {
            self.0.remove(0);
        }
        self.0.push((credential, Instant::now()));
        position.is_none()
    }

    /// The latest credential, and the others that have been used recently.
    pub(super) fn in_use(&self) -> impl Iterator<Item = Option<&CredentialName>> {
        let latest_first = self.0.iter().rev().enumerate();
        let in_use = latest_first.take_while(|(index, (_, used))| *index == 0 || used.elapsed() < LISTED);
        in_use.map(|(_, (credential, _))| credential.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_replaced_credential_leaves_the_list_and_the_latest_stays() {
        let name = |id: usize| CredentialName { id: id.to_string(), person: None };
        let mut recent = RecentCredentials::default();
        assert_eq!([1, 2, 1].map(|id| recent.note(Some(&name(id)))), [true, true, false]);
        assert_eq!(recent.in_use().count(), 2);
        tokio::time::advance(LISTED).await;
        assert_eq!(recent.in_use().collect::<Vec<_>>(), [Some(&name(1))]);
        for id in 0..1_000 {
            recent.note(Some(&name(id)));
        }
        assert_eq!(recent.in_use().count(), MAX_CREDENTIALS);
    }
}
