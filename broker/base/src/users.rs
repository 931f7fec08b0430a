//! Creates, changes, lists and deletes users. A change reads the record, computes the new one, and stores it if the version is
//! still the same.

mod built_in;
mod edit;
mod overlap;
mod rabbitmq;
mod remnants;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_auth::{credential, password};
use tidemill_proto::v1;
use tidemill_runtime::net::tls::Peer;
use tidemill_types::{
    ErrorCode,
    meta::{ControlAction, ControlAnswer, ControlCommand, ControlQuery, Rejection},
    user::{
        InvalidUser, PreviousCredential, ScramHash, Secret, UserCredentials, UserName, UserPage, UserRecord,
    },
};

use self::built_in::Intent;
pub use self::remnants::RouteOwners;
use crate::{
    access::{Access, Permission, RequestContext, Resource, ScramExchange, authorize, is_remnant},
    api::{CredentialAction, PasswordAction, Precondition, UserInfo, UserSpec},
    audit,
    config::AuthMode,
    error::{RequestError, quoted},
    metadata::{Metadata, await_decision},
    node::Node,
};

/// Attempts of a change that concurrent changes of the same user overtake.
const ATTEMPTS: usize = 16;

impl From<InvalidUser> for RequestError {
    fn from(error: InvalidUser) -> Self {
        Self::invalid(error.field, error.found, &error.allowed)
    }
}

fn unknown_user(name: &UserName) -> RequestError {
    RequestError::new(ErrorCode::UnknownUser, format!("user \"{name}\" does not exist"))
}

/// Only the owner of a user may change it. A user without a claim has the owner `None`.
fn check_owner(user: &UserRecord, owner: Option<&str>) -> Result<(), RequestError> {
    let why = match &user.claim {
        claim if claim.as_ref().map(|c| c.owner.as_str()) == owner => return Ok(()),
        Some(claim) => format!("is managed by {}: change or delete that object", quoted(&claim.owner)),
        None => "was not created from a Kubernetes object: delete it first".to_owned(),
    };
    Err(RequestError::new(ErrorCode::UserClaimed, format!("user \"{}\" {why}", user.name)))
}

/// Whether both claims are those of one object, which may correct its name after it has taken a user over.
fn is_same_object(user: &UserRecord, uid: Option<&str>) -> bool {
    user.claim.as_ref().is_some_and(|claim| !claim.uid.is_empty() && Some(claim.uid.as_str()) == uid)
}

fn is_unchanged(user: &UserRecord, expected: &UserInfo) -> bool {
    let UserInfo { spec, credential_id, .. } = user.clone().into();
    spec == expected.spec && credential_id == expected.credential_id
}

/// Stores the SQS secret key of `token`, which a backup may have omitted.
fn complete(credentials: &mut UserCredentials, token: &str) -> Result<(), RequestError> {
    let digest = credential::digest(token);
    match credentials.token_mut() {
        Some(stored) if credential::equal(&stored.digest.0, &digest) => {
            stored.sqs_secret_key = credential::sqs_secret_key(token);
            Ok(())
        }
        _ => Err(RequestError::invalid("current_token", "(hidden)", "the token that the user has now")),
    }
}

fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort();
    items.dedup();
    items
}

/// Manages users, and starts their password authentication.
pub struct Users {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    access: Arc<Access>,
}

impl Users {
    /// The memory that it takes to build a page of [`Self::list_users`]. Only the quorum knows its size, so this is for a full
    /// one: 4,000 users and grants of about 1 KiB each.
    pub const PAGE_BYTES: usize = 4 << 20;

