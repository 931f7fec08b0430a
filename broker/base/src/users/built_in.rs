//! What requests about the user `admin` mean on a broker that has the built-in administrator.
//!
//! They concern the stored user of that name if there is one. Only a request that is meant to create a user can create it:
//! any other would report that it had changed the administrator, whose token would still work.

use tidemill_types::{
    ErrorCode,
    user::{UserName, UserRecord},
};

use super::{Users, unknown_user};
use crate::error::RequestError;

/// Whether a request is meant to create its user, rather than to change one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Intent {
    Create,
    Change,
}

impl Users {
    /// The built-in administrator, if it has this name.
    pub(super) fn built_in(&self, name: &UserName) -> Option<&UserRecord> {
        self.access.built_in_user().filter(|user| user.name == *name)
    }

    /// The error for a change of a user that is not stored.
    pub(super) fn not_stored(&self, name: &UserName) -> RequestError {
        if self.built_in(name).is_none() {
            return unknown_user(name);
        }
        let why = format!(
            "user \"{name}\" is built in: the broker's auth-admin-token-file defines it; an import or \
             `tidemill user create {name}` creates a separate user with that name"
        );
        RequestError::new(ErrorCode::UserClaimed, why)
    }

    /// Checks that a user with the administrator's name may be stored. Other names always pass.
    pub(super) fn check_built_in_name(
        &self,
        name: &UserName,
        current: Option<&UserRecord>,
        intent: Intent,
    ) -> Result<(), RequestError> {
        if self.built_in(name).is_some() && current.is_none() && intent == Intent::Change {
            return Err(self.not_stored(name));
        }
        Ok(())
    }
}
