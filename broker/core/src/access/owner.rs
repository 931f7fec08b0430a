//! Work that a broker does on a user's behalf after the request has ended. The object that causes it stores that user as its
//! owner, and works only while the owner has the grants to set it up.

use std::fmt;

use tidemill_routing::Owner;
use tidemill_types::{ErrorCode, user::UserRecord};

use super::{
    Access, Permission, Principal, RequestContext, Resource, authenticate::ANONYMOUS, principal::Kind,
};
use crate::{
    config::AuthMode,
    error::{RequestError, quoted},
};

/// One of these permissions on a resource. An error names the first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need<'a>(pub(crate) &'static [Permission], pub(crate) Resource<'a>);

impl<'a> Need<'a> {
    pub(crate) fn read(resource: Resource<'a>) -> Self {
        Self(&[Permission::Read], resource)
    }

    pub(crate) fn write(resource: Resource<'a>) -> Self {
        Self(&[Permission::Write], resource)
    }

    pub(crate) fn write_or_manage(resource: Resource<'a>) -> Self {
        Self(&[Permission::Write, Permission::Manage], resource)
    }

    fn is_met(self, user: &UserRecord) -> bool {
        let Self(permissions, resource) = self;
        let is_denied = |permission: &Permission| resource.denial(user, *permission).is_some();
        let is_held = |permission: &Permission| {
            resource.is_granted(user, *permission)
                || (resource.is_generated_queue() && !is_denied(permission))
        };
        let is_destination = || {
            permissions == Self::write_or_manage(resource).0
                && user.credential.rabbitmq().is_some_and(|access| access.binds_to(resource.in_grants().1))
        };
        // Managing a resource does not stand in for a use of it that is denied.
        (permissions.iter().any(is_held) || is_destination())
            && !permissions
                .iter()
                .filter(|permission| permission.basic() != Permission::Manage)
                .any(is_denied)
    }

    fn grant(self) -> String {
        format!("{}:{}", self.0.first().map_or("", |permission| permission.as_str()), self.1.label())
    }
}

/// Why an object moves no messages for its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// This broker's copy of the users is older than the object, so the owner may have the grants.
    Unknown,
    Deleted {
        user: String,
    },
    Lacks {
        user: String,
        grant: String,
    },
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("this broker has not read its owner's grants yet"),
            Self::Deleted { user } => write!(f, "its owner {} was deleted", quoted(user)),
            Self::Lacks { user, grant } => write!(f, "its owner {} lacks the grant {grant}", quoted(user)),
        }
    }
}

impl Stop {
    /// `what` names the object. The error is retryable only for [`Self::Unknown`].
    pub(crate) fn error(&self, what: fmt::Arguments<'_>) -> RequestError {
        let code = if *self == Self::Unknown { ErrorCode::NotReady } else { ErrorCode::PermissionDenied };
        RequestError::new(code, format!("{what} is stopped: {self}"))
    }
}

impl RequestContext {
    /// Whether the caller has all these grants. Nothing is audited.
    pub(crate) fn meets(&self, needs: &[Need<'_>]) -> bool {
        match &self.principal.0 {
            Kind::Unauthenticated => false,
            Kind::System | Kind::Trusted(_) => true,
            Kind::User(caller) => {
                let user = caller.account.record();
                needs.iter().all(|need| need.is_met(&user))
            }
        }
    }

    /// Whether the caller is this owner.
    pub(crate) fn is_owner(&self, owner: &str) -> bool {
        let (owner, Kind::User(caller)) = (Owner::parse(owner), &self.principal.0) else { return false };
        owner.user == self.principal.name() && owner.id == Some(&*caller.account.record_with_id().1)
    }
}

impl Access {
    /// The caller in the stored form of an owner. `None` while authentication is off, and for the broker's own work.
    pub(crate) fn owner_for(&self, ctx: &RequestContext) -> Option<String> {
        let user = ctx.principal.name();
        match &ctx.principal.0 {
            _ if self.mode() == AuthMode::Off => None,
            Kind::Unauthenticated | Kind::System => None,
            Kind::User(caller) if self.built_in_user().is_none_or(|admin| admin.name.as_str() != user) => {
                let (record, id) = caller.account.record_with_id();
                Some(Owner { user, id: Some(&id), version: record.version }.to_string())
            }
            // A new token for the built-in administrator must stop nothing.
            Kind::User(_) | Kind::Trusted(_) => Some(user.to_owned()),
        }
    }

