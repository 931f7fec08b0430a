//! Stores users, tags and permissions in RabbitMQ's form. Grants, identities and quotas stay as they are.

use futures::future::BoxFuture;
use tidemill_auth::{password, rabbitmq};
use tidemill_types::{
    ErrorCode,
    user::{UserName, UserRecord, rabbitmq::RabbitAccess},
};

use super::{Intent, Users, check_owner};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{RabbitPassword, RabbitUser},
    error::RequestError,
};

fn is_stored(user: &UserRecord) -> bool {
    user.version != 0
}

fn set_password(user: &mut UserRecord, new: &RabbitPassword) -> Result<(), RequestError> {
    let had_password = password::id(&user.credential).is_some();
    match new {
        RabbitPassword::Keep => {}
        RabbitPassword::Remove => user.credential.remove_chosen(),
        RabbitPassword::Plain(text) => password::set(&mut user.credential, text)?,
        RabbitPassword::Hash(hash) => rabbitmq::set(user, hash),
    }
    // Until now the token was the user's password, so this change must end it.
    if !had_password && password::id(&user.credential).is_some() {
        user.credential.remove_token();
    }
    Ok(())
}

/// Gives a new user the state of `new`, and fails if a stored one has another.
fn import(user: &mut UserRecord, new: &RabbitUser) -> Result<(), RequestError> {
    let before = user.credential.clone();
    if !before.rabbitmq().is_some_and(|access| access.is_declared_like(&new.access)) {
        user.credential.set_rabbitmq(new.access.clone());
    }
    set_password(user, &new.password)?;
    let difference = match before.rabbitmq() {
        _ if !is_stored(user) || before == user.credential => return Ok(()),
        None => "and is not from RabbitMQ",
        Some(access) if access.is_declared_like(&new.access) => "with another password",
        Some(_) => "with other tags or permissions",
    };
    let why = format!("user \"{}\" exists {difference}, and an import changes no user", new.name);
    Err(RequestError::new(ErrorCode::UserExists, why))
}

impl Users {
    /// Creates a user with all its permissions in one step. Returns false if it exists in this state.
    ///
    /// # Errors
    /// `USER_EXISTS` if it exists in another state, which stays; `USER_CLAIMED`, `INVALID_ARGUMENT`.
    pub fn import_rabbitmq_user<'a>(
        &'a self,
        ctx: &'a RequestContext,
        new: &'a RabbitUser,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let edit = |user: &mut UserRecord| import(user, new);
            let before = self.edit_or_create(ctx, Permission::Alter, &new.name, None, Intent::Create, &edit);
            Ok(before.await?.is_none())
        })
    }

    /// Returns what [`Self::import_rabbitmq_user`] would, and changes nothing.
    ///
    /// # Errors
    /// As that, except for the limits of the cluster.
    pub fn check_rabbitmq_user<'a>(
        &'a self,
        ctx: &'a RequestContext,
        new: &'a RabbitUser,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Alter, Resource::User(new.name.as_str()))?;
            let stored = self.stored_user(ctx, &new.name).await?;
            let Some(mut user) = stored else { return Ok(true) };
            check_owner(&user, None)?;
            import(&mut user, new).map(|()| false)
        })
    }

    /// Changes a user's password, tags and permissions atomically. `edit` may run more than once. A missing user is created,
    /// unless its password is to be kept. Returns the earlier tags and permissions, or `None` for a new user.
    ///
    /// # Errors
    /// `UNKNOWN_USER`, `USER_CLAIMED`, `INVALID_ARGUMENT`.
    pub fn edit_rabbitmq_user<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
        password: &'a RabbitPassword,
        edit: &'a (dyn Fn(&mut RabbitAccess) + Sync),
    ) -> BoxFuture<'a, Result<Option<RabbitAccess>, RequestError>> {
        Box::pin(async move {
            let access_of = |user: &UserRecord| user.credential.rabbitmq().cloned().unwrap_or_default();
            let edit = |user: &mut UserRecord| {
                let mut access = access_of(user);
                edit(&mut access);
                match password {
                    RabbitPassword::Keep if !is_stored(user) => return Err(self.not_stored(name)),
                    RabbitPassword::Keep if access == access_of(user) => return Ok(()),
                    _ => user.credential.set_rabbitmq(access),
                }
                set_password(user, password)
            };
            let has_password = matches!(password, RabbitPassword::Plain(_) | RabbitPassword::Hash(_));
            let intent = if has_password { Intent::Create } else { Intent::Change };
            let before = self.edit_or_create(ctx, Permission::Alter, name, None, intent, &edit).await?;
            Ok(before.as_ref().map(access_of))
        })
    }
}
