//! Changes one aspect of a user: its grants, its quotas or its passwords.
//!
//! Declarative tools set these independently and in any order, so the first change creates the user. A user that a Kubernetes
//! object manages cannot be changed this way.

use std::ops::RangeInclusive;

use futures::future::BoxFuture;
use tidemill_auth::credential;
use tidemill_types::{
    ErrorCode,
    user::{Grant, Identity, Quotas, ScramHash, ScramKeys, Secret, UserCredentials, UserName, UserRecord},
};

use super::{Intent, Users, check_owner, sorted, unknown_user};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{SaltedPassword, UserInfo, UserPasswords, UserSpec},
    error::RequestError,
};

/// Clients refuse fewer PBKDF2 iterations, and some refuse more.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

fn scram_keys(hash: ScramHash, password: &SaltedPassword) -> Result<ScramKeys, RequestError> {
    let SaltedPassword { iterations, salt, hash: Secret(salted) } = password;
    if !ITERATIONS.contains(iterations) {
        let allowed = format!("{} to {}", ITERATIONS.start(), ITERATIONS.end());
        return Err(RequestError::invalid("iterations", iterations, &allowed));
    }
    if salted.len() != hash.output_bytes() {
        let (found, allowed) =
            (format!("({} bytes)", salted.len()), format!("{} bytes", hash.output_bytes()));
        return Err(RequestError::invalid("salted password", found, &allowed));
    }
    Ok(credential::salted_scram_keys(hash, *iterations, salt, salted))
}

impl Users {
    /// The context for the next step of an admitted request, with the grants that its user has now. The request's own changes
    /// can end its authentication, and must not leave it half applied.
    #[must_use]
    pub fn continued(&self, ctx: &RequestContext) -> RequestContext {
        let renewed = self.access.renew(ctx, self.access.owner_for(ctx).as_deref());
        RequestContext { principal: renewed.unwrap_or_else(|| ctx.principal.clone()), ..ctx.clone() }
    }