    /// Whether nobody is known to have set up an object with this stored owner.
    pub(crate) fn is_unowned(owner: Option<&str>) -> bool {
        owner.is_none_or(|owner| owner.strip_prefix("system:") == Some(ANONYMOUS))
    }

    /// Checks that an object's owner has all these grants. An object without an owner always passes.
    pub(crate) fn check_owner(&self, owner: Option<&str>, needs: &[Need<'_>]) -> Result<(), Stop> {
        let Some(Owner { user, id: Some(id), version }) = owner.map(Owner::parse) else { return Ok(()) };
        if self.mode() == AuthMode::Off {
            return Ok(());
        }
        // Before the lookup, so that a copy which is replaced in between does not make an old result look current.
        let is_current = self.users_version() >= Some(version);
        let stop = match self.accounts.find_same(user, id) {
            None => Stop::Deleted { user: user.to_owned() },
            Some(found) => match needs.iter().find(|need| !need.is_met(&found.record)) {
                Some(need) => Stop::Lacks { user: user.to_owned(), grant: need.grant() },
                None => return Ok(()),
            },
        };
        Err(if is_current { stop } else { Stop::Unknown })
    }

    /// The version of this broker's copy of the users, or `None` until it has one.
    pub(crate) fn users_version(&self) -> Option<u64> {
        self.accounts.version()
    }

    /// The user of `ctx` with its current grants, whether or not its credentials are still valid. `None` if the user was
    /// deleted. `owner` is the result of [`Self::owner_for`] when the work began.
    pub(crate) fn renew(&self, ctx: &RequestContext, owner: Option<&str>) -> Option<Principal> {
        match (owner.map(Owner::parse), &ctx.principal.0) {
            (Some(Owner { user, id: Some(id), .. }), Kind::User(caller)) => {
                Some(self.accounts.find_same(user, id)?.principal(caller.method, None))
            }
            _ => Some(ctx.principal.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::user::{Grant, Quotas, Secret, UserCredentials, UserName};

    use super::*;
    use crate::{
        access::{Method, accounts::Key, metrics::AccessMetrics},
        config::BrokerConfig,
        deadline::Deadline,
    };

    fn user(version: u64, key: u8, grant: &str) -> Vec<UserRecord> {
        vec![UserRecord {
            name: UserName::new("app").unwrap(),
            version,
            identities: Vec::new(),
            grants: Grant::parse(grant).unwrap(),
            quotas: Quotas::default(),
            credential: UserCredentials::None,
            signing_key: Secret([key; 32]),
            claim: None,
        }]
    }

    #[tokio::test]
    async fn an_owner_is_one_user_with_its_current_grants() {
        let mut access = Access::new(&BrokerConfig::default(), &AccessMetrics::default()).unwrap();
        access.mode = AuthMode::Required;
        access.accounts.replace(Some(5), user(5, 1, "read:topic:a"));
        let found = access.accounts.find(Key::Name("app")).await.unwrap().unwrap();
        let owner = access.owner_for(&RequestContext {
            principal: found.principal(Method::Token, None),
            ..RequestContext::system(Deadline::NONE)
        });
        let check = |version, users| {
            access.accounts.replace(Some(version), users);
            access
                .check_owner(owner.as_deref(), &[Need::read(Resource::Topic("a"))])
                .map_err(|stop| stop.to_string())
        };
        let deleted = Err("its owner \"app\" was deleted".to_owned());
        assert_eq!(check(4, Vec::new()), Err(Stop::Unknown.to_string()));
        assert_eq!(
            check(6, user(6, 1, "write:topic:a")),
            Err("its owner \"app\" lacks the grant read:topic:a".to_owned())
        );
        assert_eq!(check(7, user(7, 1, "read:topic:*")), Ok(()));
        assert_eq!(check(8, Vec::new()), deleted);
        assert_eq!(check(9, user(9, 2, "read:topic:a")), deleted);
        for lasting in [None, Some("admin"), Some("system:operator")] {
            assert_eq!(access.check_owner(lasting, &[Need::read(Resource::Topic("a"))]), Ok(()));
        }
    }
}