    /// Creates the part.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>, access: Arc<Access>) -> Self {
        Self { access, node, metadata }
    }

    /// Creates a user or replaces its state.
    ///
    /// # Errors
    /// `USER_EXISTS` or `UNKNOWN_USER` if `precondition` fails; `USER_CLAIMED`; `INVALID_ARGUMENT`.
    pub fn apply_user<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: &'a UserSpec,
        action: CredentialAction<'a>,
        password: &'a PasswordAction,
        precondition: Precondition<'a>,
    ) -> BoxFuture<'a, Result<v1::ApplyUserResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Alter, Resource::User(spec.name.as_str()))?;
            if let CredentialAction::Rotate { keep_ms, .. } = action {
                PreviousCredential::check_keep_ms(keep_ms)?;
            }
            let generates = matches!(action, CredentialAction::Generate | CredentialAction::Rotate { .. });
            let token = generates.then(credential::generate_token).transpose()?;
            let generated = match &token {
                None => UserCredentials::None,
                Some(token) => credential::derive_with_passwords(&token.0)?,
            };
            let new_key = Secret(credential::random()?);
            let change = |current: Option<&UserRecord>| {
                match (current, precondition) {
                    (None, Precondition::Present | Precondition::Unchanged(_)) => {
                        return Err(unknown_user(&spec.name));
                    }
                    (Some(user), Precondition::Unchanged(expected)) if !is_unchanged(user, expected) => {
                        let why = format!("user \"{}\" has changed since it was read: try again", spec.name);
                        return Err(RequestError::new(ErrorCode::WrongState, why));
                    }
                    (Some(_), Precondition::Absent) => {
                        let why = format!("user \"{}\" already exists", spec.name);
                        return Err(RequestError::new(ErrorCode::UserExists, why));
                    }
                    (Some(user), _) if is_same_object(user, spec.claim.as_ref().map(|c| c.uid.as_str())) => {}
                    (Some(user), _) => check_owner(user, spec.claim.as_ref().map(|c| c.owner.as_str()))?,
                    (None, _) => {}
                }
                let kept = current
                    .filter(|_| matches!(action, CredentialAction::Keep | CredentialAction::Complete(_)));
                let previous = current.and_then(|user| self.kept_by(action, &user.credential));
                let mut credential = match token.as_ref().zip(previous) {
                    Some((token, previous)) => credential::derive_after(&token.0, previous)?,
                    None => kept.map_or(&generated, |user| &user.credential).clone(),
                };
                if let CredentialAction::Complete(token) = action {
                    complete(&mut credential, &token.0)?;
                }
                if let Some(access) = current.and_then(|user| user.credential.rabbitmq()) {
                    credential.set_rabbitmq(access.clone());
                }
                match password {
                    PasswordAction::Keep => {}
                    PasswordAction::Set(new) => password::set(&mut credential, new)?,
                    PasswordAction::Remove => credential.remove_chosen(),
                }
                Ok(UserRecord {
                    name: spec.name.clone(),
                    version: current.map_or(0, |user| user.version),
                    identities: sorted(spec.identities.clone()),
                    grants: sorted(spec.grants.clone()),
                    quotas: spec.quotas,
                    credential,
                    signing_key: current.map_or(&new_key, |user| &user.signing_key).clone(),
                    claim: spec.claim.clone(),
                })
            };
            let creates = precondition == Precondition::Absent || spec.claim.is_some();
            let intent = if creates { Intent::Create } else { Intent::Change };
            let (before, after) = self.change_user(ctx, &spec.name, intent, change).await?;
            let secrets = token
                .zip(generated.token())
                .map(|(token, stored)| (token.0, stored.sqs_secret_key.0.clone()));
            let (token, sqs_secret_key) = secrets.unwrap_or_default();
            Ok(v1::ApplyUserResponse {
                created: before.is_none(),
                changed: before.as_ref() != Some(&after),
                user: Some(self.info(after).into()),
                token,
                sqs_secret_key,
            })
        })
    }

    /// Deletes a user. `owner` is that of its claim. Its stopped routes stay stopped, and the others keep working.
    ///
    /// # Errors
    /// `UNKNOWN_USER`, `USER_CLAIMED`; `WRONG_STATE` if it has stopped routes and the user table is full.
    pub fn delete_user<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
        owner: Option<&'a str>,
        routes: &'a dyn RouteOwners,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Alter, Resource::User(name.as_str()))?;
            for _ in 0..ATTEMPTS {
                let user = self.stored_user(ctx, name).await?.filter(|user| !is_remnant(user));
                let user = user.ok_or_else(|| self.not_stored(name))?;
                check_owner(&user, owner)?;
                if self.keep_routes_stopped(ctx, &user, routes).await?
                    && self.store_user(ctx, name, Some(&user), None).await?
                {
                    return Ok(());
                }
            }
            Err(overtaken(name))
        })
    }

    /// One user.
    ///
    /// # Errors
    /// `UNKNOWN_USER`.
    pub fn describe_user<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
    ) -> BoxFuture<'a, Result<UserInfo, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::User(name.as_str()))?;
            let user = self.stored_user(ctx, name).await?.or_else(|| self.built_in(name).cloned());
            user.map(|user| self.info(user)).ok_or_else(|| unknown_user(name))
        })
    }

    /// One page of users in order of name, and whether more follow.
    ///
    /// # Errors
    /// The quorum is unreachable.
    pub fn list_users<'a>(
        &'a self,
        ctx: &'a RequestContext,
        after: Option<UserName>,
    ) -> BoxFuture<'a, Result<(Vec<UserInfo>, bool), RequestError>> {
        Box::pin(async move {
            let page = self.user_page(ctx, after).await?;
            Ok((page.users.into_iter().map(|user| self.info(user)).collect(), page.more))
        })
    }

    async fn user_page(
        &self,
        ctx: &RequestContext,
        after: Option<UserName>,
    ) -> Result<UserPage, RequestError> {
        authorize(ctx, Permission::Describe, Resource::User("*"))?;
        self.read_user_page(ctx, after).await
    }

    /// The page has no remnants, and is empty only if it is the last.
    async fn read_user_page(
        &self,
        ctx: &RequestContext,
        mut after: Option<UserName>,
    ) -> Result<UserPage, RequestError> {
        loop {
            let (action, query) = ("list the users", ControlQuery::Users { after, unless_version: None });
            let (ControlAnswer::Users(mut page), _) = self.metadata.control_query(ctx, action, query).await?
            else {
                return Err(RequestError::unexpected_response(action));
            };
            after = page.users.last().map(|user| user.name.clone());
            page.users.retain(|user| !is_remnant(user));
            if !page.more || !page.users.is_empty() {
                return Ok(page);
            }
        }
    }

    /// Returns the user before and after the change.
    async fn change_user(
        &self,
        ctx: &RequestContext,
        name: &UserName,
        intent: Intent,
        change: impl Fn(Option<&UserRecord>) -> Result<UserRecord, RequestError>,
    ) -> Result<(Option<UserRecord>, UserRecord), RequestError> {
        for _ in 0..ATTEMPTS {
            let before = self.stored_user(ctx, name).await?;
            self.check_built_in_name(name, before.as_ref(), intent)?;
            let after = change(before.as_ref())?;
            after.check()?;
            if before.as_ref() == Some(&after)
                || self.store_user(ctx, name, before.as_ref(), Some(&after)).await?
            {
                return Ok((before, after));
            }
        }
        Err(overtaken(name))
    }

    async fn stored_user(
        &self,
        ctx: &RequestContext,
        name: &UserName,
    ) -> Result<Option<UserRecord>, RequestError> {
        let action = "read the user";
        match self.metadata.control_query(ctx, action, ControlQuery::User(name.clone())).await? {
            (ControlAnswer::User(user), _) => Ok(user.map(|user| *user)),
            _ => Err(RequestError::unexpected_response(action)),
        }
    }

    /// Replaces `old` with `new`, or deletes it. Returns false if the record has changed since it was read.
    async fn store_user(
        &self,
        ctx: &RequestContext,
        name: &UserName,
        old: Option<&UserRecord>,
        new: Option<&UserRecord>,
    ) -> Result<bool, RequestError> {
        const ACTION: &str = "store the user";
        let action = match new {
            Some(new) => ControlAction::PutUser(Box::new(new.clone())),
            None => {
                ControlAction::DeleteUser { name: name.clone(), version: old.map_or(0, |old| old.version) }
            }
        };
        let audit = ctx.audit(audit::users::user(name, old, new)).await;
        let sent = self.metadata.client().control(ControlCommand { epoch: ctx.operator_epoch, action });
        match audit.finish_command(await_decision(ctx, ACTION, sent).await).await? {
            // A deletion that finds no user has reached its goal.
            Ok(_) | Err(Rejection::NotFound { .. }) => {}
            Err(Rejection::VersionMismatch { .. }) => return Ok(false),
            Err(Rejection::Conflict { why }) => return Err(RequestError::new(ErrorCode::UserClaimed, why)),
            Err(rejection) => return Err(RequestError::rejected(ACTION, &rejection)),
        }
        if self.access.mode() != AuthMode::Off
            && let Err(error) = self.access.refresh_users().await
        {
            tracing::debug!(%error, "cannot read the changed user yet; the next poll will");
        }
        Ok(true)
    }

    /// Reads a client's first message, and returns the challenge. Pass errors to [`Access::refuse`].
    ///
    /// # Errors
    /// `UNAUTHENTICATED` for a malformed message or a connection that needs TLS, or a retryable error.
    pub fn start_scram<'a>(
        &'a self,
        ctx: &'a RequestContext,
        peer: &'a Peer,
        hash: ScramHash,
        message: &'a [u8],
    ) -> BoxFuture<'a, Result<(ScramExchange, Vec<u8>), RequestError>> {
        Box::pin(self.access.start_scram(self.node.cluster_id(), ctx, peer, hash, message))
    }
}