    /// Changes the grants of a user atomically, and returns those before the change. `edit` may run more than once.
    /// A user that this creates gets `identity`.
    ///
    /// # Errors
    /// `USER_CLAIMED`, `INVALID_ARGUMENT`.
    pub fn edit_grants<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
        identity: Option<&'a Identity>,
        edit: &'a (dyn Fn(&mut Vec<Grant>) + Sync),
    ) -> BoxFuture<'a, Result<Vec<Grant>, RequestError>> {
        Box::pin(async move {
            let edit = |user: &mut UserRecord| -> Result<(), RequestError> {
                edit(&mut user.grants);
                user.grants = sorted(std::mem::take(&mut user.grants));
                Ok(())
            };
            Ok(self
                .edit_user(ctx, Permission::Alter, name, identity, &edit)
                .await?
                .map(|user| user.grants)
                .unwrap_or_default())
        })
    }

    /// Changes the quotas of a user atomically, as [`Self::edit_grants`] does.
    ///
    /// # Errors
    /// `USER_CLAIMED`.
    pub fn edit_quotas<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
        identity: Option<&'a Identity>,
        edit: &'a (dyn Fn(&mut Quotas) + Sync),
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let edit = |user: &mut UserRecord| -> Result<(), RequestError> {
                edit(&mut user.quotas);
                Ok(())
            };
            self.edit_user(ctx, Permission::Configure, name, identity, &edit).await.map(drop)
        })
    }

    /// Sets a user's passwords for some SCRAM mechanisms atomically. `None` removes one. The password or token that such a
    /// mechanism had ends for every mechanism, as [`UserCredentials::change_scram`] describes.
    ///
    /// # Errors
    /// `UNKNOWN_USER` if there is no such password to remove; `USER_CLAIMED`, `INVALID_ARGUMENT`.
    pub fn set_passwords<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
        passwords: &'a [(ScramHash, Option<SaltedPassword>)],
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let edit = |user: &mut UserRecord| -> Result<(), RequestError> {
                let mut changes = Vec::new();
                for (hash, password) in passwords {
                    let keys = password.as_ref().map(|password| scram_keys(*hash, password)).transpose()?;
                    if keys.is_none() && user.credential.scram(*hash).is_none() {
                        let why = format!("user \"{name}\" has no password for this mechanism");
                        return Err(RequestError::new(ErrorCode::UnknownUser, why));
                    }
                    changes.push((*hash, keys));
                }
                user.credential.change_scram(changes);
                Ok(())
            };
            self.edit_user(ctx, Permission::Alter, name, None, &edit).await.map(drop)
        })
    }

    /// All stored users in order of name, for a request that needs `permission` on the cluster. Only `Describe` and `Alter`
    /// show their grants.
    ///
    /// # Errors
    /// The quorum is unreachable.
    pub fn list_users_for<'a>(
        &'a self,
        ctx: &'a RequestContext,
        permission: Permission,
    ) -> BoxFuture<'a, Result<Vec<UserSpec>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, permission, Resource::User("*"))?;
            let mut all = Vec::<UserSpec>::new();
            loop {
                let page = self.read_user_page(ctx, all.last().map(|user| user.name.clone())).await?;
                for mut user in page.users {
                    if !matches!(permission, Permission::Describe | Permission::Alter) {
                        user.grants.clear();
                    }
                    all.push(UserInfo::from(user).spec);
                }
                if !page.more {
                    return Ok(all);
                }
            }
        })
    }

    /// The stored users that have a password, in order of name. A generated token counts as one.
    ///
    /// # Errors
    /// The quorum is unreachable.
    pub fn list_passwords<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<UserPasswords>, RequestError>> {
        Box::pin(async move {
            let (mut all, mut after) = (Vec::new(), None);
            loop {
                let page = self.user_page(ctx, after).await?;
                after = page.users.last().map(|user| user.name.clone());
                for UserRecord { name, credential, .. } in page.users {
                    let iterations =
                        |hash: ScramHash| credential.scram(hash).map(|keys| (hash, keys.iterations));
                    let mechanisms: Vec<_> = ScramHash::ALL.into_iter().filter_map(iterations).collect();
                    if !mechanisms.is_empty() {
                        all.push(UserPasswords { name, mechanisms });
                    }
                }
                if !page.more {
                    return Ok(all);
                }
            }
        })
    }

    /// Returns the user before the change. A missing user is created only if the change gives it something.
    pub(super) async fn edit_user(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        name: &UserName,
        identity: Option<&Identity>,
        edit: &(dyn Fn(&mut UserRecord) -> Result<(), RequestError> + Sync),
    ) -> Result<Option<UserRecord>, RequestError> {
        self.edit_or_create(ctx, permission, name, identity, Intent::Change, edit).await
    }

    /// As [`Self::edit_user`]. With [`Intent::Create`], the new user may have the built-in administrator's name.
    pub(super) async fn edit_or_create(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        name: &UserName,
        identity: Option<&Identity>,
        intent: Intent,
        edit: &(dyn Fn(&mut UserRecord) -> Result<(), RequestError> + Sync),
    ) -> Result<Option<UserRecord>, RequestError> {
        authorize(ctx, permission, Resource::User(name.as_str()))?;
        let empty = UserRecord {
            name: name.clone(),
            version: 0,
            identities: identity.cloned().into_iter().collect(),
            grants: Vec::new(),
            quotas: Quotas::default(),
            credential: UserCredentials::None,
            signing_key: Secret(credential::random()?),
            claim: None,
        };
        let change = |current: Option<&UserRecord>| -> Result<UserRecord, RequestError> {
            let mut user = current.unwrap_or(&empty).clone();
            check_owner(&user, None)?;
            edit(&mut user)?;
            if user == empty { Err(unknown_user(name)) } else { Ok(user) }
        };
        match self.change_user(ctx, name, intent, change).await {
            Ok((before, _)) => Ok(before),
            Err(e) if e.code() == ErrorCode::UnknownUser && edit(&mut empty.clone()).is_ok() => Ok(None),
            Err(e) => Err(e),
        }
    }
}
