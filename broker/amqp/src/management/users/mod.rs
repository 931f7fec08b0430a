//! Users in RabbitMQ's form. No response has a password hash, but a placeholder that keeps the password.

mod expression;
pub(super) mod permissions;
pub(super) mod read;
mod wildcards;

use axum::http::StatusCode;
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{RabbitPassword, UserInfo},
    quoted,
};
use tidemill_types::{
    ErrorCode,
    user::{Grant, Permission, ScramHash, UserName, rabbitmq::RabbitAccess},
};

use super::{
    Call,
    error::{ApiError, Result},
    input::Input,
    paging::{Page, Paging},
    reply::Reply,
    route::Route,
};

const ONE: &[&str] = &["users/{user}"];

pub(super) const ROUTES: &[Route] = &[
    Route::get("WhoAmI", &["whoami"], |call, _| Box::pin(async move { Ok(who_am_i(call).into()) })),
    Route::list("ListUsers", &["users"], |call, input| Box::pin(list(call, input, |_| true))),
    Route::list("ListUsersWithoutPermissions", &["users/without-permissions"], |call, input| {
        Box::pin(list(call, input, has_no_access))
    }),
    Route::get("GetUser", ONE, |call, input| {
        Box::pin(async move { Ok(describe(&find(call, &input).await?).into()) })
    }),
    Route::put("PutUser", ONE, |call, input| Box::pin(put(call, input))),
    Route::delete("DeleteUser", ONE, |call, input| Box::pin(delete(call, input))),
];

fn user_error(error: RequestError) -> ApiError {
    match error.code() {
        ErrorCode::UnknownUser => ApiError::not_found(error.to_string()),
        ErrorCode::UserClaimed | ErrorCode::UserExists => ApiError::bad_request(error.to_string()),
        _ => error.into(),
    }
}

/// The placeholder `{user}`, for a user that must exist.
fn name(input: &Input) -> Result<UserName> {
    let text = input.path("user");
    let name = UserName::new(text).ok().filter(|name| !name.is_everyone());
    name.ok_or_else(|| ApiError::not_found(format!("user {} does not exist", quoted(text))))
}

async fn find(call: Call<'_>, input: &Input) -> Result<UserInfo> {
    call.broker.users().describe_user(call.ctx, &name(input)?).await.map_err(user_error)
}

/// Visits the stored users in order of name.
async fn each_user(call: Call<'_>, visit: &mut (dyn FnMut(&UserInfo) -> Result<()> + Send)) -> Result<()> {
    let mut after = None;
    loop {
        let (page, has_more) = call.broker.users().list_users(call.ctx, after).await?;
        page.iter().filter(|user| !user.spec.name.is_everyone()).try_for_each(&mut *visit)?;
        after = page.last().map(|user| user.spec.name.clone());
        if !has_more {
            return Ok(());
        }
    }
}

/// The tag that describes a user that is not from RabbitMQ.
fn implied_tags(grants: &[Grant]) -> Vec<String> {
    let tags = [(Permission::Manage, "administrator"), (Permission::Describe, "monitoring")];
    let found = tags.into_iter().find(|(permission, _)| grants.contains(&Grant::cluster(*permission)));
    vec![found.map_or("management", |(_, tag)| tag).to_owned()]
}

fn who_am_i(call: Call<'_>) -> Value {
    let profile = call.ctx.principal().profile();
    json!({ "name": profile.name, "tags": call.ctx.rabbitmq_tags().unwrap_or_else(|| implied_tags(&profile.grants)) })
}

fn has_no_access(user: &UserInfo) -> bool {
    user.spec.grants.iter().all(Grant::is_denial)
        && user.rabbitmq.iter().all(|access| access.hosts.is_empty())
}

fn shown_tags(user: &UserInfo) -> Vec<String> {
    user.rabbitmq.as_ref().map_or_else(|| implied_tags(&user.spec.grants), |access| access.tags.clone())
}

/// The user that a `PUT` would change, if it exists and the caller may change users.
async fn current(call: Call<'_>, input: &Input) -> Result<Option<UserInfo>> {
    if !call.ctx.may_change_users() {
        return Ok(None);
    }
    match find(call, input).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(None),
        found => found.map(Some),
    }
}

/// The public name of what the user logs in with. A user without a chosen password has its token as one.
fn password_id(user: &UserInfo) -> Option<&str> {
    user.password_id.as_deref().or(user.credential_id.as_deref())
}

fn describe(user: &UserInfo) -> Value {
    json!({
        "name": user.spec.name.as_str(),
        "tags": shown_tags(user),
        // Tools write a user back with this field, and an empty one removes the password.
        "password_hash": password_id(user).map(|id| format!("{}{id}", read::PLACEHOLDER)).unwrap_or_default(),
        "hashing_algorithm": "rabbit_password_hashing_sha256",
        "limits": {},
        "tidemill_grants": user.spec.grants.iter().map(Grant::to_string).collect::<Vec<_>>(),
        "tidemill_has_imported_hash": user.has_imported_hash,
        "tidemill_has_token": user.credential_id.is_some(),
    })
}

async fn list(call: Call<'_>, input: Input, is_listed: fn(&UserInfo) -> bool) -> Result<Reply> {
    let (paging, mut users) = (Paging::parse(&input.query)?, Vec::new());
    each_user(call, &mut |user| {
        users.extend(is_listed(user).then(|| describe(user)));
        Ok(())
    })
    .await?;
    let page = Page::select(paging.as_ref(), &mut users, |user| user["name"].as_str().unwrap_or_default())?;
    page.reply(users)
}

async fn put(call: Call<'_>, input: Input) -> Result<Reply> {
    let name = read::login_name(input.path("user"))?;
    let (password, tags) = (read::password(input.fields())?, read::tags(input.fields())?);
    let tags = tags.ok_or_else(|| ApiError::invalid("tags", "a list or a string, which may be empty"))?;
    let mut ends_token = false;
    let mut needs_edit = true;
    if call.ctx.may_change_users() && matches!(password, RabbitPassword::Keep | RabbitPassword::Remove) {
        let user = current(call, &input).await?;
        let is_current = user.as_ref().and_then(password_id) == read::placeholder(input.fields());
        if password == RabbitPassword::Keep && !is_current {
            let reason = "password_hash stands for a password that this user does not have now: read the user again, or set a password";
            return Err(ApiError::bad_request(reason));
        }
        if let Some(user) = user {
            let has_only_token = user.password_id.is_none() && user.credential_id.is_some();
            ends_token = has_only_token && input.body["password_hash"] == "";
            // Storing the tags that only describe a user of another protocol would subject it to RabbitMQ's rules.
            needs_edit = shown_tags(&user) != tags || !(is_current || has_only_token);
        }
    }
    let users = call.broker.users();
    let mut is_created = false;
    if needs_edit {
        let edit = |access: &mut RabbitAccess| access.tags.clone_from(&tags);
        let before = users.edit_rabbitmq_user(call.ctx, &name, &password, &edit).await;
        is_created = before.map_err(user_error)?.is_none();
    }
    if ends_token {
        // A token is the password of this mechanism, and removing that ends it everywhere.
        let ctx = users.continued(call.ctx);
        users.set_passwords(&ctx, &name, &[(ScramHash::Sha512, None)]).await.map_err(user_error)?;
    }
    Ok(Reply::stored(is_created))
}

async fn delete(call: Call<'_>, input: Input) -> Result<Reply> {
    let routes = call.broker.exchanges().as_ref();
    call.broker.users().delete_user(call.ctx, &name(&input)?, None, routes).await.map_err(user_error)?;
    Ok(Reply::no_content())
}