fn overtaken(name: &UserName) -> RequestError {
    RequestError::new(ErrorCode::Conflict, format!("other requests keep changing user \"{name}\""))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tidemill_types::user::{Grant, Quotas};

    use super::*;
    use crate::{
        access::{Owners, metrics::AccessMetrics},
        config::BrokerConfig,
        node::test_support::{TempPath, node, system, unreachable_quorum, without_grants},
    };

    /// Has the built-in user `admin`, and cannot reach the quorum.
    fn users() -> Users {
        let file = TempPath::unused();
        std::fs::write(file.as_str(), "t".repeat(32)).unwrap();
        let config =
            BrokerConfig { auth_admin_token_file: Some(file.as_str().into()), ..BrokerConfig::default() };
        let access = Arc::new(Access::new(&config, &AccessMetrics::default()).unwrap());
        let node = node(config);
        Users::new(node.clone(), Arc::new(Metadata::new(node, unreachable_quorum())), access)
    }

    fn spec(name: &str) -> UserSpec {
        let name = UserName::new(name).unwrap();
        UserSpec { name, identities: Vec::new(), grants: Vec::new(), quotas: Quotas::default(), claim: None }
    }

    struct NoRoutes;

    impl RouteOwners for NoRoutes {
        fn with_stopped_routes<'a>(
            &'a self,
            _: &'a RequestContext,
            _: &'a Owners,
        ) -> BoxFuture<'a, Result<BTreeSet<String>, RequestError>> {
            Box::pin(std::future::ready(Ok(BTreeSet::new())))
        }
    }

    /// The errors of applying, editing and deleting a user.
    async fn change_errors(users: &Users, ctx: &RequestContext, spec: &UserSpec) -> [ErrorCode; 3] {
        [
            users
                .apply_user(ctx, spec, CredentialAction::Keep, &PasswordAction::Keep, Precondition::None)
                .await
                .unwrap_err()
                .code(),
            users.edit_grants(ctx, &spec.name, None, &Vec::<Grant>::clear).await.unwrap_err().code(),
            users.delete_user(ctx, &spec.name, None, &NoRoutes).await.unwrap_err().code(),
        ]
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_without_grants_can_neither_read_others_nor_change_itself() {
        let (users, ctx) = (users(), without_grants().await);
        let error = users.describe_user(&ctx, &spec("admin").name).await.unwrap_err();
        assert_eq!(error.to_string(), "user \"app\" lacks the grant describe:cluster");
        assert_eq!(users.list_users(&ctx, None).await.unwrap_err().code(), ErrorCode::PermissionDenied);
        assert_eq!(change_errors(&users, &ctx, &spec("app")).await, [ErrorCode::PermissionDenied; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_quorum_does_not_make_a_user_look_deleted() {
        let (users, ctx, app) = (users(), system(), spec("app"));
        let error = users.describe_user(&ctx, &app.name).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::QuorumUnavailable);
        assert_eq!(users.list_users(&ctx, None).await.unwrap_err().code(), ErrorCode::QuorumUnavailable);
        assert_eq!(change_errors(&users, &ctx, &app).await, [ErrorCode::QuorumUnavailable; 3]);
    }
}
