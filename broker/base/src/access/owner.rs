//! Work that a broker does on a user's behalf after the request has ended. The object that causes it stores that user as its
//! owner, and stops while it would give the owner access that the owner has lost.

pub(super) mod chain;
pub(super) mod need;
pub(super) mod remnant;
pub(super) mod rule;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use tidemill_routing::{Owner, Terms};
use tidemill_runtime::background::Task;
use tidemill_types::user::UserRecord;

use self::{
    need::Needs,
    rule::{Owners, UNKNOWN_TERMS},
};
use super::{
    Access, Principal, RequestContext,
    administrator::stored_name,
    authenticate::ANONYMOUS,
    principal::Kind,
    user_pages::{read_users, read_users_at_upgrade, table_of},
};
use crate::{config::AuthMode, error::RequestError};

/// The name of the user in the stored form of an owner.
pub fn owner_name(owner: &str) -> &str {
    stored_name(Owner::parse(owner).user)
}

impl RequestContext {
    /// Whether the caller has all these grants. Nothing is audited.
    pub fn meets(&self, needs: Needs<'_>) -> bool {
        match &self.principal.0 {
            Kind::Unauthenticated => false,
            Kind::System | Kind::Trusted(_) => true,
            Kind::User(caller) => needs.unmet(&caller.account.record()).is_none(),
        }
    }

    /// The terms on which the caller sets up a route with these needs.
    pub fn terms(&self, needs: Needs<'_>) -> Terms {
        match &self.principal.0 {
            Kind::User(caller) => needs.terms(&caller.account.record()),
            Kind::Unauthenticated | Kind::System | Kind::Trusted(_) => UNKNOWN_TERMS,
        }
    }

    /// Whether the caller is this owner.
    pub fn is_owner(&self, owner: &str) -> bool {
        let (owner, Kind::User(caller)) = (Owner::parse(owner), &self.principal.0) else { return false };
        owner.user == self.principal.name() && owner.id == Some(&*caller.account.record_with_id().1)
    }
}

impl Access {
    /// The caller in the stored form of an owner. `None` while authentication is off, and for the broker's own work.
    pub fn owner_for(&self, ctx: &RequestContext) -> Option<String> {
        let user = ctx.principal.name();
        match &ctx.principal.0 {
            _ if self.mode() == AuthMode::Off => None,
            Kind::Unauthenticated | Kind::System => None,
            Kind::User(caller) if self.built_in_user().is_none_or(|admin| admin.name.as_str() != user) => {
                let (record, id) = caller.account.record_with_id();
                Some(Owner { user, id: Some(&id), version: record.version, terms: None }.to_string())
            }
            // A new token for the built-in administrator must stop nothing.
            Kind::User(_) | Kind::Trusted(_) => Some(user.to_owned()),
        }
    }

    /// Whether nobody is known to have set up an object with this stored owner.
    pub fn is_unowned(owner: Option<&str>) -> bool {
        owner.is_none_or(|owner| owner.strip_prefix("system:") == Some(ANONYMOUS))
    }

    /// The users on whom routes depend, as this broker knows them. `None` while authentication is off.
    pub fn owners(&self) -> Option<Arc<Owners>> {
        (self.mode() != AuthMode::Off).then(|| self.accounts.owners())
    }

    /// Starts a round of `task` whenever [`Self::owners`] has changed.
    pub fn on_new_owners<'a>(&self, task: Task<'a>) -> Task<'a> {
        task.on_change(self.accounts.changes())
    }

    /// The users as the quorum has them now, and as they would be after `change`.
    pub async fn owners_around(
        &self,
        change: impl FnOnce(&mut Vec<UserRecord>),
    ) -> Result<[Owners; 2], RequestError> {
        let quorum = self.accounts.connected_quorum()?;
        let (version, before) = read_users(quorum, None).await?.unwrap_or_default();
        let at_upgrade =
            read_users_at_upgrade(quorum, &self.accounts.owners(), &self.accounts.cluster).await?;
        let mut after = before.clone();
        change(&mut after);
        Ok([before, after]
            .map(|users| Owners::new(table_of(version, users, &self.accounts.cluster), at_upgrade.clone())))
    }

    /// The user of `ctx` with its current grants, whether or not its credentials are still valid. `None` if the user was
    /// deleted. `owner` is the result of [`Self::owner_for`] when the work began.
    pub fn renew(&self, ctx: &RequestContext, owner: Option<&str>) -> Option<Principal> {
        match (owner.map(Owner::parse), &ctx.principal.0) {
            (Some(Owner { user, id: Some(id), .. }), Kind::User(caller)) => Some(
                self.accounts
                    .find_same(user, id)?
                    .presented(caller.credential.clone())
                    .principal(caller.method, None),
            ),
            _ => Some(ctx.principal.clone()),
        }
    }
}
