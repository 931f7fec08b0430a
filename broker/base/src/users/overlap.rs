//! The credential that a rotation keeps for a while.

use tidemill_types::user::{PreviousCredential, UserCredentials, UserRecord};

use super::Users;
use crate::api::{CredentialAction, UserInfo};

impl Users {
    /// The token of `current` that `action` keeps, if there is one.
    pub(super) fn kept_by(
        &self,
        action: CredentialAction<'_>,
        current: &UserCredentials,
    ) -> Option<PreviousCredential> {
        let CredentialAction::Rotate { keep_ms, keep_id } = action else { return None };
        let rotated_ms = self.node.now_ms();
        // A repeated rotation starts the overlap again, because the clients have not received the result of the first.
        let again =
            self.valid_previous(current).map(|old| PreviousCredential { rotated_ms, keep_ms, ..old.clone() });
        let mut candidates = current.to_previous(rotated_ms, keep_ms).into_iter().chain(again);
        candidates.find(|candidate| keep_id.is_none_or(|id| id == candidate.token.id))
    }

    /// The user without its secrets, and without a previous credential that has expired.
    pub(super) fn info(&self, user: UserRecord) -> UserInfo {
        let is_valid = self.valid_previous(&user.credential).is_some();
        let info = UserInfo::from(user);
        UserInfo { previous_credential: info.previous_credential.filter(|_| is_valid), ..info }
    }

    fn valid_previous<'a>(&self, credentials: &'a UserCredentials) -> Option<&'a PreviousCredential> {
        credentials.previous().filter(|old| old.remaining_ms(self.node.clock().realtime_and_jump()).is_some())
    }
}
